"""The bytes that `map` moves, as its client and the nodes count them."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
import re
import signal
import subprocess
import urllib.request
from collections import Counter
from pathlib import Path
from unittest.mock import Mock

import psutil
import pytest

from cloudless.api import rpc
from cloudless.batch.remote import Remote
from cloudless.client import AsyncClient, Client, MapOptions
from cloudless.ctl.terminal import signals
from cloudless.errors import FailedPrecondition
from cloudless.testing.package_files import wheel
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

MB = 10**6
SERVER = ("-l", "node=server")


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / ".state"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ".cache"))


def inputs(count, size):
    Path("in").mkdir()
    for number in range(count):
        Path("in", str(number)).write_bytes(os.urandom(size))


def fetched(pool):
    """Returns the bytes that the node `server` has got, by their source."""
    (target,) = (each["targets"][0] for each in pool.fabric.scrape_targets() if each["labels"]["instance"] == "server")
    with urllib.request.urlopen(f"http://{target}/metrics", timeout=30) as response:
        found = re.findall(r'cloudless_batch_fetched_bytes_total{source="(\w+)"} (\S+)', response.read().decode())
    return Counter({source: int(float(value)) for source, value in found})


def listening(pool):
    """Returns the ports that the node `server` has open on all addresses."""
    sockets = psutil.Process(pool.fabric.pid("agent-server")).net_connections("tcp")
    return {each.laddr.port for each in sockets if each.status == "LISTEN" and each.laddr.ip in ("::", "0.0.0.0")}


def moved(pool, *arguments, **options):
    out, said = pool.map("-o", "json", *arguments, **options)
    return json.loads(out)["bytes"], said


def are_copies(count):
    return all(Path(f"out/in/{at}/copy").read_bytes() == Path(f"in/{at}").read_bytes() for at in range(count))


def test_an_edit_of_the_script_moves_neither_model_nor_inputs_and_resolves_nothing(pool):
    inputs(3, MB)
    Path("model.bin").write_bytes(model := os.urandom(90 * MB))
    Path("requirements.txt").write_text("tool\n")
    pip = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(wheel(Path(".wheels"), "tool").parent.absolute())}
    script = "import hashlib, tool\nprint(hashlib.sha256(open('model.bin', 'rb').read()).hexdigest(), %r)\n"
    command = ("in/*", *SERVER, "--results", "out", "--overwrite", "--", "python", "work.py")
    Path("work.py").write_text(script % "first")
    first, said = moved(pool, *command, env=pip)
    assert (93 * MB <= sum(first.values()) < 94 * MB, "installing" in said) == (True, True)
    Path("work.py").write_text(script % "second")
    before, (second, said) = fetched(pool), moved(pool, *command, env=pip)
    assert (sum(second.values()) < MB / 10, "installing" in said) == (True, False)
    assert (fetched(pool) - before).keys() == {"cache"}
    assert Path("out/in/2/stdout").read_text() == f"{hashlib.sha256(model).hexdigest()} second\n"


def test_another_namespace_gets_nothing_from_the_cache(pool):
    inputs(1, MB)
    pool.map("in/0", *SERVER, "--", "wc", "-c")
    before = fetched(pool)
    pool.map("-n", "stranger", "in/0", *SERVER, "--", "wc", "-c")
    assert fetched(pool) - before == {"client": MB}


@pytest.mark.parametrize("node", ["server", "laptop", "phone"])
def test_inputs_and_results_pass_no_coordinator_and_move_once(pool, node):
    inputs(10, 3 * MB)
    counts, _ = moved(pool, "in/*", "-l", f"node={node}", "--results", "out", "--", "cp {} copy")
    assert counts["sentDirectly"] == 30 * MB
    assert 30 * MB < counts["receivedDirectly"] < 31 * MB
    assert counts["sentRelayed"] + counts["receivedRelayed"] < MB / 10
    assert are_copies(10)
    assert sorted(os.listdir("out/.cloudless-map")) == ["journal"]


def test_without_a_direct_way_a_model_passes_the_coordinators_once_and_not_after_an_edit(pool):
    inputs(6, 2 * MB)
    Path("model.bin").write_bytes(os.urandom(20 * MB))
    command = ("in/*", "--no-direct", *SERVER, "--results", "out", "--overwrite", "--")
    first, _ = moved(pool, *command, "cp {} copy; wc -c <model.bin")
    assert (first["sentDirectly"], first["receivedDirectly"], are_copies(6)) == (0, 0, True)
    assert 32 * MB <= first["sentRelayed"] < 35 * MB
    assert moved(pool, *command, "wc -c model.bin {}")[0]["sentRelayed"] < MB / 10


def test_a_node_gets_a_model_from_another_that_has_it(pool):
    Path("model.bin").write_bytes(os.urandom(20 * MB))
    script = "wc -c <model.bin; [ {} = a ] || [ $CLOUDLESS_NODE = server ] || sleep 600"
    command = ("-l", "pair=yes", "--no-direct", "-j", "1", "--results", "out", "--", script, ":::", "a", "b", "c")
    pool.fabric.ctl("label", "node", "laptop", "pair=yes")
    until(lambda: not pool.fabric.get("replicas"), timeout_s=120)
    before, ports = fetched(pool), listening(pool)
    with pool.start(*command) as client:
        try:
            until(lambda: list(Path("out").glob("*/stdout")), timeout_s=120)
            pool.fabric.ctl("label", "node", "server", "pair=yes")
            assert client.wait(timeout=120) == 0
        finally:
            client.kill()
            for node in ("laptop", "server"):
                pool.fabric.ctl("label", "node", node, "pair-")
    assert fetched(pool) - before == {"node": 20 * MB}
    until(lambda: listening(pool) == ports, timeout_s=120)


def test_ctrl_c_hands_the_inputs_over_and_after_a_kill_the_same_command_finishes(pool):
    inputs(24, MB)
    command = ("in/*", *SERVER, "-j", "1", "--at-most-once", "--results", "out", "--", "sleep 0.3; cp {} copy")

    def interrupt(how):
        """The coordinator does not answer for a while, which stands for large inputs or a slow link."""
        done, coordinator = len(list(Path("out").glob("in/*"))) + 2, psutil.Process(pool.fabric.pid("coordinator"))
        with pool.start(*command) as client:
            until(lambda: len(list(Path("out").glob("in/*"))) >= done, timeout_s=120)
            coordinator.suspend()
            try:
                client.send_signal(how)
                with contextlib.suppress(subprocess.TimeoutExpired):
                    client.wait(2 * signals.GRACE_S)
            finally:
                coordinator.resume()
            return client.stderr.read(), client.wait()

    interrupt(signal.SIGKILL)
    said, status = interrupt(signal.SIGTERM)
    assert ("goes on only as far as nodes have its files" in said, status) == (True, 143)
    said, status = interrupt(signal.SIGINT)
    assert ("goes on in the fabric" in said, status) == (True, 130)
    until(lambda: {each["phase"] for each in pool.fabric.get("runs")} == {"Succeeded"}, timeout_s=120)
    assert moved(pool, *command)[0]["sentDirectly"] == 0
    assert are_copies(24)
    assert pool.fabric.get("workflows") == []


def test_ctrl_c_hands_the_inputs_over_while_a_repeat_collects_earlier_results(pool):
    inputs(6, MB)
    options = MapOptions(node_selector={"node": "server"}, jobs=1, at_most_once=True)

    def run(on_result):
        with Client.from_context(config_file=pool.fabric.context_file) as client:
            files = sorted(Path("in").iterdir())
            return client.map(files, ["sleep 0.5; wc -c <{}"], options=options, on_result=on_result)

    # Without a results directory, the second call begins with the result that ended the first.
    for ending in (SystemExit, KeyboardInterrupt):
        with pytest.raises(ending):
            run(Mock(side_effect=ending))
    until(lambda: {each["phase"] for each in pool.fabric.get("runs")} != {"Running"}, timeout_s=120)
    summary = run(Mock())
    assert (summary.succeeded, summary.traffic.sent_directly) == (6, 0)


def test_a_batch_is_deleted_although_its_run_ends_later_than_its_last_item(pool, monkeypatch):
    call, late_reads = Remote.call, iter(range(4))

    def lagging(remote, method, request):
        response = call(remote, method, request)
        if (
            method is rpc.ListWorkflowRunHistory
            and response.phase == "Succeeded"
            and next(late_reads, None) is not None
        ):
            response.phase = "Running"
        return response

    monkeypatch.setattr(Remote, "call", lagging)
    with Client.from_context(config_file=pool.fabric.context_file) as client:
        assert client.map(["a"], ["echo"], results=Path("out")).succeeded == 1
    assert pool.fabric.get("workflows") == pool.fabric.get("runs") == []


def test_a_background_job_of_a_script_ignores_ctrl_c(pool):
    inputs(4, MB)
    command = ("in/*", *SERVER, "-j", "1", "--results", "out", "--", "sleep 0.5; cp {} copy")
    # A shell without job control starts its background jobs so.
    with pool.start(*command, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_IGN)) as client:
        until(lambda: list(Path("out").glob("in/*")), timeout_s=120)
        client.send_signal(signal.SIGINT)
        assert client.wait(timeout=120) == 0, client.stderr.read()
    assert are_copies(4)


def test_a_cancelled_call_says_that_its_batch_lacks_files(pool, caplog):
    inputs(4, MB)
    options = MapOptions(node_selector={"node": "server"}, jobs=1)

    async def run(*, cancels):
        async with AsyncClient.from_context(config_file=pool.fabric.context_file) as client:
            loop, task = asyncio.get_running_loop(), asyncio.current_task()
            return await client.map(
                sorted(Path("in").iterdir()),
                ["sleep 0.5; cp {} copy"],
                results=Path("out"),
                options=options,
                on_result=lambda _: cancels and loop.call_soon_threadsafe(task.cancel),
            )

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(run(cancels=True))
    assert "goes on only as far as nodes have its files" in caplog.text
    assert not asyncio.run(run(cancels=False)).failed
    assert are_copies(4)


def test_an_input_that_changes_before_a_node_has_it_fails_alone(pool):
    inputs(2, MB)
    command = ("in/*", "-l", "late=yes", "--results", "out", "--", "cp {} copy")
    with pool.start(*command) as client:
        try:
            until(lambda: pool.fabric.get("runs"), timeout_s=120)
            Path("in/1").write_bytes(os.urandom(MB))
            pool.fabric.ctl("label", "node", "server", "late=yes")
            said = client.communicate(timeout=120)[1]
        finally:
            client.kill()
            pool.fabric.ctl("label", "node", "server", "late-")
    assert "failed: in/1: in/1 changed before a node had it; repeat the command" in said
    assert are_copies(1)


def test_a_model_is_loaded_once_for_each_group_of_inputs(pool):
    Path("work.py").write_text("import sys\nprint('load', *sys.argv[1:], sep='\\n')\n")
    out, _ = pool.map(*SERVER, "-N", "50", "--", "python", "work.py", ":::", *map(str, range(200)))
    assert Counter(out.split()) == Counter(["load"] * 4 + list(map(str, range(200))))


def test_keep_skips_no_records_of_a_block_that_has_grown(pool):
    command = ("n", *SERVER, "--pipe", "-N", "2", "-k", "--results", "out")
    Path("n").write_text("1\n2\n3\n")
    pool.map(*command, "--", "paste -sd,")
    assert pool.map(*command, "--keep", "--", "paste -sd+")[0] == "1,2\n3\n"
    Path("n").write_text("1\n2\n3\n4\n5\n")
    said = pool.map(*command, "--keep", "--", "paste -sd,", status=FailedPrecondition.exit_code)[1]
    assert "block 2 has other records" in said
    Path("n").write_text("1\n2\n")
    said = pool.map(*command, "--", "paste -sd,", status=FailedPrecondition.exit_code)[1]
    assert "block-0000002 and later results are old" in said
    assert pool.map(*command, "--overwrite", "--", "paste -sd,")[0] == "1,2\n"
    assert not Path("out/block-0000002").exists()


def test_results_are_outdated_when_an_included_list_changes(pool):
    pip = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(wheel(Path(".wheels"), "tool").parent.absolute())}
    Path("requirements.txt").write_text("-r base.txt\n")
    Path("base.txt").write_text("tool==1\n")
    command = (*SERVER, "-r", "requirements.txt", "--results", "out", "--", "tool", ":::", "a")
    pool.map(*command, env=pip)
    Path("base.txt").write_text("tool==2\n")
    assert "--overwrite" in pool.map(*command, env=pip, status=FailedPrecondition.exit_code)[1]


def test_equal_commands_at_once_each_run_on_the_nodes_that_they_select(pool):
    command = ("--", "sleep 3; echo {} $CLOUDLESS_NODE", ":::", "a")
    with pool.start(*SERVER, *command) as one, pool.start("-l", "node=phone", *command) as other:
        assert [each.communicate(timeout=300)[0] for each in (one, other)] == ["a server\n", "a phone\n"]
    with pool.start("--at-most-once", *command) as one, pool.start("--at-most-once", *command) as other:
        assert sorted(each.wait(timeout=300) for each in (one, other)) == [0, 1]
    pool.map("--detach", *SERVER, *command)
    until(lambda: {each["phase"] for each in pool.fabric.get("runs")} == {"Succeeded"}, timeout_s=120)
    out, said = pool.map("-l", "node=phone", *command)
    assert (out, "1 item had finished under the earlier options" in said) == ("a server\n", True)
