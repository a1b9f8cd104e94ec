"""The client and several coordinators: one is gone, hangs, is slow, has no leader, or is new."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.client._calls import routing
from cloudless.contexts import Context, Contexts
from cloudless.ctl.client import watch
from cloudless.ctl.client.client import Client
from cloudless.errors import DeadlineExceeded, PermissionDenied, Unauthenticated, Unavailable
from cloudless.identity.channel import CONSISTENCY_METADATA, STALE
from cloudless.testing.control import Control
from cloudless.testing.control.clock import FrozenClock
from cloudless.testing.control.proxy import FaultProxy
from cloudless.testing.ctl import Ctl
from cloudless.testing.waiting import until

REFUSING = "127.0.0.1:1"
ELSEWHERE = ("127.0.0.2:1", "127.0.0.3:1")
WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {containers: [{name: web, image: nginx}]}
"""


@pytest.fixture
def one(control: Control) -> FaultProxy:
    control.start()
    return control.proxy


@pytest.fixture
def two(control: Control) -> FaultProxy:
    """To a client, a second address with the same state is a second coordinator."""
    return control.add_proxy("two")


@pytest.fixture
def replica(control: Control) -> str:
    control.add_node("n1")
    control.apply(WEB)
    return "web-00000"


def advertise(control: Control, *addresses: str) -> None:
    async def change() -> None:
        directory = control.first.coordinator.directory
        directory.listening(api=addresses, enroll=directory.own_enroll, member=directory.own_member)

    control.run(change())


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
        clock=options.pop("clock", SystemClock()),
        timeout_ms=timeout_ms,
        open_channel=lambda address: grpc.insecure_channel(address, options=[("grpc.use_local_subchannel_pool", 1)]),
        new_request_id=lambda: f"id-{next(ids)}",
        **options,
    )
    clients.append(client)
    return client


def no_pause(seconds: float) -> None:
    pytest.fail(f"the client paused for {seconds} s")


@pytest.fixture
def waits(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The limit of each wait for a response, after which the client also asks the next coordinator."""
    limits: list[float] = []
    wait_s = routing.Round.wait_s

    def recorded(round: routing.Round, left_ms: int) -> float:
        limits.append(wait_s(round, left_ms))
        return limits[-1]

    monkeypatch.setattr(routing.Round, "wait_s", recorded)
    return limits


@pytest.fixture
def slow_hedging(monkeypatch: pytest.MonkeyPatch):
    """Makes the hedging delay longer than a call's timeout, so that a call that waits for it fails."""

    def slow_down():
        monkeypatch.setattr("cloudless.client._calls.routing.HEDGE_MS", 3_600_000)

    return slow_down


def nodes(client: Client):
    return client.call("Node", "ListNodes", control_pb2.ListNodesRequest())


def create(client: Client):
    return client.call("Token", "CreateToken", control_pb2.CreateTokenRequest(), write=True)


def called(proxy: FaultProxy, method: str) -> list[dict]:
    return [metadata for name, _, metadata in proxy.calls if name == method]


def request_ids(proxy: FaultProxy) -> list[str]:
    return [metadata["cloudless-request-id"] for metadata in called(proxy, "CreateToken")]


def test_stopped_coordinator_adds_no_delay(one: FaultProxy, clients: list[Client], slow_hedging) -> None:
    slow_hedging()
    client = make(clients, REFUSING, one.address, sleep=no_pause)
    for _ in range(21):
        nodes(client)
    assert len(called(one, "ListNodes")) == 21


@pytest.mark.parametrize("write", [False, True])
def test_hanging_coordinator_delays_only_the_first_call(
    one: FaultProxy, hanging: str, clients: list[Client], write: bool, slow_hedging, waits: list[float]
) -> None:
    client = make(clients, hanging, one.address, sleep=no_pause)
    ask = (lambda: create(client)) if write else (lambda: nodes(client))
    ask()
    assert (len(waits), waits[0]) == (2, 1.0)
    slow_hedging()
    for _ in range(10):
        ask()
    assert len(waits) == 2 + 10


def test_hedged_write_skips_a_slow_coordinator_and_is_applied_once(
    control: Control, one: FaultProxy, two: FaultProxy, clients: list[Client], waits: list[float]
) -> None:
    client = make(clients, one.address, two.address)
    stalled = one.stall("CreateToken")
    create(client)
    assert (len(waits), waits[0]) == (2, 1.0)
    assert request_ids(two) == ["id-0"]
    stalled.set()
    create(client)  # sent to the coordinator that answered
    assert request_ids(two) == ["id-0", "id-1"]
    assert len(control.tokens) == 2


def test_write_fails_over_with_the_same_request_id(
    one: FaultProxy, two: FaultProxy, clients: list[Client], slow_hedging
) -> None:
    slow_hedging()
    client = make(clients, one.address, two.address, sleep=no_pause)
    one.lose_answer("CreateToken")
    create(client)
    assert request_ids(one) == request_ids(two) == ["id-0"]


def test_a_write_waits_for_a_leader_without_long_pauses(
    one: FaultProxy, two: FaultProxy, clients: list[Client]
) -> None:
    clock, pauses = FrozenClock(), []

    def pause(seconds: float) -> None:
        pauses.append(seconds)
        clock.passed_ms += round(seconds * 1000)

    client = make(clients, one.address, two.address, clock=clock, sleep=pause)
    for proxy in (one, two):
        proxy.fail("CreateToken", Unavailable("nobody leads", reason="NoLeader"), times=5)
    create(client)
    assert pauses == [0.1, 0.2, 0.2, 0.2, 0.2]
    assert set(request_ids(one) + request_ids(two)) == {"id-0"}


def test_read_waits_briefly_for_a_leader(one: FaultProxy, clients: list[Client]) -> None:
    client = make(clients, one.address)
    one.fail("ListNodes", Unavailable("nobody leads", reason="NoLeader"), times=3)
    nodes(client)
    assert len(called(one, "ListNodes")) == 4


def test_rejection_from_any_coordinator_is_final(one: FaultProxy, two: FaultProxy, clients: list[Client]) -> None:
    client = make(clients, one.address, two.address)
    one.fail("ListNodes", PermissionDenied("no", reason="RoleRequired"))
    with pytest.raises(PermissionDenied):
        nodes(client)
    assert called(two, "ListNodes") == []


def test_deadline_applies_when_no_coordinator_responds(hanging: str, clients: list[Client], waits: list[float]) -> None:
    client = make(clients, hanging, hanging.replace("127.0.0.1", "localhost"), timeout_ms=1_600, sleep=no_pause)
    with pytest.raises(DeadlineExceeded):
        create(client)
    assert waits[0] <= 1.0
    assert all(limit <= 0.601 for limit in waits[1:]), "the second coordinator gets only the rest of the time"


def test_coordinator_error_is_preferred_to_a_connection_error(one: FaultProxy, clients: list[Client]) -> None:
    client = make(clients, one.address, REFUSING, timeout_ms=1_500)
    one.fail("ListNodes", Unavailable("too few of us", reason="NoLeader", remedy="--stale"), times=100)
    with pytest.raises(Unavailable) as caught:
        client.call("Node", "ListNodes", control_pb2.ListNodesRequest())
    assert (caught.value.reason, caught.value.remedy) == ("NoLeader", "--stale")


def test_stale_read_sends_its_consistency(one: FaultProxy, clients: list[Client]) -> None:
    nodes(make(clients, one.address, consistency=STALE))
    nodes(make(clients, one.address))
    first, second = called(one, "ListNodes")
    assert first[CONSISTENCY_METADATA] == STALE
    assert CONSISTENCY_METADATA not in second


def test_watch_starts_and_resumes_on_another_coordinator(
    control: Control, one: FaultProxy, two: FaultProxy, hanging: str, clients: list[Client]
) -> None:
    client = make(clients, hanging, one.address, two.address)
    control.add_node("n1")
    pauses: list[float] = []

    def request(revision: int):
        return control_pb2.WatchNodesRequest(from_revision=revision)

    messages = watch.follow(client, rpc.WatchNodes, request, sleep=pauses.append)
    assert next(messages).node.node.id == "n1"
    assert next(messages).synced
    control.call("Node", "UpdateNode", id="n1", cordoned=True)
    last = next(messages)
    assert last.node.node.cordoned
    one.fail("WatchNodes", Unavailable("it stops", reason="ShuttingDown"))
    one.end_watches()
    control.add_node("n2")
    assert next(messages).node.node.id == "n2"
    assert sum(pauses) < 1
    messages.close()  # type: ignore[attr-defined]
    assert [request.from_revision for request in two.requests("WatchNodes")] == [last.revision]


def test_request_stream_goes_to_a_reachable_coordinator(
    replica: str, one: FaultProxy, hanging: str, clients: list[Client]
) -> None:
    client = make(clients, hanging, REFUSING, one.address)
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id=replica, command=["exit", "3"]))
    messages, _ = client.stream("Workload", "Exec", iter([start]))
    assert [message.exit_code for message in messages if message.HasField("exit_code")] == [3]


def test_exec_interrupted_before_any_output_may_still_run(
    replica: str, control: Control, one: FaultProxy, clients: list[Client]
) -> None:
    client = make(clients, one.address)

    async def silent(start: Any, received: AsyncIterator[Any]) -> AsyncIterator[Any]:
        yield await asyncio.Future()

    control.script.program = silent
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id=replica, command=["sleep", "1"]))
    messages, _ = client.stream("Workload", "Exec", iter([start]))
    until(lambda: control.script.executed)
    one.stop()
    with pytest.raises(Unavailable) as cut:
        list(messages)
    assert (cut.value.reason, "check before you start it again" in cut.value.remedy) == ("StreamBroken", True)


def test_exec_that_reached_no_coordinator_does_not_run(clients: list[Client]) -> None:
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id="r", command=["sleep", "1"]))
    messages, _ = make(clients, REFUSING).stream("Workload", "Exec", iter([start]))
    with pytest.raises(Unavailable) as refused:
        list(messages)
    assert refused.value.reason == "CoordinatorUnreachable"


def test_new_coordinators_are_learnt_and_used(
    control: Control, one: FaultProxy, two: FaultProxy, clients: list[Client]
) -> None:
    learnt: list[tuple[str, ...]] = []
    client = make(clients, one.address, on_learnt=learnt.append)
    advertise(control, two.address, one.address)
    nodes(client)
    assert learnt == [(one.address, two.address)]
    one.stop()
    nodes(client)
    assert len(called(two, "ListNodes")) == 1
    assert len(learnt) == 1


def test_working_address_is_kept_despite_advertised_ones(
    control: Control, one: FaultProxy, clients: list[Client]
) -> None:
    learnt: list[tuple[str, ...]] = []
    client = make(clients, one.address, on_learnt=learnt.append)
    advertise(control, ELSEWHERE[0])
    nodes(client)
    assert learnt == []
    advertise(control, *ELSEWHERE)
    nodes(client)
    assert learnt == [(one.address, *ELSEWHERE)]


def test_forwarded_port_addresses_are_kept(
    control: Control, one: FaultProxy, two: FaultProxy, clients: list[Client]
) -> None:
    learnt: list[tuple[str, ...]] = []
    client = make(clients, one.address, two.address, on_learnt=learnt.append)
    advertise(control, *ELSEWHERE)
    nodes(client)
    assert learnt == [(one.address, two.address, *ELSEWHERE)]
    one.stop()
    nodes(client)
    assert len(called(two, "ListNodes")) == 1


def test_client_at_fixed_addresses_learns_no_others(control: Control, one: FaultProxy, clients: list[Client]) -> None:
    client = make(clients, one.address)
    advertise(control, one.address, ELSEWHERE[0])
    nodes(client)
    assert client.addresses == (one.address,)


def test_learnt_addresses_are_saved_in_the_contexts_file(
    control: Control, one: FaultProxy, two: FaultProxy, tmp_path: Path
) -> None:
    ctl = Ctl(control, tmp_path)
    before = contexts.load(ctl.config).get()
    advertise(control, one.address, two.address)
    assert ctl("get", "nodes").code == 0
    after = contexts.load(ctl.config).get()
    assert after.coordinators == (*before.coordinators, two.address)
    assert after.certificate == before.certificate
    ctl.config.parent.chmod(0o500)
    try:
        advertise(control, one.address)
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


def test_exec_warns_that_the_program_may_still_run_after_a_coordinator_fails(
    control: Control, replica: str, clients: list[Client]
) -> None:
    async def program(start: Any, received: AsyncIterator[Any]) -> AsyncIterator[Any]:
        yield session_pb2.ChannelRequest(ready={})
        await asyncio.Future()

    control.script.program = program
    client = make(clients, control.address, REFUSING)
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id=replica, command=["sleep"]))
    messages, _ = client.stream("Workload", "Exec", iter([start]))
    assert next(messages).started
    control.proxy.stop()
    with pytest.raises(Unavailable) as caught:
        next(messages)
    assert caught.value.reason == "StreamBroken"
    assert "may still be running" in caught.value.remedy


def test_exec_names_the_node_if_its_channel_broke(control: Control, replica: str, clients: list[Client]) -> None:
    async def program(start: Any, received: AsyncIterator[Any]) -> AsyncIterator[Any]:
        yield session_pb2.ChannelRequest(ready={})
        raise Unavailable("the channel to node n1 broke", reason="ChannelBroken")

    control.script.program = program
    start = control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id=replica, command=["sleep"]))
    messages, _ = make(clients, control.address).stream("Workload", "Exec", iter([start]))
    with pytest.raises(Unavailable, match="the channel to node n1 broke") as caught:
        list(messages)
    assert caught.value.reason == "StreamBroken"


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


def test_call_fails_over_from_a_stopping_coordinator(clients, one: FaultProxy) -> None:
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
