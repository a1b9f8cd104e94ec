"""One authenticated request, as the operations see it."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.interfaces import Coordinators
from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.access import AccessCache, OpenBucket
from cloudless.agent.storage.s3.body import Body
from cloudless.agent.storage.s3.connections import Slots
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.exchange import Exchange
from cloudless.agent.storage.s3.request import Request, number


@dataclass(frozen=True, slots=True)
class Backend:
    """What all requests share."""

    coordinators: Coordinators
    writer: BlobWriter
    reader: ChunkReader
    access: AccessCache
    transfers: Slots = field(default_factory=Slots)
    listings: Slots = field(default_factory=Slots)  # apart, so that they do not wait for long transfers


@dataclass(slots=True)
class Call:
    backend: Backend
    exchange: Exchange
    request: Request
    body: Body
    key_id: str
    namespace: str  # of the key, and so the owner of every bucket that it may use
    fresh: bool  # do not use cached buckets
    held: list[asyncio.Semaphore] = field(default_factory=list)

    async def bucket(self, name: str = "", *, fresh: bool = False) -> OpenBucket:
        """The bucket of the request, or another. An answer that rests on it alone must ask for a fresh one."""
        name = name or self.request.bucket
        return await self.backend.access.bucket(key_id=self.key_id, name=name, fresh=fresh or self.fresh)

    async def objects(self, method: str, request: Any) -> Any:
        return await self.backend.coordinators.call(f"ObjectService/{method}", request)

    async def buckets(self, method: str, request: Any) -> Any:
        return await self.backend.coordinators.call(f"S3GatewayService/{method}", request)

    async def hold(self, slots: Slots) -> None:
        """Takes a slot until the response is sent, unless the request has one."""
        if not self.held:
            await slots.acquire(self.key_id, self.held)

    async def read_body(self) -> bytes:
        if not self.body.small:
            await self.hold(self.backend.transfers)
        return await self.body.read(documents.BYTES_MAX)

    async def document(self, root: str, *known: str) -> documents.Node:
        return documents.parse(await self.read_body(), root, *known)

    async def reply(self, root: str, fields: Mapping[str, Any] | str, headers: Mapping[str, str] | None = None) -> None:
        await self.exchange.send_xml(documents.render(root, fields), headers)

    def page_size(self, parameter: str) -> int:
        return min(1000, number(self.request.query.get(parameter, "1000"), parameter))

    @property
    def version_id(self) -> str:
        version_id = self.request.query.get("versionId")
        # A deletion returns it in a header.
        if version_id is not None and not (0 < len(version_id) <= 1024 and version_id.isprintable()):
            raise S3Error("InvalidArgument", "versionId must have 1 to 1024 printable characters")
        return version_id or ""

    @property
    def owner(self) -> dict[str, str]:
        return {"ID": self.namespace, "DisplayName": self.namespace}
