"""Defines the message stream interface that sessions use: gRPC in production, a simulated network in tests."""

from __future__ import annotations

from typing import Protocol, TypeVar

Out = TypeVar("Out", contravariant=True)
In = TypeVar("In", covariant=True)


class MessageStream(Protocol[Out, In]):
    """A MessageStream is an ordered, reliable, bidirectional stream of messages that can break at any time.

    One task sends at a time and one receives at a time. A broken stream raises `Unavailable` and is unusable.
    """

    async def send(self, message: Out) -> None:
        """Returns once the transport took the message (back-pressure), not once it arrived."""
        ...

    async def receive(self) -> In | None:
        """Returns the next message, or None when the peer closed the stream gracefully."""
        ...

    async def close(self) -> None:
        """Ends the stream; safe to call twice."""
        ...
