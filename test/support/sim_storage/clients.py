"""Clients that use objects as the S3 gateway does, and record what they saw.

Each write gives its object a unique header, which is the value in the history. Bodies come from a small set.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from dataclasses import replace
from typing import Any, Final

from cloudless.agent.storage.chunks.writer import WriteTarget
from cloudless.api.v1 import object_pb2 as pb
from cloudless.backups.repository.cipher import CHUNK_BYTES, ChunkCipher
from cloudless.coordinator.storage.repair.planning import RECODE_BYTES_MIN
from cloudless.errors import CloudlessError
from cloudless.testing.checkers.linearizability import Operation
from cloudless.testing.sim_storage.fabric import ACCESS, ANONYMOUS, REPLICATION_FACTOR, Fabric
from cloudless.testing.sim_storage.nodes import SimNode
from cloudless.testing.sim_storage.oracle import Oracle

_TARGET: Final = WriteTarget(ChunkCipher(bytes(32)), REPLICATION_FACTOR)
_VALUE: Final = "x-amz-meta-value"
_PATIENCE_S: Final = 120.0


class Clients:
    def __init__(self, fabric: Fabric, oracle: Oracle) -> None:
        self._fabric, self._oracle, self._world = fabric, oracle, fabric.world
        profile, self._rng = self._world.profile, random.Random(self._world.rng.getrandbits(64))
        self.keys = [f"key{number}" for number in range(profile.keys)]
        self._bodies = [self._new_body() for _ in range(profile.bodies)]
        self._seen: dict[str, pb.ObjectRecord | None] = dict.fromkeys(self.keys)

    async def run(self, until_s: float) -> None:
        """One client. From outside any process."""
        operations = (self.put, self._put_if, self._put_in_parts, self._copy, self._delete, self.read)
        while self._world.loop.time() < until_s:
            await asyncio.sleep(self._rng.expovariate(1 / self._world.profile.think_s))
            if gateways := [node for node in self._fabric.members if node.serving]:
                operation = self._rng.choices(operations, (3, 2, 1, 2, 2, 4))[0]
                await self.attempt(self._rng.choice(gateways), operation, self._rng.choice(self.keys))

    async def attempt(
        self, node: SimNode, operation: Callable[[SimNode, str], Coroutine[Any, Any, None]], key: str
    ) -> str:
        """Returns why it failed, or nothing."""
        assert node.process is not None
        try:
            await self._world.loop.ask(node.process, lambda: operation(node, key), timeout_s=_PATIENCE_S)
        except (CloudlessError, ConnectionError, TimeoutError) as error:
            self._world.note(f"{operation.__name__} of {key} at {node.name} failed: {error!r}")
            self._world.counts["operations that failed"] += 1
            return repr(error)
        return ""

    async def put(self, node: SimNode, key: str, condition: pb.WriteCondition | None = None, old: Any = None) -> None:
        value, body = self._new_value(self._rng.choice(self._bodies))
        await self._commit(node, key, value, await node.writer.write(_TARGET, _once(body)), condition, old)

    async def read(self, node: SimNode, key: str) -> None:
        if (found := await self._lookup(node, key)) is None:
            return
        record, more = found.object, self._extents(node, found.object)
        pieces = node.reader.read(_TARGET.cipher, found.extents, more, 0, record.size)
        self._oracle.served(record.attributes.headers[_VALUE], b"".join([piece async for piece in pieces]))

    def last_value(self, key: str) -> str | None:
        record = self._seen[key]
        return None if record is None else record.attributes.headers[_VALUE]

    async def _put_if(self, node: SimNode, key: str) -> None:
        record = self._seen[key]
        condition = pb.WriteCondition(if_none_match="*") if record is None else pb.WriteCondition(if_match=record.etag)
        await self.put(node, key, condition, self.last_value(key))

    async def _put_in_parts(self, node: SimNode, key: str) -> None:
        value, body = self._new_value(self._rng.choice(self._bodies))
        create = pb.CreateUploadRequest(access=ACCESS, key=key, attributes=pb.ObjectAttributes(headers={_VALUE: value}))
        upload: dict[str, Any] = {"access": ACCESS, "key": key}
        upload["upload_id"] = (await node.call("ObjectService/CreateUpload", create)).upload.upload_id

        async def send(blob: pb.Blob) -> pb.Blob:
            await node.call("ObjectService/PutPart", pb.PutPartRequest(**upload, number=1, blob=blob, etag=value))
            return blob

        blob = await node.writer.commit(_TARGET, await node.writer.write(_TARGET, _once(body)), send)
        self._oracle.acknowledged(value, blob)
        complete = pb.CompleteUploadRequest(**upload, parts=[pb.PartRecord(number=1, etag=value)])
        await self._record(key, ("write", value), _nothing(node.call("ObjectService/CompleteUpload", complete)))

    async def _copy(self, node: SimNode, key: str) -> None:
        if (found := await self._lookup(node, self._rng.choice(self.keys))) is not None:
            source = found.object.attributes.headers[_VALUE]
            value, _ = self._new_value(self._oracle.body_of(source))
            await self._world.stall()
            await self._commit(node, key, value, await node.writer.copy(_TARGET, found.extents))
            self._world.counts["copies"] += 1

    async def _delete(self, node: SimNode, key: str) -> None:
        request = pb.DeleteObjectsRequest(access=ACCESS, objects=[pb.ObjectDeletion(key=key)])
        await self._record(key, ("write", None), _nothing(node.call("ObjectService/DeleteObjects", request)))

    async def _commit(
        self,
        node: SimNode,
        key: str,
        value: str,
        blob: pb.Blob,
        condition: pb.WriteCondition | None = None,
        old: Any = None,
    ) -> None:
        async def send(blob: pb.Blob) -> None:
            attributes = pb.ObjectAttributes(headers={_VALUE: value})
            request = pb.PutObjectRequest(
                access=ACCESS, key=key, blob=blob, etag=value, attributes=attributes, condition=condition
            )
            await node.call("ObjectService/PutObject", request)
            self._oracle.acknowledged(value, blob)

        async def commit() -> bool | None:
            try:
                await node.writer.commit(_TARGET, blob, send)
            except CloudlessError as error:
                if condition is None or error.reason not in ("PreconditionFailed", "NoSuchKey"):
                    raise
                return False
            return None if condition is None else True

        await self._world.stall()
        await self._record(key, ("write", value) if condition is None else ("cas", old, value), commit())

    async def _lookup(self, node: SimNode, key: str) -> pb.GetObjectResponse | None:
        called_s, found = self._world.loop.time(), None
        try:
            access = ANONYMOUS if len(self._oracle.history(key)) % 2 else ACCESS  # both must be linearizable
            request = pb.GetObjectRequest(access=access, key=key, with_extents=True)
            found = await node.call("ObjectService/GetObject", request)
        except CloudlessError as error:
            if error.reason != "NoSuchKey":
                raise
        found = None if found is None or found.object.delete_marker else found
        self._seen[key] = found and found.object
        self._oracle.history(key).append(Operation(("read",), self.last_value(key), called_s, self._world.loop.time()))
        return found

    async def _record(self, key: str, call: tuple[Any, ...], work: Awaitable[Any]) -> None:
        """The outcome stays unknown unless `work` returns."""
        history = self._oracle.history(key)
        position = len(history)
        history.append(Operation(call, called=self._world.loop.time()))
        result = await work
        history[position] = replace(history[position], result=result, returned=self._world.loop.time())
        self._world.note(f"{key}: {call} gave {result}")
        self._world.counts["writes answered"] += 1

    def _extents(self, node: SimNode, record: pb.ObjectRecord) -> Callable[[int, int], Awaitable[Sequence[pb.Extent]]]:
        async def more(start: int, stop: int) -> Sequence[pb.Extent]:
            request = pb.ListExtentsRequest(access=ACCESS, data_id=record.data_id, start=start, stop=stop)
            return list((await node.call("ObjectService/ListExtents", request)).extents)

        return more

    def _new_value(self, body: bytes) -> tuple[str, bytes]:
        value = f"{self._rng.getrandbits(128):032x}"
        self._oracle.begun(value, body)
        return value, body

    def _new_body(self) -> bytes:
        """Inline, one chunk, or two of which the first is shared with others."""
        size = RECODE_BYTES_MIN if self._world.profile.cold else 5000
        kind = self._rng.choices(("inline", "one", "two"), (1, 6, 1))[0]
        return bytes(CHUNK_BYTES if kind == "two" else 0) + self._rng.randbytes(100 if kind == "inline" else size)


async def _once(body: bytes) -> AsyncIterator[bytes]:
    yield body


async def _nothing(work: Awaitable[Any]) -> None:
    await work
