"""Defines the transport interface between members, and the messages that the shell adds to Raft's.

Raft's own messages are in `core.messages`. This module's messages carry the proposals and membership changes that a
follower forwards to the leader.

Request ids (Forward, ChangeRequest, ReadRequest) start at a random value, because they must not repeat across restarts.
A response to the previous process can still arrive, and would be matched with the wrong request.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from cloudless.coordinator.raft.core.messages import Message


@dataclass(frozen=True, slots=True)
class Forward:
    """Carries a follower's proposals, in order. The sender chooses `id`, and the response echoes it."""

    id: int
    entries: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ForwardResult:
    """Holds a committed entry's `index` and `term`, or a failure's `code` (see `cloudless.errors`) and `reason`."""

    index: int = 0
    term: int = 0
    code: str = ""
    reason: str = ""
    message: str = ""
    remedy: str = ""


@dataclass(frozen=True, slots=True)
class ForwardResponse:
    """Carries one result for each entry of the Forward of this id, in order."""

    id: int
    results: tuple[ForwardResult, ...]


@dataclass(frozen=True, slots=True)
class ChangeRequest:
    """Asks the leader for a membership change. `kind`: add, add-successor, promote, succeed, remove, check-removal or
    transfer; see `engine.interface.Membership`. The kind introduce has no response: it announces that the sender,
    `member`, is at `address`; see `connections`."""

    id: int
    kind: str
    member: str
    address: str = ""


@dataclass(frozen=True, slots=True)
class ChangeResponse:
    """Answers a ChangeRequest. `reason` is "" on success, else as in `core.effects.ChangeAnswered`. `leader`: the
    leader after the change."""

    id: int
    reason: str = ""
    leader: str = ""


AnyMessage = Message | Forward | ForwardResponse | ChangeRequest | ChangeResponse


class Transport(Protocol):
    """Carries messages between members, best effort: each arrives at most once over one connection, or not at all;
    nothing blocks. All methods and callbacks belong to the event loop."""

    def start(self, on_message: Callable[[str, AnyMessage], None], on_lost: Callable[[str], None]) -> None:
        """Starts delivering messages. `on_message(sender, message)`: the sender's id is proved by its certificate.
        `on_lost(member)`: the connection to it broke; messages in flight may be lost."""
        ...

    def connect(self, members: Mapping[str, str]) -> None:
        """Keeps connections to exactly these members (id -> address), excluding itself; closes all others.

        Unlisted members may still connect, such as a leader that this learner does not know yet. Their certificate must
        belong to a coordinator that is not refused.
        """
        ...

    def refuse(self, members: frozenset[str]) -> None:
        """Closes and refuses the connections of these removed members."""
        ...

    def send(self, to: str, message: AnyMessage) -> bool:
        """Queues a message. Returns False if it was dropped, because there is no connection or its backlog is full."""
        ...

    def flush(self) -> None:
        """Sends buffered messages now instead of at the end of the loop iteration. Optional."""
        ...

    def backlog_bytes(self, to: str) -> int:
        """Returns the bytes queued for `to`; 0 if there is no connection."""
        ...

    async def close(self) -> None: ...
