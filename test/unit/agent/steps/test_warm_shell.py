"""The shell loop of a warm replica, with a feeder."""

from pathlib import Path

import psutil
import pytest

from cloudless.agent.steps import shared_files
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.core.replacing import replace
from cloudless.testing.waiting import eventually
from cloudless.testing.warm_node import Node

TWO_SLEEPERS = "sleep 60 | (sleep 61; :) # {}"


@pytest.fixture
def node(tmp_path, monkeypatch):
    for name in ("replica", "project"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "project")
    made = Node(tmp_path / "replica")
    made.start_shell()
    yield made
    made.kill_shell()


async def test_a_link_in_place_of_the_output_is_not_followed(node):
    node.offer("a")
    async with node.agent('cd "$TMPDIR/.."; rm stdout; ln -s /etc/passwd stdout # {}'):
        result, files = await node.result()
    assert (result.outcome, files) == (pb.ITEM_OUTCOME_SUCCEEDED, {})


async def test_a_failed_item_says_that_its_checkpoint_was_not_stored(node, monkeypatch):
    monkeypatch.setattr(shared_files, "RESULT_FILES_MAX", 0)
    node.offer("a")
    async with node.agent('echo {} >"$CLOUDLESS_CHECKPOINT/n"; exit 3'):
        result, _ = await node.result()
    assert result.message.startswith("it exited with status 3; its checkpoint was not stored: it wrote more than")


async def until_ended(processes):
    # A killed process exits only when it next gets the CPU. One that was missed would sleep for a minute.
    await eventually(
        lambda: not [each for each in processes if each.is_running() and each.status() != psutil.STATUS_ZOMBIE],
        timeout_s=20,
        retry=(psutil.NoSuchProcess,),
    )


async def test_a_timeout_ends_all_processes_of_an_item(node):
    node.offer("a")
    async with node.agent(TWO_SLEEPERS, timeout_ms=10**6) as feeder:
        started = await eventually(node.sleepers, lambda found: len(found) == 2)
        feeder.each = replace(feeder.each, timeout_ms=1)
        assert (await node.result())[0].code == "Timeout"
        await until_ended(started)


async def test_a_result_elsewhere_ends_all_processes_of_an_item(node):
    node.offer("a")
    async with node.agent(TWO_SLEEPERS) as feeder:
        started = await eventually(node.sleepers, lambda found: len(found) == 2)
        node.unwanted = True
        feeder.changed()
        await eventually(lambda: not list(node.path.glob("i*")))
        await until_ended(started)
    assert node.results == []


@pytest.mark.parametrize("start", ["(sleep 60 & echo $!)", "nohup sleep 60 >/dev/null 2>&1 & echo $!"])
async def test_what_an_item_leaves_running_ends_with_it(node, start):
    node.offer("a")
    async with node.agent(f"{start}; echo $TMPDIR >&2 # {{}}"):
        _, files = await node.result()
    assert files["stderr"] == f"{node.path}/i1-1-1/tmp\n"

    def has_ended():
        try:
            return psutil.Process(int(files["stdout"])).status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    await eventually(has_ended)


async def test_a_restarted_agent_takes_the_result_and_a_restarted_shell_reports_the_interruption(node, tmp_path):
    script = 'cd "$CLOUDLESS_BATCH/.."; echo {} >>starts; until [ -e {} ]; do sleep 0.05; done; echo done'
    node.offer("a")
    async with node.agent(script):
        await eventually(Path(tmp_path, "starts").exists)
    (tmp_path / "a").touch()
    await eventually(lambda: any(each.read_text() for each in node.path.glob("i*/status")))
    async with node.agent(script):
        assert (await node.result())[1] == {"stdout": "done\n"}
        node.offer("b")
        await eventually(lambda: "b" in (tmp_path / "starts").read_text())
        node.kill_shell()
        node.start_shell()
        assert (await node.result())[0].outcome == pb.ITEM_OUTCOME_INTERRUPTED
    assert (tmp_path / "starts").read_text() == "a\nb\n"
