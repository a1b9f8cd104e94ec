"""CA rotation on three coordinators and three agents, one of which is offline throughout, under continuous calls."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2
from cloudless.client._calls.transport import Transport
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.identity import credentials as stored
from cloudless.testing.fabric import running_fabric

pytestmark = pytest.mark.xdist_group("ca-rotation")

AGENTS = [AgentPlan(name, index, runtimes=("process",)) for index, name in enumerate(("one", "two", "away"), 1)]
WAIT_S = 120


@pytest.fixture(scope="module")
def fabric(tmp_path_factory) -> Iterator[LocalFabric]:
    with running_fabric(
        tmp_path_factory.mktemp("ca"),
        tag="clca",
        agents=AGENTS,
        with_containerd=False,
        coordinators=3,
        in_process_ctl=True,
    ) as running:
        running.refresh_context()
        yield running


def ca(fabric: LocalFabric, *arguments: str) -> dict:
    return json.loads(fabric.ctl("cluster", "ca", *arguments, "-o", "json").stdout)


def identity(fabric: LocalFabric, node: str) -> stored.Credentials:
    return stored.load(fabric.directory / "agents" / node / "identity")


@contextmanager
def calling(fabric: LocalFabric) -> Iterator[None]:
    """A client with a certificate and one with a token read and write until the block ends. No call may fail."""
    context = contexts.load(fabric.context_file).get()
    token = fabric.ctl("auth", "token", "create", "--role", "admin").stdout.strip()
    stop, failures, counts = threading.Event(), [], [0, 0]

    def run(index: int, used: contexts.Context) -> None:
        options = {"clock": SystemClock(), "timeout_ms": 60_000, "on_learnt": lambda addresses: None}
        client = Transport(used.coordinators, credentials=used.credentials(), **options)
        try:
            while not stop.wait(0.05):
                client.call("Node", "ListNodes", control_pb2.ListNodesRequest())
                client.call("Node", "UpdateNode", control_pb2.UpdateNodeRequest(id="one", cordoned=False), write=True)
                counts[index] += 1
        except Exception as error:
            failures.append(error)
        finally:
            client.close()

    threads = [threading.Thread(target=run, args=each) for each in enumerate((context, context.with_token(token)))]
    for thread in threads:
        thread.start()
    try:
        yield
        before = list(counts)
        fabric.wait_for(
            lambda: failures or all(now > then + 1 for now, then in zip(counts, before, strict=True)),
            what="calls after the last step",
            timeout_s=WAIT_S,
        )
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    assert not failures


def finish_when_ready(fabric: LocalFabric) -> dict:
    def unblocked() -> bool:
        status = ca(fabric, "status")
        return status["phase"] == "issuing" and not any(each.get("blocking") for each in status.get("dependents", ()))

    fabric.wait_for(unblocked, what="every online member to move", timeout_s=WAIT_S)
    return ca(fabric, "finish")


def wait_for_root(fabric: LocalFabric, nodes: list[str], *, replacing: bytes) -> None:
    def followed() -> bool:
        roots = {(fabric.coordinator_data(name) / "ca/root.pem").read_bytes() for name in fabric.coordinators()}
        roots |= {identity(fabric, node).bundle_pem for node in nodes}
        return len(roots) == 1 and replacing not in roots and set(nodes) <= set(fabric.ready_nodes())

    fabric.wait_for(followed, what="one new root everywhere", timeout_s=WAIT_S)


def test_no_call_fails_and_the_offline_agent_and_user_return(fabric):
    old = identity(fabric, "away")
    absent = contexts.load(fabric.context_file)
    fabric.stop("agent-away")
    (fabric.directory / "agents/away/join.token").unlink(missing_ok=True)
    with calling(fabric):
        ca(fabric, "rotate")
        status = finish_when_ready(fabric)
        assert [root["role"] for root in status["roots"]] == ["retired", "signing"]
        assert "node/away" in [each["member"] for each in status["dependents"]]
        wait_for_root(fabric, ["one", "two"], replacing=old.bundle_pem)

    fabric.start_agent(AGENTS[2])
    wait_for_root(fabric, ["one", "two", "away"], replacing=old.bundle_pem)
    assert identity(fabric, "away").key_pem == old.key_pem

    absent.save(fabric.context_file)
    fabric.ctl("get", "nodes")
    assert contexts.load(fabric.context_file).get().bundle.encode() == identity(fabric, "away").bundle_pem
    fabric.ctl("audit", "verify")


@pytest.mark.soak
def test_a_leader_kill_in_the_middle_loses_nothing(fabric):
    old = identity(fabric, "one")
    with calling(fabric):
        ca(fabric, "rotate")
        leader = fabric.leader(timeout_s=WAIT_S)
        fabric.kill_coordinator(leader)
        fabric.start_coordinator(leader, timeout_s=WAIT_S)
        finish_when_ready(fabric)
        wait_for_root(fabric, ["one", "two", "away"], replacing=old.bundle_pem)

    # The journal was written under the first root.
    fabric.stop("agent-one")
    fabric.start_agent(AGENTS[0])
    log = fabric.log_file("agent-one")
    fabric.wait_for(lambda: log.read_text().count("agent.started") == 2, what="the restart", timeout_s=WAIT_S)
    assert "journal." not in log.read_text()
