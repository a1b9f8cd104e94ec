"""The client and several coordinators: one is gone, hangs, is slow, has no leader, or is new."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2
from cloudless.contexts import Context, Contexts
from cloudless.ctl.client import watch
from cloudless.ctl.client.client import Client
from cloudless.errors import DeadlineExceeded, PermissionDenied, Unauthenticated, Unavailable
from cloudless.identity.channel import CONSISTENCY_METADATA, STALE
from cloudless.testing.ctl import Ctl
from cloudless.testing.fake_control import FakeControl

REFUSING = "127.0.0.1:1"
NO_WAIT_S = 9


@pytest.fixture
def one() -> Iterator[FakeControl]:
    with FakeControl() as started:
        yield started


@pytest.fixture
def two() -> Iterator[FakeControl]:
    with FakeControl() as started:
        yield started


@pytest.fixture
def hanging() -> Iterator[str]:
    """An address that accepts connections but never responds, like a stopped process."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield f"127.0.0.1:{listening.getsockname()[1]}"


@pytest.fixture
def clients() -> Iterator[list[Client]]:
    made: list[Client] = []
    yield made
    for client in made:
        client.close()


def make(clients: list[Client], *addresses: str, timeout_ms: int = 10_000, **options) -> Client:
    ids = iter(range(1000))
    client = Client(
        addresses,
        credentials=None,
        clock=SystemClock(),
        timeout_ms=timeout_ms,
        open_channel=lambda address: grpc.insecure_channel(address, options=[("grpc.use_local_subchannel_pool", 1)]),
        new_request_id=lambda: f"id-{next(ids)}",
        **options,
    )
    clients.append(client)
    return client


def took_s(function) -> float:
    began = time.monotonic()
    function()
    return time.monotonic() - began


@pytest.fixture
def slow_hedging(monkeypatch: pytest.MonkeyPatch):
    """Makes the hedging delay so long that it cannot be confused with a busy machine."""

    def slow_down():
        monkeypatch.setattr("cloudless.client._calls.routing.HEDGE_MS", 2 * NO_WAIT_S * 1000)

    return slow_down


def nodes(client: Client):
    return client.call("Node", "ListNodes", control_pb2.ListNodesRequest())


def create(client: Client):
    return client.call("Token", "CreateToken", control_pb2.CreateTokenRequest(), write=True)


def called(control: FakeControl, method: str) -> list[dict]:
    return [metadata for name, _, metadata in control.calls if name == method]


def request_ids(control: FakeControl) -> list[str]:
    return [metadata["cloudless-request-id"] for metadata in called(control, "CreateToken")]


def test_stopped_coordinator_adds_no_delay(one: FakeControl, clients: list[Client], slow_hedging) -> None:
    slow_hedging()
    client = make(clients, REFUSING, one.address)
    assert took_s(lambda: nodes(client)) < NO_WAIT_S
    assert took_s(lambda: [nodes(client) for _ in range(20)]) < NO_WAIT_S
    assert len(called(one, "ListNodes")) == 21


@pytest.mark.parametrize("write", [False, True])
def test_hanging_coordinator_delays_only_the_first_call(
    one: FakeControl, hanging: str, clients: list[Client], write: bool, slow_hedging
) -> None:
    client = make(clients, hanging, one.address)
    ask = (lambda: create(client)) if write else (lambda: nodes(client))
    assert 0.9 < took_s(ask) < 1 + NO_WAIT_S
    slow_hedging()
    assert took_s(lambda: [ask() for _ in range(10)]) < NO_WAIT_S


def test_hedged_write_skips_a_slow_coordinator_and_is_applied_once(
    one: FakeControl, two: FakeControl, clients: list[Client]
) -> None:
    client = make(clients, one.address, two.address)
    stalled = one.stall("CreateToken")
    assert 0.9 < took_s(lambda: create(client)) < 1 + NO_WAIT_S
    assert request_ids(two) == ["id-0"]
    stalled.set()
    create(client)  # sent to the coordinator that answered
    assert request_ids(two) == ["id-0", "id-1"]


def test_write_fails_over_with_the_same_request_id(
    one: FakeControl, two: FakeControl, clients: list[Client], slow_hedging
) -> None:
    slow_hedging()
    client = make(clients, one.address, two.address)
    one.lose_answer("CreateToken")
    assert took_s(lambda: create(client)) < NO_WAIT_S
    assert request_ids(one) == request_ids(two) == ["id-0"]


def test_a_write_waits_for_a_leader_without_long_pauses(
    one: FakeControl, two: FakeControl, clients: list[Client]
) -> None:
    client = make(clients, one.address, two.address)
    for control in (one, two):
        control.fail("CreateToken", Unavailable("nobody leads", reason="NoLeader"), times=5)
    assert took_s(lambda: create(client)) < 3  # 0.1 s + four times 0.2 s; doubling pauses would take 3.1 s
    assert set(request_ids(one) + request_ids(two)) == {"id-0"}


def test_read_waits_briefly_for_a_leader(one: FakeControl, clients: list[Client]) -> None:
    client = make(clients, one.address)
    one.fail("ListNodes", Unavailable("nobody leads", reason="NoLeader"), times=3)
    nodes(client)
    assert len(called(one, "ListNodes")) == 4


def test_rejection_from_any_coordinator_is_final(one: FakeControl, two: FakeControl, clients: list[Client]) -> None:
    client = make(clients, one.address, two.address)
    one.fail("ListNodes", PermissionDenied("no", reason="RoleRequired"))
    with pytest.raises(PermissionDenied):
        nodes(client)
    assert called(two, "ListNodes") == []


def test_deadline_applies_when_no_coordinator_responds(hanging: str, clients: list[Client]) -> None:
    client = make(clients, hanging, hanging.replace("127.0.0.1", "localhost"), timeout_ms=1_600)
    began = time.monotonic()
    with pytest.raises(DeadlineExceeded):
        create(client)
    assert time.monotonic() - began < 1.6 + NO_WAIT_S


def test_coordinator_error_is_preferred_to_a_connection_error(one: FakeControl, clients: list[Client]) -> None:
    client = make(clients, one.address, REFUSING, timeout_ms=1_500)
    one.fail("ListNodes", Unavailable("too few of us", reason="NoLeader", remedy="--stale"), times=100)
    with pytest.raises(Unavailable) as caught:
        client.call("Node", "ListNodes", control_pb2.ListNodesRequest())
    assert (caught.value.reason, caught.value.remedy) == ("NoLeader", "--stale")


def test_stale_read_sends_its_consistency(one: FakeControl, clients: list[Client]) -> None:
    nodes(make(clients, one.address, consistency=STALE))
    nodes(make(clients, one.address))
    first, second = called(one, "ListNodes")
    assert first[CONSISTENCY_METADATA] == STALE
    assert CONSISTENCY_METADATA not in second


def test_watch_starts_and_resumes_on_another_coordinator(
    one: FakeControl, two: FakeControl, hanging: str, clients: list[Client]
) -> None:
    client = make(clients, hanging, one.address, two.address)
    for control in (one, two):
        control.add_node("n1")

    def request(revision: int):
        return control_pb2.WatchNodesRequest(from_revision=revision)

    messages = watch.follow(client, "Node", "WatchNodes", request)
    assert next(messages).node.node.id == "n1"
    assert next(messages).synced
    for control in (one, two):
        control.add_node("n2")
    assert next(messages).node.node.id == "n2"
    one.fail("WatchNodes", Unavailable("it stops", reason="ShuttingDown"))
    one.end_watches()
    two.add_node("n3")
    began = time.monotonic()
    assert next(messages).node.node.id == "n3"
    assert time.monotonic() - began < NO_WAIT_S
    messages.close()  # type: ignore[attr-defined]
    assert [request.from_revision for name, request, _ in two.calls if name == "WatchNodes"] == [3]


def test_request_stream_goes_to_a_reachable_coordinator(one: FakeControl, hanging: str, clients: list[Client]) -> None:
    client = make(clients, hanging, REFUSING, one.address)
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id="r", command=["exit", "3"]))
    messages, _ = client.stream("Workload", "Exec", iter([start]))
    assert [message.exit_code for message in messages if message.HasField("exit_code")] == [3]


def test_exec_interrupted_before_any_output_may_still_run(one: FakeControl, clients: list[Client]) -> None:
    client = make(clients, one.address)
    started, over = threading.Event(), threading.Event()

    def silent(start: Any, requests: Iterator[Any]) -> Iterator[Any]:
        started.set()
        over.wait(10)
        yield from ()

    one.program = silent
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id="r", command=["sleep", "1"]))
    messages, _ = client.stream("Workload", "Exec", iter([start]))
    assert started.wait(60)
    one.__exit__()
    with pytest.raises(Unavailable) as cut:
        list(messages)
    over.set()
    assert (cut.value.reason, "check before you start it again" in cut.value.remedy) == ("StreamBroken", True)


def test_exec_that_reached_no_coordinator_does_not_run(clients: list[Client]) -> None:
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id="r", command=["sleep", "1"]))
    messages, _ = make(clients, REFUSING).stream("Workload", "Exec", iter([start]))
    with pytest.raises(Unavailable) as refused:
        list(messages)
    assert refused.value.reason == "CoordinatorUnreachable"


def test_new_coordinators_are_learnt_and_used(one: FakeControl, two: FakeControl, clients: list[Client]) -> None:
    learnt: list[tuple[str, ...]] = []
    client = make(clients, one.address, on_learnt=learnt.append)
    one.coordinators = (two.address, one.address)
    nodes(client)
    assert learnt == [(one.address, two.address)]
    one.__exit__()
    nodes(client)
    assert len(called(two, "ListNodes")) == 1
    assert len(learnt) == 1


def test_working_address_is_kept_despite_advertised_ones(one: FakeControl, clients: list[Client]) -> None:
    learnt: list[tuple[str, ...]] = []
    client = make(clients, one.address, on_learnt=learnt.append)
    one.coordinators = ("192.0.2.1:8443",)
    nodes(client)
    assert learnt == []
    one.coordinators = ("192.0.2.1:8443", "192.0.2.2:8443")
    nodes(client)
    assert learnt == [(one.address, "192.0.2.1:8443", "192.0.2.2:8443")]


def test_forwarded_port_addresses_are_kept(one: FakeControl, two: FakeControl, clients: list[Client]) -> None:
    learnt: list[tuple[str, ...]] = []
    client = make(clients, one.address, two.address, on_learnt=learnt.append)
    one.coordinators = ("192.0.2.1:8443", "192.0.2.2:8443")
    nodes(client)
    assert learnt == [(one.address, two.address, "192.0.2.1:8443", "192.0.2.2:8443")]
    one.__exit__()
    nodes(client)
    assert len(called(two, "ListNodes")) == 1


def test_client_at_fixed_addresses_learns_no_others(one: FakeControl, clients: list[Client]) -> None:
    client = make(clients, one.address)
    one.coordinators = (one.address, "192.0.2.1:8443")
    nodes(client)
    assert client.addresses == (one.address,)


def test_learnt_addresses_are_saved_in_the_contexts_file(one: FakeControl, two: FakeControl, tmp_path: Path) -> None:
    ctl = Ctl(one, tmp_path)
    before = contexts.load(ctl.config).get()
    one.coordinators = (one.address, two.address)
    assert ctl("get", "nodes").code == 0
    after = contexts.load(ctl.config).get()
    assert after.coordinators == (*before.coordinators, two.address)
    assert after.certificate == before.certificate
    ctl.config.parent.chmod(0o500)
    try:
        one.coordinators = (one.address,)
        assert ctl("get", "nodes").code == 0  # an unwritable directory does not fail the command
    finally:
        ctl.config.parent.chmod(0o700)


def test_updates_of_the_contexts_file_do_not_overwrite_each_other(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    Contexts().merge(Context("home")).save(path)

    def add(number: int) -> None:
        contexts.update(path, lambda latest: latest.merge(Context(f"c{number}")))

    threads = [threading.Thread(target=add, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert {context.name for context in contexts.load(path).contexts} == {"home", *(f"c{n}" for n in range(8))}
    contexts.update(path, lambda latest: None)
    with pytest.raises(FileNotFoundError):
        contexts.update(tmp_path / "nowhere" / "config.yaml", lambda latest: latest)


def test_exec_warns_that_the_program_may_still_run_after_a_coordinator_fails(clients: list[Client]) -> None:
    forever = threading.Event()

    def program(start, requests):
        yield control_pb2.ExecResponse(started=True)
        forever.wait(20)

    with FakeControl() as falling:
        falling.program = program
        client = make(clients, falling.address, REFUSING)
        start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id="r", command=["sleep"]))
        messages, _ = client.stream("Workload", "Exec", iter([start]))
        assert next(messages).started
        threading.Timer(0.1, falling.__exit__).start()
        with pytest.raises(Unavailable) as caught:
            next(messages)
        forever.set()
    assert caught.value.reason == "StreamBroken"
    assert "may still be running" in caught.value.remedy


class PeerDisconnected(grpc.RpcError):
    """gRPC's error for an interrupted handshake."""

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        return "failed to connect to all addresses; last error: Socket closed"

    def trailing_metadata(self) -> tuple[()]:
        return ()


class Ours:
    spiffe_id, trust_domain = "spiffe://test/user/admin", "test"
    not_before_ms, expires_at_ms = 1, 2**53
    key_pem = b"key"


def test_shutdown_during_a_handshake_is_not_a_certificate_rejection(clients) -> None:
    client = make(clients, REFUSING)
    client._credentials = Ours
    assert isinstance(client._failed(REFUSING, PeerDisconnected()), Unauthenticated)
    client._succeeded("another:1", ())
    for address in ("another:1", REFUSING):  # including the address that last succeeded
        assert isinstance(client._failed(address, PeerDisconnected()), Unavailable)


@pytest.mark.parametrize(("lasts", "works"), [(3, True), (1000, False)])
def test_only_repeated_hang_ups_count_as_a_rejection(clients, lasts: int, works: bool) -> None:
    client = make(clients, REFUSING)
    asked: list[int] = []

    def ask(*_: object) -> str:
        asked.append(1)
        if len(asked) <= lasts:
            raise Unauthenticated("hung up", reason="CertificateRefused")
        return "answer"

    client._ask = ask
    if works:
        assert client.call("Node", "GetNode", control_pb2.GetNodeRequest()) == "answer"
    else:
        with pytest.raises(Unauthenticated):
            client.call("Node", "GetNode", control_pb2.GetNodeRequest())
    assert len(asked) > 1


def test_call_fails_over_from_a_stopping_coordinator(clients, one: FakeControl) -> None:
    class Ended(PeerDisconnected):
        def code(self) -> grpc.StatusCode:
            return grpc.StatusCode.CANCELLED

    client = make(clients, one.address)
    raised = client._failed(one.address, Ended())
    assert isinstance(raised, Unavailable)
    asked: list[int] = []
    whole = client._ask

    def ask(*arguments: object) -> object:
        asked.append(1)
        if len(asked) == 1:
            raise raised
        return whole(*arguments)

    client._ask = ask
    client.call("Cluster", "GetStatus", control_pb2.GetStatusRequest(), write=True)
    assert len(asked) == 2
