"""A feeder with the real shell loop and directory, and a stand-in for the coordinators.

The project is the working directory, and the client's own code answers for it."""

from __future__ import annotations

import asyncio
import contextlib
import io
import itertools
import json
import os
import signal
import subprocess
import tarfile
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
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
from cloudless.agent.steps.batches.views.archived import source_for
from cloudless.agent.steps.batches.views.mounted import Container as Reach
from cloudless.api.v1 import artifact_pb2
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.core.artifacts import Packer, Span
from cloudless.batch.core.facts import FOR_ALL
from cloudless.batch.files import named, view
from cloudless.batch.files.answers import Answers
from cloudless.batch.files.contents import Catalogue, Content
from cloudless.core.spec import BatchCommand, Container
from cloudless.testing.waiting import eventually


class _Store(Artifacts):
    def __init__(self, node: Node) -> None:
        super().__init__("r", node.use)
        self._node = node

    async def ask(self, name: str, question: str) -> bytes | None:
        node = self._node
        if not question or node.is_client_away:
            return node.parts.get((name, 0))
        node.questions.append(json.loads(question))
        node.answers.access.ask_user(node.confirm)
        return node.answers.answer(question, is_own=node.is_own)


def loop_without_tmp() -> Sequence[str]:
    """As in a sandbox, the loop finds /tmp closed. It would take the files of other tests there for an item's."""
    shell, flag, loop, name = batch_shell.with_loop(Container("main", process=("sh",))).process
    return shell, flag, "mkdir() { false; }" + loop, name


class Node:
    """With `hidden`, the shell runs in a mount namespace in which that directory is empty, as in a container."""

    def __init__(self, path: Path, *, hidden: Path | None = None) -> None:
        self.path, self.unwanted, self._hidden = path, False, hidden
        self.parts: dict[tuple[str, int], bytes] = {}
        self.queue: list[pb.BatchItem] = []
        self.results: list[pb.ItemResult] = []
        self.questions: list[list[str]] = []
        self.is_own, self.is_client_away, self.platform = True, False, ""
        self.confirm: Callable[[str], bool | None] = lambda _: None
        self._tokens, self._read = itertools.count(1), 0
        self._environment = {"PATH": "/usr/bin:/bin", batch_shell.DIRECTORY_VARIABLE: str(path)}

    def start_shell(self) -> None:
        batch_shell.make_pipes(self.path)
        words = loop_without_tmp()
        if self._hidden is not None:
            words = ("unshare", "-m", "sh", "-ec", 'mount -t tmpfs none "$0"; exec "$@"', str(self._hidden), *words)
        self.shell = subprocess.Popen(words, env=self._environment, cwd="/", process_group=0)

    def _reach(self) -> Reach | None:
        async def first_process() -> int:
            return self.shell.pid

        async def run(command: Sequence[str], _: int | None) -> None:
            entering = ("nsenter", "-m", "-t", str(self.shell.pid), *command)
            await asyncio.to_thread(subprocess.run, entering, env=self._environment, process_group=self.shell.pid)

        return None if self._hidden is None else Reach(first_process, run, self.path, str(self.path))

    def start_client(self, *words: str, withheld: Sequence[str] = ()) -> str:
        """Returns the span of the facts for all items."""
        is_visible = view.Visibility(())
        sent = named.command_of(words or ["true"], (), (), is_visible).named
        self.answers = Answers(*view.opened([sent], is_visible, Catalogue()), self._supply, withheld)
        return self.store([self.answers.for_all(sent).encode()], FOR_ALL)

    def _supply(self, group: str, content: Content) -> Span:
        span = Span.supplied(group, content.size, content.digest)
        self.parts |= {(span.name, at): data for at, data in enumerate(content.parts())}
        return span

    def offer_file(self, name: str) -> None:
        self.answers.access.files.add(path := os.path.abspath(name))
        self.offer(name, t=self.store([self.answers.for_item([path], [path], "in", packed_bytes_max=0).encode()]))

    def kill_shell(self) -> None:
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()

    def close(self) -> None:
        self.kill_shell()
        (self.path.with_name("views") / "agent").unlink(missing_ok=True)  # which ends the server

    def sleepers(self) -> list[psutil.Process]:
        found = []
        for each in psutil.Process(self.shell.pid).children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):  # the loop starts short programs too
                if each.name() == "sleep":
                    found.append(each)
        return found

    def store(self, pieces: Iterable[bytes], prefix: str = "in/") -> str:
        packer = Packer(f"{prefix}{len(self.parts)}")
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
        files = fields.pop("files", None) or self.start_client()
        each = BatchCommand((script,), files=files, **{"directory": os.getcwd(), "home": str(Path.home()), **fields})
        store = _Store(self)
        runner = ShellRunner(
            Directory(self.path),
            each,
            source_for(each, store, self.path.with_name("views") / "store"),
            store=store,
            checkpoints=store,
            environment=Environment(each, platform=self.platform, own_python=True, seen_at=str(self.path)),
            read_object=AsyncMock(),
            container=self._reach(),
        )
        feeder = Feeder("r", each, runner, exchange=self.exchange, slots=lambda: slots, is_active=lambda: True)
        task = asyncio.create_task(feeder.run())
        try:
            yield feeder
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            await runner.close()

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
