"""Fills a bucket of a real coordinator, and measures its memory and the cost of reads.

The coordinator is started through this module, which runs the ordinary program and calls `ObjectStore` in it, so no
figure includes gRPC. `REQUESTS` objects are ordinary requests with random keys. The others are proposed
as ready-made entries in key order, which gives the same rows in a fraction of the time.
"""

from __future__ import annotations

import asyncio
import json
import random
import re
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1.object_pb2 import ObjectAttributes
from cloudless.coordinator import main as coordinator_main
from cloudless.coordinator.assembly import Coordinator
from cloudless.coordinator.storage.buckets.state import bucket_named
from cloudless.coordinator.storage.objects import commands as c
from cloudless.coordinator.storage.objects.limits import pack_positions
from cloudless.coordinator.tables.view import View
from cloudless.resources.bucket.usage import BucketUsage
from cloudless.testing.fabric import InProcessCtlFabric
from cloudless.testing.storage.object_store import NODES, ObjectClient, chunk_name, etag_of

REQUESTS: Final = 5000
CLIENTS: Final = 16
DIRECTORIES: Final = 100
_ENTRY_OBJECTS: Final = 250
_SIZE: Final = 100_000
_ATTRIBUTES: Final = ObjectAttributes(headers={"content-type": "image/jpeg", "x-amz-meta-mtime": "1700000000.123"})
_REQUEST, _RESULT = "request.json", "result.json"


class _Fabric(InProcessCtlFabric):
    def spawn(self, name: str, argv: Sequence[str], *, environment: dict[str, str] | None = None) -> int:
        if name == "coordinator":
            argv = [sys.executable, "-m", __name__, *argv[1:]]
        return super().spawn(name, argv, environment=environment)


def run(directory: Path, *, counts: Sequence[int], turns: int, timeout_s: float) -> list[dict[str, Any]]:
    """The figures of one coordinator for each of these numbers of objects, which are multiples of 10,000. Their reads
    are timed in turns, because the speed of a shared machine changes from minute to minute."""
    with ExitStack() as stack:
        fabrics = [_start(stack, directory / str(count)) for count in counts]
        figures = [{**_ask(fabric, count, timeout_s), "ms": {}} for fabric, count in zip(fabrics, counts, strict=True)]
        for _ in range(turns):
            for fabric, own in zip(fabrics, figures, strict=True):
                turn = _ask(fabric, 0, timeout_s)
                own["growth_mib"] = turn.pop("growth_mib")
                for what, durations in turn.items():
                    own["ms"].setdefault(what, []).extend(durations)
    return figures


def _start(stack: ExitStack, directory: Path) -> _Fabric:
    directory.mkdir()
    fabric = _Fabric(directory, tag="clobjects", subnet_prefix="10.241", coordinator_settings={"backup-interval": "0"})
    stack.callback(lambda: fabric.stop_together([fabric.coordinator_process(each) for each in fabric.coordinators()]))
    fabric.start_coordinators(1)
    return fabric


def _ask(fabric: _Fabric, count: int, timeout_s: float) -> dict[str, Any]:
    """Has the coordinator grow to `count` objects, or time one turn of reads if it is 0."""
    result = fabric.directory / _RESULT
    _write(fabric.directory / _REQUEST, count)
    fabric.wait_for(result.exists, what="the figures", timeout_s=timeout_s)
    figures = json.loads(result.read_text())
    result.unlink()
    assert isinstance(figures, dict), figures
    return figures


def _write(path: Path, value: Any) -> None:
    path.with_suffix(".tmp").write_text(json.dumps(value))
    path.with_suffix(".tmp").rename(path)


def _memory_mib(field: str) -> float:
    return int(re.findall(rf"{field}:\s+(\d+)", Path("/proc/self/status").read_text())[0]) / 1024


class _Load:
    def __init__(self, client: ObjectClient) -> None:
        self._client, self._rng = client, random.Random(1)
        self._count = 0  # of the objects that were proposed in bulk

    async def grow_to(self, count: int) -> dict[str, Any]:
        client, began = self._client, time.monotonic()
        await self._bulk(count - client.usage.objects - REQUESTS)
        fill_s = time.monotonic() - began
        puts = await _rate(self._put)
        assert client.usage.objects == count
        return {
            "objects": count,
            "fill_s": fill_s,
            "put": puts,
            "get": await _rate(self._lookup),
            "file_mib": await client.store.tables.read(View.used_bytes) / 2**20,
        }

    async def time_reads(self) -> dict[str, Any]:
        return {
            "lookup": await _durations_ms(self._lookup, 200),
            "list 1,000 keys": await _durations_ms(self._list_keys, 10),
            f"list {DIRECTORIES} prefixes": await _durations_ms(self._list_prefixes, 10),
        }

    def _key(self, number: int) -> str:
        return f"album-{number * DIRECTORIES // self._count:03}/IMG_{number:08}.jpg"

    def _any_key(self) -> str:
        return self._key(self._rng.randrange(self._count))

    async def _bulk(self, count: int) -> None:
        store, self._count = self._client.store, count
        bucket = bucket_named(store.snapshot.state, self._client.bucket)
        assert bucket is not None
        attributes, holders = _ATTRIBUTES.SerializeToString(), pack_positions(range(len(NODES)))
        for first in range(0, count, _ENTRY_OBJECTS):
            index, now_ms, changes = store.applied_index, store.now_ms(), []
            for number in range(first, min(first + _ENTRY_OBJECTS, count)):
                key, data = self._key(number), index.to_bytes(8) + number.to_bytes(8)
                name = (number * 2**32 // count).to_bytes(4) + chunk_name(key)[4:]
                version = c.StoredVersion(
                    key.encode(), -index, "null", data, _SIZE, etag_of(key), now_ms, attributes=attributes
                )
                changes.append(
                    c.ObjectChange(
                        digests=name[-c.DIGEST_BYTES :],
                        namespace=bucket.metadata.namespace,
                        bucket=bucket.metadata.name,
                        bucket_revision=bucket.revision,
                        usage=BucketUsage(objects=1, size_bytes=_SIZE),
                        versions=(version,),
                        blob=c.PackedBlob(data, 0, index, NODES, (c.PackedExtent(_SIZE, name, _SIZE + 50, holders),)),
                    )
                )
            await store.tables.drained()
            await store.propose(c.ChangeObjects(index, 0, tuple(changes)), actor="system/load")

    async def _put(self) -> None:
        key = f"{self._any_key()}.{self._rng.getrandbits(64):x}"
        await self._client.put(key, key, _SIZE, attributes=_ATTRIBUTES)

    async def _lookup(self) -> None:
        assert len((await self._client.get(self._any_key())).extents) == 1

    async def _list_keys(self) -> None:
        after_key = min(self._any_key(), self._any_key(), f"album-{DIRECTORIES // 2:03}")
        assert len((await self._client.call("ListObjects", after_key=after_key, limit=1000)).objects) == 1000

    async def _list_prefixes(self) -> None:
        assert len((await self._client.call("ListObjects", delimiter="/", limit=1000)).prefixes) == DIRECTORIES


async def _durations_ms(call: Callable[[], Awaitable[None]], count: int) -> list[float]:
    durations = []
    for _ in range(count):
        began = time.perf_counter()
        await call()
        durations.append(1000 * (time.perf_counter() - began))
    return durations


async def _rate(call: Callable[[], Awaitable[None]]) -> dict[str, float]:
    """Of `REQUESTS` calls by concurrent clients."""
    numbers, began_s, began_cpu_s = iter(range(REQUESTS)), time.monotonic(), time.process_time()

    async def client() -> None:
        for _ in numbers:
            await call()

    await asyncio.gather(*(client() for _ in range(CLIENTS)))
    cpu_ms = 1000 * (time.process_time() - began_cpu_s) / REQUESTS
    return {"per_s": REQUESTS / (time.monotonic() - began_s), "cpu_ms": cpu_ms}


async def _measure(coordinator: Coordinator) -> None:
    directory, client = coordinator.config.data_dir.parent, ObjectClient(coordinator.store)
    load, empty_mib = None, 0.0
    try:
        while True:
            while not (directory / _REQUEST).exists():  # noqa: ASYNC110 - another process writes it
                await asyncio.sleep(0.02)
            count = json.loads((directory / _REQUEST).read_text())
            (directory / _REQUEST).unlink()
            if load is None:
                await client.prepare()
                load, empty_mib = _Load(client), _memory_mib("VmRSS")
            figures = await (load.grow_to(count) if count else load.time_reads())
            _write(directory / _RESULT, figures | {"growth_mib": _memory_mib("VmHWM") - empty_mib})
    except Exception as error:
        _write(directory / _RESULT, repr(error))
        raise


def _serve() -> Any:
    wait = Coordinator.wait

    async def measuring(self: Coordinator, stop: asyncio.Event) -> None:
        task = asyncio.create_task(_measure(self))
        try:
            await wait(self, stop)
        finally:
            task.cancel()

    Coordinator.wait = measuring  # type: ignore[method-assign]
    return coordinator_main.main()


if __name__ == "__main__":
    sys.exit(_serve())
