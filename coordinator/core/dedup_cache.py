"""Implements a persistent cache of recent responses by request id, for deduplication. An append does not copy it."""

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.coordinator.core.bounded_log import BoundedLog
from cloudless.coordinator.core.outcome import RememberedResult
from cloudless.core.quick import quick_frozen

_KNOWN: Final = 16_384  # answers per dictionary; evicted answers are freed a whole dictionary at a time


@quick_frozen
class DedupCache:
    """Maps request ids to the last `log.limit` answers, immutably and in order.

    Instances derived from each other share their dictionaries, so a dictionary may hold evicted or later answers. A
    lookup excludes these answers by their ascending log index.
    """

    log: BoundedLog[RememberedResult]
    known: tuple[dict[str, RememberedResult], ...] = ()  # oldest first

    def __len__(self) -> int:
        return len(self.log)

    def __iter__(self) -> Iterator[str]:
        """Iterates over the request ids, in eviction order."""
        return (answer.request_id for answer in self.log)

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.log == other.log

    __hash__ = None  # type: ignore[assignment]

    def get(self, request_id: str) -> RememberedResult | None:
        """Returns the remembered result of the request, or None if it is unknown or outside the log."""
        for known in self.known:
            answer = known.get(request_id)
            if answer is not None and self.log.oldest.index <= answer.index <= self.log.newest.index:
                return answer
        return None

    def __contains__(self, request_id: object) -> bool:
        return isinstance(request_id, str) and self.get(request_id) is not None

    def __getitem__(self, request_id: str) -> RememberedResult:
        answer = self.get(request_id)
        if answer is None:
            raise KeyError(request_id)
        return answer

    def appended(self, answer: RememberedResult) -> DedupCache:
        """Returns a copy with `answer` appended, and without the oldest if the cache is full. Its request id must be
        new."""
        log, known = self.log, self.known
        if not log.is_last:  # another instance has added its answers to the shared dictionaries
            known = ({answer.request_id: answer for answer in log},)
        newest = known[-1] if known else {}
        # A dictionary holds at most `log.limit` answers, so an evicted request id that is reused lands in a different
        # one.
        if not newest or len(newest) >= _KNOWN or len(newest) >= log.limit:
            newest = {}
            known = (*known[-(log.limit // min(_KNOWN, log.limit) + 1) :], newest)
        newest[answer.request_id] = answer
        return DedupCache(log.appended(answer), known)

    def extended(self, answers: Iterable[RememberedResult]) -> DedupCache:
        """Returns a copy with all of `answers` appended in order, as by `appended`."""
        all_of_them = self
        for answer in answers:
            all_of_them = all_of_them.appended(answer)
        return all_of_them
