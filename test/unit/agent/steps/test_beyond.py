"""What an item on a node without containers misses of the user's system and localhost."""

import json
import os
import socket
import uuid
from pathlib import Path
from unittest.mock import Mock

import pytest
import pytest_asyncio

from cloudless.agent.runtime import batch_shell, step_variables
from cloudless.agent.runtime.process import findings
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime_api import Sandbox
from cloudless.agent.steps.batches.views.base import CLOSED
from cloudless.agent.steps.batches.views.beyond import Beyond
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.batch.core.facts import FOR_ALL, Layout, hidden
from cloudless.batch.files import layout, named
from cloudless.core import spec as s
from cloudless.testing.missing import missing
from cloudless.testing.warm_node import Node

USERS_NAMES = {"/etc": ["passwd", "papers"], "/usr/share": ["doc"], "/usr/lib": ["plugins"], "/usr/bin": ["cat"]}


@pytest_asyncio.fixture
async def node(tmp_path, monkeypatch):
    """Its loop runs in the sandbox of processes, with the real broker."""
    if not findings.run()["broker"].available:
        missing("the kernel has no notifications of seccomp")
    (tmp_path / "home/project").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "home/project")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setattr("cloudless.agent.runtime.process.users.is_root", lambda: False)
    prefix = f"cloudless-test-{uuid.uuid4().hex[:8]}"
    runtime = ProcessRuntime(tmp_path / "state", clock=SystemClock(), cgroup_prefix=prefix)
    await runtime.start()
    container = batch_shell.with_loop(s.Container(name="main", process=("sh",)))
    sandbox = Sandbox("r1", "default", "map-1", 1, s.WorkloadSpec(containers=(container,), batch=s.BatchWorker()))
    await runtime.ensure_sandbox(sandbox)
    directory = await runtime.step_directory(sandbox)
    sandbox = await step_variables.prepared(sandbox, directory, step_variables.no_input)
    await runtime.start_container(sandbox, step_variables.with_source(sandbox, container, mounted=False), attempt=0)
    yield Node(directory.path)
    await runtime.purge()


async def results(node, monkeypatch, script, inputs, *, is_users_computer):
    """Returns each item's code and notes."""
    node.start_client()
    told = node.answers.project.layout
    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", lambda directory: USERS_NAMES.get(directory, []))
        told.watched = layout.watched_names(told, lambda _: True)
    if not is_users_computer:
        told.system_identity = told.network_identity = "another"
    found = []
    async with node.agent(script, files=node.store([node.answers.for_all(named.Named()).encode()], FOR_ALL)):
        for text in inputs:
            node.offer(text)
            result, files = await node.result()
            assert (result.outcome == pb.ITEM_OUTCOME_SUCCEEDED) == (not result.code)
            found.append((result.code, json.loads(files.get("notes", "{}"))))
    return found


@pytest.mark.parametrize("is_users_computer", [False, True])
async def test_an_item_is_not_done_without_a_file_of_the_users_system(node, monkeypatch, is_users_computer):
    missed = ["etc/papers", "usr/lib/plugins/a.so", "usr/share/doc"]  # the node's own may have other files
    others = ["etc/passwd", "usr/bin/cat", "usr/share/nobodys"]
    script = "test -e /{} || :"
    found = await results(node, monkeypatch, script, missed + others, is_users_computer=is_users_computer)
    assert [code for code, _ in found] == ["" if is_users_computer else "SystemFileMissing"] * 3 + [""] * 3


@pytest.mark.parametrize("is_users_computer", [False, True])
async def test_a_call_to_localhost_is_noted_unless_that_is_the_users(node, monkeypatch, is_users_computer):
    Path("call.py").write_text("import socket, sys; socket.socket().connect_ex(('127.0.0.1', int(sys.argv[1])))")
    with socket.create_server(("127.0.0.1", 0)) as nodes_own, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        ports = [str(each.getsockname()[1]) for each in (nodes_own, closed)]
        found = await results(node, monkeypatch, "python call.py {}", ports, is_users_computer=is_users_computer)
    assert [notes["closed_ports"] for _, notes in found] == [[] if is_users_computer else [p] for p in ports]
    assert all(notes["is_networked"] for _, notes in found)


def test_without_a_broker_the_text_of_a_script_tells(tmp_path):
    (script := tmp_path / "digest").write_text("curl localhost:8000 || cat /usr/share/doc/a /usr/lib/plugins/a.so")
    told = Layout(watched={top: list(map(hidden, names)) for top, names in USERS_NAMES.items()})
    beyond = Beyond(Mock(), told, step_variables.MOUNT_PATH)
    on_node = beyond.named_in({"/job.sh": script}).on_node
    assert [refusal.message for refusal in beyond.of_system(on_node)] == [
        "the command looks for /usr/share/doc, which your system has"
    ]
    assert ("8000", CLOSED) in beyond.connections(on_node)


async def test_a_compressed_result_with_the_path_of_the_copy_is_left_to_other_nodes(node, monkeypatch):
    script = "{} | gzip >out.gz"
    found = await results(node, monkeypatch, script, ["pwd", "true"], is_users_computer=True)
    assert [code for code, _ in found] == ["NoTrueView", ""]
