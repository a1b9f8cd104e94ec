"""Defines the interfaces between the parts of the storage process. The simulator implements them too."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from cloudless.core.storage.chunk_placement import Holder


class Coordinators(Protocol):
    async def call(self, method: str, request: Any) -> Any:
        """Makes a unary call such as "ObjectService/PutObject", with failover, and with retries under one request id.
        Raises CloudlessError."""
        ...


class StorageView(Protocol):
    """Gives access to the latest `StorageMap`."""

    @property
    def node_id(self) -> str: ...

    @property
    def holders(self) -> Mapping[str, Holder]: ...

    @property
    def ticket(self) -> int: ...

    @property
    def inline_max_bytes(self) -> int: ...

    def now_ms(self) -> int:
        """Returns the coordinators' time. This device's wall clock may be wrong."""
        ...

    async def wait_for_ticket(self, above: int) -> None:
        """Returns once the map has a higher ticket. Raises Unavailable if none arrives."""
        ...


class Holders(Protocol):
    """Accesses the chunks of any holder, this node included. Every call ends within a time limit, and raises
    Unavailable if the holder cannot be reached."""

    async def put(self, node_id: str, name: bytes, data: bytes, ticket: int) -> None:
        """Stores a chunk on the node, and returns when it is synced, with a stamp of at least `ticket`. Raises
        DiskFull, or FailedPrecondition if the owner's terms refuse it."""
        ...

    async def confirm(self, node_id: str, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        """Durably raises each stored chunk's stamp to at least `ticket`, and returns the names that were found."""
        ...

    async def get(self, node_id: str, name: bytes) -> bytes:
        """Returns the chunk from the node, verified against its name. Raises NotFound or Corrupt."""
        ...


class StoredChunk(NamedTuple):
    name: bytes
    stamp: int  # the highest ticket of any put or confirm
    size: int


class ChunkStore(Protocol):
    """Stores this node's own chunks. For each chunk, `put`, `confirm` and `discard` are atomic with respect to each
    other."""

    @property
    def disk_id(self) -> str: ...

    async def put(self, name: bytes, data: bytes, ticket: int) -> None:
        """Stores a chunk durably, as `Holders.put` does. Raises InvalidArgument if `data` does not have that name."""
        ...

    async def confirm(self, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        """Durably raises each stored chunk's stamp to at least `ticket`, and returns the names that were found."""
        ...

    async def get(self, name: bytes) -> bytes:
        """Returns a verified chunk, as `Holders.get` does. A damaged copy raises Corrupt once: it is set aside, and
        appears in `damaged`."""
        ...

    async def discard(self, names: Sequence[bytes], below: int, now_ms: int) -> Sequence[bytes]:
        """Moves those chunks that are stamped below `below` to the trash. Returns the names that are absent now.
        `get` still reads a chunk in the trash, and `put` and `confirm` bring it back. The trash does not count as used:
        it is purged, oldest first, when the space is needed."""
        ...

    async def empty_trash(self, before_ms: int) -> None:
        """Deletes the chunks discarded before that time, at a granularity of whole hours."""
        ...

    async def list(self, prefix: bytes) -> Sequence[StoredChunk]:
        """Returns the chunks whose names begin with `prefix` (at least one byte), sorted by name. Opens each file."""
        ...

    async def names(self, prefix: bytes) -> Sequence[bytes]:
        """Returns the sorted names that begin with `prefix`. Unlike `list`, it reads only a directory."""
        ...

    async def damaged(self) -> Sequence[bytes]:
        """Waits for copies that were set aside, including before a restart, and returns their names."""
        ...

    async def discard_damaged(self, names: Sequence[bytes]) -> None:
        """Deletes copies that were set aside. Call it when the coordinators know of the damage."""
        ...

    async def load_note(self) -> bytes:
        """Returns the note that `save_note` stored in this chunk directory; empty if there is none."""
        ...

    async def save_note(self, note: bytes) -> None: ...


class Terms(Protocol):
    @property
    def resting(self) -> str:
        """Returns why the owner allows no new chunks and no background work now, such as OutsideHours; empty if both
        are allowed. Reads are always served."""
        ...
