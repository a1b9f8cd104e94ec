"""Does a request once, however often it is sent under its request id, without a lookup on disk.

Transactions share log entries, so the log's own memory of request ids cannot serve them. The last answers are kept in a
fixed number of engine records, `request/SLOT`. A stored format:

    [1, the time of the newest forgotten answer, [[digest, time, answer], ...]]
"""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import msgspec

from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.errors import FailedPrecondition

FORMAT: Final = 1
SLOTS: Final = 4096
ANSWERS_PER_SLOT: Final = 8
_MARGIN_MS: Final = 5000  # for the time that a repeat was under way, and for the clocks of two coordinators
_decode: Final = msgspec.json.Decoder(tuple[int, int, list[tuple[str, int, str]]]).decode


@dataclass(frozen=True, slots=True)
class Request:
    """Identifies a request. `first_sent_ms` is in fabric time, and set if the client marks this as a retry."""

    digest: str
    first_sent_ms: int | None = None


def digest(*parts: bytes) -> str:
    """Returns 20 hex digits of the BLAKE2b hash of the length-prefixed parts."""
    hashed = hashlib.blake2b(digest_size=10)
    for part in parts:
        hashed.update(len(part).to_bytes(4) + part)
    return hashed.hexdigest()


def once(transaction: Transaction, request: Request | None, act: Callable[[], str]) -> str:
    """Calls `act` and stores its answer, which must be short, or returns the stored answer to the same request."""
    if request is None:
        return act()
    name = f"request/{int(request.digest[:8], 16) % SLOTS}"
    data = transaction.record("", name)
    _, forgotten_ms, answers = _decode(data) if data else (FORMAT, 0, [])
    for known, _, answer in answers:
        if known == request.digest:
            return answer
    if forgotten_ms and request.first_sent_ms is not None and request.first_sent_ms - _MARGIN_MS <= forgotten_ms:
        raise FailedPrecondition(
            "this request was first sent too long ago to tell whether it was done",
            reason="AnswerForgotten",
            remedy="check the workflow's runs, and send a new request if needed; a start with a key is always safe",
        )
    answer = act()
    if len(answers) >= ANSWERS_PER_SLOT:
        forgotten_ms = max(forgotten_ms, answers.pop(0)[1])
    answers.append((request.digest, transaction.now_ms, answer))
    transaction.put_record("", name, msgspec.json.encode((FORMAT, forgotten_ms, answers)).decode())
    return answer
