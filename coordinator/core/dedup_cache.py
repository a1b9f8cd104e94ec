"""A persistent cache of recent responses by request id, for deduplication. An append does not copy it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.coordinator.core.bounded_log import BoundedLog
from cloudless.coordinator.core.outcome import RememberedResult
from cloudless.core.quick import quick_frozen

_KNOWN: Final = 16_384  # answers of one dictionary; what is forgotten is let go when a whole one is


@quick_frozen
class Answers:
    """An immutable mapping from request id to answer, of the last `log.limit` answers, in their order.

    Those that were made from each other share dictionaries. What one of them finds there may have been forgotten by
    then, or be the answer to a later request: the indexes, which ascend, tell.
    """

    log: BoundedLog[RememberedResult]
    known: tuple[dict[str, RememberedResult], ...] = ()  # the newest one last

    def __len__(self) -> int:
        return len(self.log)

    def __iter__(self) -> Iterator[str]:
        """The request ids, in the order in which they will be forgotten."""
        return (answer.request_id for answer in self.log)

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.log == other.log

    __hash__ = None  # type: ignore[assignment]

    def get(self, request_id: str) -> RememberedResult | None:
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

    def appended(self, answer: RememberedResult) -> Answers:
        """These answers and the next one, to a request id that is not among them; without the oldest one where that has
        to leave."""
        log, known = self.log, self.known
        if not log.is_last:  # somebody else's answers came into the dictionaries
            known = ({answer.request_id: answer for answer in log},)
        newest = known[-1] if known else {}
        # None holds more than are remembered: a request id that was forgotten comes into another one when used again.
        if not newest or len(newest) >= _KNOWN or len(newest) >= log.limit:
            newest = {}
            known = (*known[-(log.limit // min(_KNOWN, log.limit) + 1) :], newest)
        newest[answer.request_id] = answer
        return Answers(log.appended(answer), known)

    def extended(self, answers: Iterable[RememberedResult]) -> Answers:
        """As `appended`, with one after the other."""
        all_of_them = self
        for answer in answers:
            all_of_them = all_of_them.appended(answer)
        return all_of_them
