"""A feeder with the real shell loop and directory, and a stand-in for the coordinators."""

import asyncio
import contextlib
import io
import json
import os
import signal
import subprocess
import tarfile
from pathlib import Path

import psutil
import pytest

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps import shared_files
from cloudless.agent.steps.artifacts import Artifacts
from cloudless.agent.steps.batches.directory import Directory
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Feeder
from cloudless.agent.steps.batches.runner import ShellRunner
from cloudless.api.v1 import artifact_pb2
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch import payload
from cloudless.core.spec import BatchCommand, Container
from cloudless.testing.waiting import eventually
from cloudless.workflow.artifacts import Packer, Span


class Node:
    def __init__(self, path):
        self.path, self.parts, self.queue, self.results, self.unwanted = path, {}, [], [], False
        self.shell = None

    def start_shell(self):
        batch_shell.make_pipes(self.path)
        words = batch_shell.with_loop(Container("main", process=("sh",))).process
        environment = {"PATH": "/usr/bin:/bin", batch_shell.DIRECTORY_VARIABLE: str(self.path)}
        self.shell = subprocess.Popen(words, env=environment, start_new_session=True)

    def kill_shell(self):
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()

    def sleepers(self):
        return [each for each in psutil.Process(self.shell.pid).children(recursive=True) if each.name() == "sleep"]

    def store(self, pieces):
        packer = Packer(f"in/{len(self.parts)}")
        self.parts |= {(packer.name, at): data for at, data in [*packer.add(b"".join(pieces)), *packer.rest()]}
        return str(packer.end_content())

    def offer(self, text, **fields):
        item = pb.ItemId(run=1, token=len(self.results) + 1, attempt=1)
        self.queue.append(pb.BatchItem(id=item, item_json=json.dumps({"v": text, **fields}), group="run-a"))

    async def use(self, request):
        if request.HasField("put"):
            self.parts[request.put.name, request.put.part] = request.put.data
            return artifact_pb2.UseReplicaArtifactResponse()
        data = self.parts[request.get.name, request.get.part][request.get.offset :][: request.get.length]
        return artifact_pb2.UseReplicaArtifactResponse(data=data)

    async def exchange(self, request):
        await asyncio.sleep(0.01 if request.wait_ms else 0)
        self.results += request.results
        items, self.queue = self.queue[: request.limit], self.queue[request.limit :]
        return pb.ExchangeItemsResponse(items=items, unwanted=[each.id for each in request.held if self.unwanted])

    @contextlib.asynccontextmanager
    async def agent(self, script, **fields):
        each = BatchCommand((script,), **fields)
        environment = Environment(each, platform="", own_python=True, seen_at=str(self.path))
        directory = Directory(self.path, each, environment)
        runner = ShellRunner(directory, each, Artifacts("r", self.use), environment=environment, read_object=None)
        feeder = Feeder("r", each, runner, exchange=self.exchange, slots=lambda: 1, is_active=lambda: True)
        task = asyncio.create_task(feeder.run())
        try:
            yield feeder
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            runner.close()

    async def result(self):
        """The next one, with the files in its archive."""
        count = len(self.results)
        await eventually(lambda: len(self.results) > count)
        if not (result := self.results[count]).artifact:
            return result, {}
        span = Span.parse(result.artifact)
        data = b"".join(self.parts[span.name, part][at : at + length] for part, at, length in span.ranges())
        with tarfile.open(fileobj=io.BytesIO(data)) as tar:
            files = {
                each.name: each.linkname or tar.extractfile(each).read().decode() for each in tar if not each.isdir()
            }
        return result, files


@pytest.fixture
def node(tmp_path):
    (tmp_path / "replica").mkdir()
    made = Node(tmp_path / "replica")
    made.start_shell()
    yield made
    made.kill_shell()


@pytest.mark.parametrize(
    ("script", "written"),
    [
        ("cat d/tool {}; echo {%} >&2", {"stdout": "toolinput", "stderr": "1\n"}),
        ("cp {} {.}.copy; : >empty", {"files/d/a.copy": "input", "files/empty": ""}),
        ("echo edited >{}", {"files/d/a.txt": "edited\n"}),
        ("ln -s /etc/passwd link; rm ../stdout; ln -s /etc/passwd ../stdout # {}", {"files/link": "/etc/passwd"}),
    ],
)
async def test_the_result_has_only_what_the_item_wrote(node, tmp_path, script, written):
    (tmp_path / "tool").write_text("tool")
    node.offer("d/a.txt", f=node.store([b"input"]))
    async with node.agent(script, files=node.store(payload.archive({"d/tool": tmp_path / "tool"}))):
        result, files = await node.result()
        await eventually(lambda: not list(node.path.glob("i*")))
    assert (result.outcome, files) == (pb.ITEM_OUTCOME_SUCCEEDED, written)


async def test_a_write_to_a_shared_file_fails_the_item_instead_of_vanishing(node, tmp_path):
    (tmp_path / "old").write_text("old")
    node.offer("a")
    async with node.agent("echo {} >out.txt", files=node.store(payload.archive({"out.txt": tmp_path / "old"}))):
        result, _ = await node.result()
    assert result.outcome == pb.ITEM_OUTCOME_FAILED
    assert "wrote to out.txt" in result.message


async def test_a_failed_item_says_that_its_checkpoint_was_not_stored(node, monkeypatch):
    monkeypatch.setattr(shared_files, "RESULT_FILES_MAX", 0)
    node.offer("a")
    async with node.agent('echo {} >"$CLOUDLESS_CHECKPOINT/n"; exit 3'):
        result, _ = await node.result()
    assert result.message.startswith("it exited with status 3; its checkpoint was not stored: it wrote more than")


async def test_a_timeout_and_a_result_elsewhere_end_all_processes_of_an_item(node):
    node.offer("a")
    async with node.agent("sleep 60 | (sleep 61; :) # {}", timeout_ms=1000) as feeder:
        await eventually(lambda: len(node.sleepers()) == 2)
        started = node.sleepers()
        assert (await node.result())[0].code == "Timeout"
        node.offer("b")
        await eventually(lambda: len(node.sleepers()) == 2)
        started, node.unwanted = started + node.sleepers(), True
        feeder.changed()
        await eventually(lambda: not list(node.path.glob("i*")))
        # A killed process exits only when it next gets the CPU. One that was missed would sleep for a minute.
        await eventually(
            lambda: not [each for each in started if each.is_running() and each.status() != psutil.STATUS_ZOMBIE],
            timeout_s=20,
            retry=(psutil.NoSuchProcess,),
        )
    assert len(node.results) == 1


@pytest.mark.parametrize("start", ["(sleep 60 & echo $!)", "nohup sleep 60 >/dev/null 2>&1 & echo $!"])
async def test_what_an_item_leaves_running_ends_with_it(node, start):
    node.offer("a")
    async with node.agent(f"{start}; echo $TMPDIR >&2 # {{}}"):
        _, files = await node.result()
    assert files["stderr"] == "/tmp\n"

    def has_ended():
        try:
            return psutil.Process(int(files["stdout"])).status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    await eventually(has_ended)


async def test_a_restarted_agent_takes_the_result_and_a_restarted_shell_reports_the_interruption(node, tmp_path):
    script = f"echo {{}} >>{tmp_path}/starts; until [ -e {tmp_path}/{{}} ]; do sleep 0.05; done; echo done"
    node.offer("a")
    async with node.agent(script):
        await eventually(Path(tmp_path, "starts").exists)
    (tmp_path / "a").touch()
    await eventually(lambda: list(node.path.glob("i*/status")))
    async with node.agent(script):
        assert (await node.result())[1] == {"stdout": "done\n"}
        node.offer("b")
        await eventually(lambda: "b" in (tmp_path / "starts").read_text())
        node.kill_shell()
        node.start_shell()
        assert (await node.result())[0].outcome == pb.ITEM_OUTCOME_INTERRUPTED
    assert (tmp_path / "starts").read_text() == "a\nb\n"
