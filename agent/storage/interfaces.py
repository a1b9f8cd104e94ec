"""What the parts of the storage process need of each other. The simulator provides the same interfaces."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from cloudless.core.chunk_placement import Holder


class Coordinators(Protocol):
    async def call(self, method: str, request: Any) -> Any:
        """Makes a unary call such as "ObjectService/PutObject", with failover, and with retries under one request id.
        Raises CloudlessError."""
        ...


class StorageView(Protocol):
    """The latest `StorageMap`."""

    @property
    def node_id(self) -> str: ...

    @property
    def holders(self) -> Mapping[str, Holder]: ...

    @property
    def ticket(self) -> int: ...

    @property
    def inline_max_bytes(self) -> int: ...

    def now_ms(self) -> int:
        """The coordinators' time. This device's wall clock may be wrong."""
        ...

    async def wait_for_ticket(self, above: int) -> None:
        """Returns once the map has a higher ticket. Raises Unavailable if none arrives."""
        ...


class Holders(Protocol):
    """The chunks of any holder, this node included. Every call ends within a time limit, and raises Unavailable if the
    holder cannot be reached."""

    async def put(self, node_id: str, name: bytes, data: bytes, ticket: int) -> None:
        """Returns when the chunk is synced, with a stamp of at least `ticket`. Raises DiskFull, or FailedPrecondition
        if the owner's terms refuse it."""
        ...

    async def confirm(self, node_id: str, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        """Durably raises the stamps of those chunks that the holder has to at least `ticket`, and returns them."""
        ...

    async def get(self, node_id: str, name: bytes) -> bytes:
        """The chunk, verified against its name. Raises NotFound or Corrupt."""
        ...
