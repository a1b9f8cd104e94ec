"""Items that use too much, and their output while they run: a warm replica's feeder with the real shell loop."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import types
from unittest.mock import Mock

import pytest

from cloudless.agent.core.pressure import Limits, Reading, Resource, Volume
from cloudless.agent.runtime import batch_shell
from cloudless.agent.runtime_api import StepDirectory
from cloudless.agent.steps.batches import output
from cloudless.agent.steps.batches.feeders import Feeders
from cloudless.agent.steps.batches.transfers import Sharing
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import artifact_pb2
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.api.v1.session_pb2 import ItemOutputOpen
from cloudless.batch.core.artifacts import Packer
from cloudless.batch.core.facts import FOR_ALL, TREE, Facts, Layout
from cloudless.core.model import Assignment, ReplicaStatus
from cloudless.core.spec import BatchCommand, BatchWorker, Container, EnvVar, ResourceAmounts, WorkloadSpec
from cloudless.observe.replica_text import ReplicaMask
from cloudless.testing.waiting import eventually
from cloudless.testing.warm_node import loop_without_tmp

MIB = 2**20
PASSWORD = "plum-orchard-17"
CONTAINER = Container("main", process=("sh",), env=(EnvVar("DB_PASSWORD", PASSWORD),))
EMPTY_PROJECT = Facts(listings={TREE: {}}, layout=Layout("/")).encode()
WAIT = 'until [ -e "$CLOUDLESS_BATCH/../go" ]; do sleep 0.05; done'


class Node:
    """Its disk has 20 MiB and a threshold of 4 MiB. `others_bytes` of it are not the batch's. Items are scripts."""

    def __init__(self, path):
        self.path, self.queue, self.results, self.unfit, self.evictions = path, [], {}, "", []
        self.others_bytes, self.memory_bytes, self._texts = 0, 1000 * MIB, []
        self.cached_bytes = 0
        batch_shell.make_pipes(path)
        environment = {"PATH": "/usr/bin:/bin", batch_shell.DIRECTORY_VARIABLE: str(path)}
        self.shell = subprocess.Popen(loop_without_tmp(), env=environment, start_new_session=True)

    def offer(self, *scripts):
        for script in scripts:
            self._texts.append(script)
            (file := self.path.parent / f"{len(self._texts)}.sh").write_text(script)
            item = pb.ItemId(run=1, token=len(self._texts), attempt=1)
            self.queue.append(pb.BatchItem(id=item, item_json=json.dumps({"v": f"../../{file.name}"}), group="run-a"))

    def go(self):
        (self.path.parent / "go").touch()

    async def result(self, token):
        await eventually(lambda: token in self.results)
        return self.results[token]

    def read(self):
        used = subprocess.run(["du", "-sk", self.path], capture_output=True, check=False).stdout.split()[0]
        free_bytes = 20 * MIB - self.others_bytes - self.cached_bytes - 1024 * int(used)
        return Reading(self.memory_bytes, 1000 * MIB, volumes=(Volume("/data", free_bytes, 20 * MIB),))

    def limits(self):
        return Limits(disk_bytes=4 * MIB)

    def trim(self):
        freed, self.cached_bytes = self.cached_bytes, 0
        return int(freed > 0)

    async def call(self, service, method, request):
        if service == "Artifact":
            return artifact_pb2.UseReplicaArtifactResponse(data=EMPTY_PROJECT)
        was_fit = not self.unfit
        await asyncio.sleep(0.01 if request.wait_ms else 0)
        self.results |= {each.id.token: each for each in request.results}
        self.unfit = request.unfit if request.renew else self.unfit
        # As at a coordinator, a poll that was already waiting gets nothing once the replica has reported a shortage.
        limit = 0 if was_fit and self.unfit else request.limit
        items, self.queue = self.queue[:limit], self.queue[limit:]
        return pb.ExchangeItemsResponse(items=items)

    @contextlib.asynccontextmanager
    async def agent(self, **fields):
        async def step_directory(_):
            return StepDirectory(self.path, str(self.path))

        async def processes(_):
            return [self.shell.pid]

        feeders = Feeders(
            types.SimpleNamespace(step_directory=step_directory, processes=processes),
            call=self.call,
            lent=ResourceAmounts,
            is_active=lambda _: True,
            on_done=lambda _: None,
            read_object=Mock(),
            gauges=self,
            evict=lambda _, cause: self.evictions.append(cause),
            sharing=Sharing("n", Mock(trim=self.trim), list, bool),
        )
        (packer := Packer(FOR_ALL + "a")).add(EMPTY_PROJECT)
        each = BatchCommand(("sh", "{}"), files=str(packer.end_content()), slots=2, **fields)
        self.assignment = Assignment("r", spec=WorkloadSpec(containers=(CONTAINER,), batch=BatchWorker(each=each)))
        task = asyncio.create_task(feeders.feed(self.assignment, ReplicaStatus(runtime="process")))
        try:
            yield feeders
        finally:
            await cancel_all([task])


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.agent.steps.batches.item_watch.TICK_S", 0.05)
    (tmp_path / "replica").mkdir()
    made = Node(tmp_path / "replica")
    yield made
    os.killpg(made.shell.pid, signal.SIGKILL)
    made.shell.wait()


def write(path, mib):
    return f"sleep 0.02; head -c {mib * MIB} /dev/urandom >{path}"


async def test_an_item_over_its_scratch_space_fails_and_links_and_holes_do_not_count(node, tmp_path):
    (tmp_path / "model").write_bytes(os.urandom(3 * MIB))
    free = f"ln -s {tmp_path} soft; truncate -s 9M holes; touch {tmp_path}/made"
    node.offer(
        f"{free}; {WAIT}; rm soft holes",
        f"until [ -e {tmp_path}/made ]; do sleep 0.05; done; mkdir d; {write('d/big', 3)}; sleep 60",
    )
    async with node.agent(scratch_bytes=2 * MIB):
        failed = await node.result(2)
        node.go()
        assert (await node.result(1)).outcome == pb.ITEM_OUTCOME_SUCCEEDED
    assert (failed.outcome, failed.code) == (pb.ITEM_OUTCOME_FAILED, "ScratchExceeded")
    assert "its scratch space is 2Mi; raise --scratch" in failed.message


@pytest.mark.parametrize("place", ["big", '"$CLOUDLESS_BATCH/big"'], ids=["own", "shared-tmp"])
async def test_the_item_that_fills_the_disk_fails_and_the_one_beside_it_goes_on(node, place):
    node.offer(f"{write('small', 1)}; {WAIT}", f"{write(place, 15)}; sleep 60")
    async with node.agent():
        failed = await node.result(2)
        node.go()
        assert (await node.result(1)).outcome == pb.ITEM_OUTCOME_SUCCEEDED
        if place == "big":
            node.offer(":")
            assert (await node.result(3)).outcome == pb.ITEM_OUTCOME_SUCCEEDED
        else:
            await eventually(lambda: node.evictions)
    assert (failed.outcome, failed.code) == (pb.ITEM_OUTCOME_FAILED, "ScratchExceeded")
    assert len(node.evictions) == (place != "big")


async def test_a_disk_that_the_cache_fills_gets_its_space_back_and_takes_items(node):
    node.cached_bytes = 16 * MIB
    node.offer(":")
    async with node.agent():
        assert (await node.result(1)).outcome == pb.ITEM_OUTCOME_SUCCEEDED
    assert (node.cached_bytes, node.unfit) == (0, "")


async def test_a_disk_that_something_else_fills_fails_no_item_and_the_node_takes_none_until_it_has_space(node):
    node.offer(f"{write('small', 1)}; touch {node.path.parent}/started; {WAIT}")
    async with node.agent() as feeders:
        await eventually((node.path.parent / "started").exists)
        node.others_bytes = 16 * MIB
        await eventually(lambda: node.unfit)
        assert node.unfit.startswith("its disk has less than 6Mi free")
        await feeders.evicting("r", Resource.DISK)
        node.offer(":")
        node.go()
        assert (await node.result(1)).outcome == pb.ITEM_OUTCOME_SUCCEEDED
        assert node.queue
        node.others_bytes = 0
        await node.result(2)
    assert (node.unfit, node.evictions) == ("", [])


@pytest.mark.parametrize(("lost_mib", "outcome"), [(60, pb.ITEM_OUTCOME_FAILED), (900, pb.ITEM_OUTCOME_SUCCEEDED)])
async def test_an_eviction_for_memory_fails_only_the_item_that_has_caused_it(node, tmp_path, lost_mib, outcome):
    node.offer(WAIT, f"held=$(head -c {40 * MIB} /dev/zero | tr '\\0' x); touch {tmp_path}/full; {WAIT}")
    async with node.agent() as feeders:
        await eventually((tmp_path / "full").exists)
        await feeders.evicting("r", Resource.DISK)  # a reading with both items, as after a tick
        node.memory_bytes -= lost_mib * MIB
        await feeders.evicting("r", Resource.MEMORY)
        if outcome == pb.ITEM_OUTCOME_FAILED:
            assert (await node.result(2)).code == "OutOfMemory"
        node.go()
        assert [(await node.result(token)).outcome for token in (1, 2)] == [pb.ITEM_OUTCOME_SUCCEEDED, outcome]


async def test_the_output_is_followed_to_its_end_with_a_secret_masked_that_was_written_in_halves(node):
    node.offer(f"echo early; printf {PASSWORD[:7]} >&2; {WAIT}; echo {PASSWORD[7:]} >&2; printf last")
    async with node.agent() as feeders:
        await eventually(lambda: [each for each in node.path.glob("i*/stderr") if each.stat().st_size])
        seen = []
        async for data in feeders.output(node.assignment, ItemOutputOpen(run=1, token=1, follow=True)):
            seen += data.splitlines()
            node.go()
    assert sorted(seen) == [b"[redacted]", b"early", b"last"]


@pytest.mark.parametrize(
    ("text", "tail_lines", "shown"),
    [
        ("a\nb\nc\n", 2, "b\nc\n"),
        ("x" * (2**17 - 5) + PASSWORD + "\n", 0, "x" * (2**17 - 5) + "[redacted]\n"),
    ],
    ids=["tail", "long-line"],
)
async def test_the_output_so_far_is_read_without_following_a_link(tmp_path, text, tail_lines, shown):
    (tmp_path / "i").mkdir()
    (tmp_path / "i/stdout").write_text(text)
    (tmp_path / "private").write_text("of the node\n")
    (tmp_path / "i/stderr").symlink_to(tmp_path / "private")
    mask = ReplicaMask.of_spec("r", WorkloadSpec(containers=(CONTAINER,)))
    chunks = output.chunks(tmp_path, "i", mask, tail_lines=tail_lines, goes_on=lambda: False)
    assert b"".join([data async for data in chunks]).decode() == shown
