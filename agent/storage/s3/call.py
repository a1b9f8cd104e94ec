"""Defines the context that an operation gets for one authorized request."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.interfaces import Coordinators
from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.access import AccessCache, OpenBucket
from cloudless.agent.storage.s3.body import Body
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.exchange import Exchange
from cloudless.agent.storage.s3.request import Request, number
from cloudless.agent.storage.s3.slots import Slots
from cloudless.agent.storage.s3.via import Via
from cloudless.core.storage.bucket_access import UNSIGNED_KEYS

if TYPE_CHECKING:
    from google.protobuf.message import Message


INLINE_XML_BYTES: Final = 4096  # parsed on the event loop, in about a millisecond


@dataclass(frozen=True, slots=True)
class Backend:
    """Holds the state that all requests share."""

    coordinators: Coordinators
    writer: BlobWriter
    reader: ChunkReader
    access: AccessCache
    transfers: Slots = field(default_factory=lambda: Slots("transfers"))
    listings: Slots = field(default_factory=lambda: Slots("listings"))  # separate: listings must not wait for transfers
    # A tree is far larger than its text, and a second thread would only compete for the interpreter.
    parser: Slots = field(default_factory=lambda: Slots("XML bodies", 1))


@dataclass(slots=True)
class Call:
    backend: Backend
    exchange: Exchange
    request: Request
    body: Body
    key_id: str
    namespace: str  # the key's namespace, which owns every bucket that the key may use
    fresh: bool  # do not use cached buckets
    held: AsyncExitStack = field(default_factory=AsyncExitStack)  # resources held until the response is sent
    has_slot: bool = False
    via: Via | None = None  # None: the request did not come through an ingress

    @property
    def share(self) -> str:
        """Names the share of connections and slots that the call uses. Visitors do not use the bucket owner's."""
        return f"{self.namespace} (public)" if self.key_id in UNSIGNED_KEYS else self.namespace

    async def bucket(self, name: str = "", *, fresh: bool = False) -> OpenBucket:
        """Opens the request's bucket, or the named one. Pass `fresh` if the response depends on the bucket alone."""
        name = name or self.request.bucket
        if self.via is not None:
            self.via.check(bucket=name)
        return await self.backend.access.bucket(key_id=self.key_id, name=name, fresh=fresh or self.fresh)

    async def objects(self, method: str, request: Any) -> Any:
        """Calls a method of the coordinators' ObjectService."""
        return await self.backend.coordinators.call(f"ObjectService/{method}", request)

    async def buckets(self, method: str, request: Message) -> Any:
        """Calls a method of the coordinators' S3GatewayService."""
        return await self.backend.coordinators.call(f"S3GatewayService/{method}", request)

    async def hold(self, slots: Slots) -> None:
        """Takes a slot until the response is sent, unless the request already holds a slot."""
        if not self.has_slot:
            await self.held.enter_async_context(slots.hold(self.share))
            self.has_slot = True

    async def parse_body[T](self, parse: Callable[[bytes], T]) -> T:
        """Reads an XML body, once the key is known to be valid for the bucket. `parse` may run in another thread."""
        await self.bucket()
        if not self.body.small:
            await self.hold(self.backend.transfers)
        data = await self.body.read(documents.BYTES_MAX)
        if len(data) <= INLINE_XML_BYTES:
            return parse(data)
        async with self.backend.parser.hold(self.namespace):
            return await asyncio.to_thread(parse, data)

    async def reply(
        self, root: str, fields: Mapping[str, object] | str, headers: Mapping[str, str] | None = None
    ) -> None:
        await self.exchange.send_xml(documents.render(root, fields), headers)

    def page_size(self, parameter: str) -> int:
        """Returns the page size in a query parameter: at most 1000, which is also the default."""
        return min(1000, number(self.request.query.get(parameter, "1000"), parameter))

    @property
    def version_id(self) -> str:
        """Returns the `versionId` query parameter, or "" if it is absent; raises if it is invalid."""
        version_id = self.request.query.get("versionId")
        # Checked because a deletion echoes the version id in a header.
        if version_id is not None and not (0 < len(version_id) <= 1024 and version_id.isprintable()):
            raise S3Error("InvalidArgument", "versionId must have 1 to 1024 printable characters")
        return version_id or ""

    @property
    def owner(self) -> dict[str, str]:
        return {"ID": self.namespace, "DisplayName": self.namespace}
