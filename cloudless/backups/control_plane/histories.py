"""Orders the histories of a fabric by log index, so that a recovery supersedes every earlier one. Pure.

A recovered log continues at an index that grows with the wall clock, far faster than any log does. The latest recovery
therefore has the highest indexes, even if it knew nothing of an earlier one.
"""

from typing import Final

REVISION_GAP: Final = (
    1_000_000_000  # a restore skips this many indexes, and a recovery at least reaches the next multiple
)
RECOVERED_MIN: Final = 1_000 * REVISION_GAP  # only a recovery leads to such an index
INDEX_MAX: Final = 2**52  # leaves indexes exact as floating-point numbers
_EPOCH_MS: Final = 1_767_225_600_000  # 2026-01-01
_GAP_MS: Final = 1_000_000
_INDEXES_PER_MS: Final = 100  # within a gap; leaves nine tenths of it to the log
_LAG_MAX: Final = 1_000_000  # a member that is less far behind is merely catching up


def first_index(*, seen: int, now_ms: int) -> int:
    """Returns the index at which a recovered log continues. `seen` is the highest known index of any history."""
    gaps, rest_ms = divmod(max(now_ms - _EPOCH_MS, 0), _GAP_MS)
    start = max(
        min(gaps * REVISION_GAP, INDEX_MAX), ((seen + _LAG_MAX) // REVISION_GAP + 1) * REVISION_GAP, RECOVERED_MIN
    )
    return start + rest_ms * _INDEXES_PER_MS


def superseded(index: int, *, by: int) -> bool:
    """Returns whether `by` belongs to a later recovery than a log's current `index`. An empty log has no history."""
    return by >= RECOVERED_MIN and 0 < index < by - _LAG_MAX
