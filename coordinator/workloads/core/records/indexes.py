"""Tracks an indexed run's indexes. A replica's index is its ordinal; unlike in a service, two may share one.

A run stores sets of indexes as Kubernetes shows them, such as `0,2-4`.
"""

from collections import Counter
from collections.abc import Iterable
from itertools import groupby

from cloudless.core.model import IndexFailures, JobRun
from cloudless.core.replacing import replace


def parse(text: str) -> set[int]:
    """Parses ranges such as `0-2,5` into a set of indexes."""
    found: set[int] = set()
    for first, _, last in (part.partition("-") for part in text.split(",") if part):
        found.update(range(int(first), int(last or first) + 1))
    return found


def to_text(indexes: Iterable[int]) -> str:
    """Formats the indexes as sorted, comma-separated ranges, such as `0-2,5`."""
    parts = []
    for _, pairs in groupby(enumerate(sorted(indexes)), key=lambda pair: pair[1] - pair[0]):
        first, *others = (index for _, index in pairs)
        parts.append(f"{first}-{others[-1]}" if others else str(first))
    return ",".join(parts)


def with_results(run: JobRun, succeeded: set[int], failures: Counter[int], retries_per_index: int | None) -> JobRun:
    """Returns the run after these successes and failures. A success counts even if another attempt failed its index."""
    if not succeeded and (retries_per_index is None or not failures):
        return run
    completed, failed = parse(run.completed_indexes) | succeeded, parse(run.failed_indexes)
    counts = Counter({entry.index: entry.failures for entry in run.index_failures})
    if retries_per_index is not None:
        counts += failures
        failed |= {index for index in failures if counts[index] > retries_per_index}
    ended = completed | failed
    return replace(
        run,
        completed_indexes=to_text(completed),
        failed_indexes=to_text(failed - completed),
        index_failures=tuple(IndexFailures(*pair) for pair in sorted(counts.items()) if pair[0] not in ended),
    )


def unfinished(run: JobRun, completions: int) -> set[int]:
    """Returns the indexes below `completions` that have neither completed nor failed."""
    return set(range(completions)) - parse(run.completed_indexes) - parse(run.failed_indexes)


def failure_reason(run: JobRun, completions: int, max_failed: int | None) -> str:
    """Returns why the run has failed by its indexes, or "" if it has not."""
    failed = sum(index < completions for index in parse(run.failed_indexes))
    if max_failed is not None and failed > max_failed:
        return "MaxFailedIndexesExceeded"
    return "FailedIndexes" if failed and not unfinished(run, completions) else ""


def follows(before: JobRun, after: JobRun) -> bool:
    """Returns whether `after` has forgotten none of the indexes that have ended."""
    completed = parse(after.completed_indexes)
    ended = completed | parse(after.failed_indexes)
    return parse(before.completed_indexes) <= completed and parse(before.failed_indexes) <= ended
