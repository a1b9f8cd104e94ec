"""A feeder with the real shell loop and directory, and a stand-in for the coordinators."""

import asyncio
import contextlib
import io
import itertools
import json
import os
import signal
import subprocess
import tarfile
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import psutil

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts
from cloudless.agent.steps.batches.directory import Directory
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Feeder
from cloudless.agent.steps.batches.runner import ShellRunner
from cloudless.api.v1 import artifact_pb2
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.core.artifacts import Packer, Span
from cloudless.core.spec import BatchCommand, Container
from cloudless.testing.waiting import eventually


class Node:
    def __init__(self, path: Path) -> None:
        self.path, self.unwanted = path, False
        self.parts: dict[tuple[str, int], bytes] = {}
        self.queue: list[pb.BatchItem] = []
        self.results: list[pb.ItemResult] = []
        self._tokens, self._read = itertools.count(1), 0

    def start_shell(self) -> None:
        batch_shell.make_pipes(self.path)
        words = batch_shell.with_loop(Container("main", process=("sh",))).process
        environment = {"PATH": "/usr/bin:/bin", batch_shell.DIRECTORY_VARIABLE: str(self.path)}
        self.shell = subprocess.Popen(words, env=environment, start_new_session=True)

    def kill_shell(self) -> None:
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()

    def sleepers(self) -> list[psutil.Process]:
        found = []
        for each in psutil.Process(self.shell.pid).children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):  # the loop starts short programs too
                if each.name() == "sleep":
                    found.append(each)
        return found

    def store(self, pieces: Iterable[bytes]) -> str:
        packer = Packer(f"in/{len(self.parts)}")
        self.parts |= {(packer.name, at): data for at, data in [*packer.add(b"".join(pieces)), *packer.rest()]}
        return str(packer.end_content())

    def offer(self, text: str, **fields: Any) -> None:
        item = pb.ItemId(run=1, token=next(self._tokens), attempt=1)
        self.queue.append(pb.BatchItem(id=item, item_json=json.dumps({"v": text, **fields}), group="run-a"))

    async def use(self, request: artifact_pb2.UseReplicaArtifactRequest) -> artifact_pb2.UseReplicaArtifactResponse:
        if request.HasField("put"):
            self.parts[request.put.name, request.put.part] = request.put.data
            return artifact_pb2.UseReplicaArtifactResponse()
        data = self.parts[request.get.name, request.get.part][request.get.offset :][: request.get.length]
        return artifact_pb2.UseReplicaArtifactResponse(data=data)

    async def exchange(self, request: pb.ExchangeItemsRequest) -> pb.ExchangeItemsResponse:
        await asyncio.sleep(0.01 if request.wait_ms else 0)
        self.results += request.results
        items, self.queue = self.queue[: request.limit], self.queue[request.limit :]
        return pb.ExchangeItemsResponse(items=items, unwanted=[each.id for each in request.held if self.unwanted])

    @contextlib.asynccontextmanager
    async def agent(self, script: str, *, slots: int = 1, **fields: Any) -> AsyncIterator[Feeder]:
        each = BatchCommand((script,), **fields)
        environment = Environment(each, platform="", own_python=True, seen_at=str(self.path))
        directory = Directory(self.path, each, environment)
        store = Artifacts("r", self.use)
        runner = ShellRunner(
            directory, each, store, checkpoints=store, environment=environment, read_object=AsyncMock()
        )
        feeder = Feeder("r", each, runner, exchange=self.exchange, slots=lambda: slots, is_active=lambda: True)
        task = asyncio.create_task(feeder.run())
        try:
            yield feeder
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            runner.close()

    async def result(self) -> tuple[pb.ItemResult, dict[str, str]]:
        """The next one, with the files in its archive."""
        count, self._read = self._read, self._read + 1
        await eventually(lambda: len(self.results) > count)
        if not (result := self.results[count]).artifact:
            return result, {}
        span = Span.parse(result.artifact)
        data = b"".join(self.parts[span.name, part][at : at + length] for part, at, length in span.ranges())
        with tarfile.open(fileobj=io.BytesIO(data)) as tar:
            files = {
                each.name: each.linkname or data[each.offset_data :][: each.size].decode(errors="replace")
                for each in tar
                if not each.isdir()
            }
        return result, files
