"""Defines the coordinator's settings for repair, scrubbing and garbage collection in the object store."""

import dataclasses

from cloudless.config import kinds
from cloudless.config.fields import setting

_HOUR_MS = 3_600_000


@dataclasses.dataclass(frozen=True)
class RepairConfig:
    """Maintenance of the object store's chunks. Use the same settings on every coordinator."""

    urgent_delay_ms: int = setting(
        600_000, "How long a holder may be absent before chunks that would not survive another loss are copied."
    )
    delay_ms: int = setting(4 * _HOUR_MS, "How long a holder may be absent before all its copies are replaced.")
    delay_max_ms: int = setting(
        72 * _HOUR_MS, "The same for a device that is usually absent for longer, or if many holders vanish together."
    )
    rate_bytes: int = setting(32 * 2**20, "Maximum bytes per second that one holder fetches for repair.")
    scrub_interval_ms: int = setting(
        30 * 24 * _HOUR_MS, "Interval at which each holder verifies its chunks; 0: on request.", kinds.DURATION_OR_NONE
    )
    scrub_rate_bytes: int = setting(8 * 2**20, "Maximum bytes per second that a scrub reads.")
    collection_interval_ms: int = setting(
        _HOUR_MS,
        "Minimum interval between garbage collection sweeps; an upload of one object or part may take this long.",
    )
    trash_retention_ms: int = setting(
        72 * _HOUR_MS, "How long holders keep discarded chunks while they have space; at least two backup intervals."
    )
