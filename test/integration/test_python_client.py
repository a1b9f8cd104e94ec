"""`cloudless.client`, blocking and asyncio, against three coordinator processes and an agent."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import re
import socket
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from cloudless import contexts
from cloudless.api.v1 import auth_pb2, control_pb2, secret_pb2, types_pb2
from cloudless.client import AsyncClient, AsyncStream, Client
from cloudless.client._calls import resuming as _resuming
from cloudless.client._calls import retries as _retries
from cloudless.client._calls import routing as _routing
from cloudless.core.model import Workload
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import (
    CloudlessError,
    Conflict,
    DeadlineExceeded,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unauthenticated,
    Unavailable,
)
from cloudless.testing.fabric import running_fabric

pytestmark = [pytest.mark.xdist_group("python-client"), pytest.mark.timeout(300)]

MANUAL = Path(__file__).parents[2] / "docs" / "python-client.md"
PATIENCE_S = 60
AGENT = AgentPlan("n1", 1, runtimes=("process",))


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    with running_fabric(
        tmp_path_factory.mktemp("client"),
        tag="pyc",
        agents=[AGENT],
        with_containerd=False,
        coordinators=3,
        in_process_ctl=True,
    ) as running:
        running.refresh_context()
        yield running
        running.stop(f"agent-{AGENT.name}")
        running.purge_agent(AGENT)


@pytest.fixture(autouse=True)
def setting(fabric: LocalFabric, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith("CLOUDLESS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("CLOUDLESS_CONFIG", str(fabric.context_file))
    monkeypatch.setattr(_retries, "LEADERLESS_GRACE_MS", PATIENCE_S * 1000)  # elections are slow on a busy machine


@pytest.fixture
def admin() -> Iterator[Client]:
    with Client.from_context(timeout_s=PATIENCE_S) as client:
        yield client


class Blocking:
    """Calls an asyncio object on its event loop, so that one test serves both clients."""

    def __init__(self, target: Any, loop: asyncio.AbstractEventLoop) -> None:
        self._target, self._loop = target, loop

    def __getattr__(self, name: str) -> Any:
        return Blocking(getattr(self._target, name), self._loop)

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        result = self._target(*arguments, **options)
        if inspect.iscoroutine(result):
            return asyncio.run_coroutine_threadsafe(result, self._loop).result()
        return Blocking(result, self._loop) if isinstance(result, AsyncStream) else result

    def __iter__(self) -> Blocking:
        return self

    def __next__(self) -> Any:
        try:
            return self.__getattr__("__anext__")()
        except StopAsyncIteration:
            raise StopIteration from None


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request: pytest.FixtureRequest, fabric: LocalFabric, tmp_path: Path) -> Iterator[Callable[..., Any]]:
    """Makes clients with a token, in a namespace of the test's own."""
    context = contexts.load(fabric.context_file).get()
    (tmp_path / "ca.crt").write_text(context.bundle)
    namespace = f"{request.param}-{request.node.originalname.replace('_', '-')[5:35].strip('-')}"
    binding = types_pb2.RoleBinding(role=types_pb2.ROLE_OPERATOR, namespace=namespace)
    with Client(context, timeout_s=PATIENCE_S) as issuer:
        token = issuer.call(auth_pb2.CreateApiTokenRequest(bindings=[binding]), auth_pb2.CreateApiTokenResponse)
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    with contextlib.ExitStack() as stack:

        def make(*addresses: str, token: str | Path = token.bearer_token) -> Any:
            client = (Client if request.param == "blocking" else AsyncClient).from_token(
                addresses or context.coordinators,
                token,
                ca_file=tmp_path / "ca.crt",
                trust_domain=context.trust_domain,
                namespace=namespace,
                timeout_s=PATIENCE_S,
            )
            wrapped = client if request.param == "blocking" else Blocking(client, loop)
            stack.callback(wrapped.close)
            return wrapped

        make.namespace = namespace
        yield make
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


class Relay:
    """Forwards connections to a coordinator, and drops its responses once `muted` is set."""

    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._target = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = [self._listener]
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.muted = False
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        for each in self._sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                self._sockets.append(near := self._listener.accept()[0])
                self._sockets.append(far := socket.create_connection(self._target))
                threading.Thread(target=self._copy, args=(near, far, False), daemon=True).start()
                threading.Thread(target=self._copy, args=(far, near, True), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket, responses: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if not (responses and self.muted):
                    sink.sendall(data)


def workload(name: str, script: str = "true", *, replicas: int = 0, **spec: Any) -> dict[str, Any]:
    container = {"name": "main", "process": ["/bin/sh", "-c", script], "resources": {"requests": {"cpu": "10m"}}}
    counted = {} if spec.get("type") == "job" else {"replicas": replicas}
    return {
        "apiVersion": "cloudless.dev/v1",
        "kind": "Workload",
        "metadata": {"name": name, "labels": {"group": name.partition("-")[0]}},
        "spec": {"containers": [container], "termination": {"gracePeriod": "1s"}, **counted, **spec},
    }


def test_the_documented_examples_run(capsys: pytest.CaptureFixture[str]) -> None:
    examples = re.findall(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    assert len(examples) >= 7
    printed = []
    for example in examples:
        with ThreadPoolExecutor(1) as pool:  # asyncio.run would unset the main thread's event loop
            pool.submit(exec, compile(example, MANUAL.name, "exec"), {}).result()
        lines = capsys.readouterr().out.splitlines()
        promised = re.findall(r"print\(.*\)  # (.*)", example)
        assert [line for line in lines if line in promised] == promised, lines
        printed += lines
    assert "n1 Ready" in printed
    assert any(line.startswith("workload.") for line in printed), "an event"


def test_workloads_and_their_errors(connect: Callable[..., Any]) -> None:
    client = connect()
    assert [each.changed for each in client.apply(workload("a"), dry_run=True)] == ["created"]
    with pytest.raises(InvalidArgument, match=r"(?s)nothing was applied.*replicaz"):
        client.apply(workload("a"), workload("b", replicaz=1))
    assert client.workloads.list() == []

    stored = client.workloads.put(Workload(Metadata("a"), WorkloadSpec(containers=(Container("main", image="web:1"),))))
    labelled = replace(stored, metadata=replace(stored.metadata, labels={"tier": "db"}))
    assert client.workloads.put(labelled).metadata.labels == {"tier": "db"}
    with pytest.raises(Conflict):
        client.workloads.put(stored)
    assert [each.metadata.name for each in client.workloads.list(selector="tier=db")] == ["a"]
    assert client.workloads.list(selector="tier=web") == []
    with pytest.raises(PermissionDenied):
        client.workloads.list(namespace="default")
    with pytest.raises(PermissionDenied):
        client.apply(workload("a"), namespace="default")
    with pytest.raises(NotFound):
        client.workloads.wait("absent")
    with pytest.raises(DeadlineExceeded, match="not gone"):
        client.workloads.wait_deleted("a", timeout_s=0.1)
    request = control_pb2.WatchWorkloadsRequest(options=control_pb2.ListOptions(namespace=connect.namespace))
    assert next(client.stream(request, control_pb2.WatchWorkloadsResponse)).workload.metadata.name == "a"

    never = {"maxRetries": -1}
    client.apply(workload("good", "echo done", type="job"), workload("bad", "exit 3", type="job", restartPolicy=never))
    assert client.workloads.wait("good", "complete").metadata.name == "good"
    assert b"".join(client.replicas.logs(client.replicas.list(workload="good")[0].id)) == b"done\n"
    with pytest.raises(FailedPrecondition, match="workload/bad failed"):
        client.workloads.wait("bad", "complete")


def test_the_leader_is_killed(
    fabric: LocalFabric, admin: Client, connect: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It dies between two pages of a list, while it owes the response to a write and the messages of three streams."""
    monkeypatch.setattr(_routing, "HEDGE_MS", PATIENCE_S * 1000)  # so that the write waits for the leader
    leader = fabric.leader(timeout_s=PATIENCE_S)
    followers = [fabric.address(each) for each in fabric.coordinators() if each != leader]
    relay = Relay(fabric.address(leader))
    muted, pager = connect(relay.address, *followers), connect(fabric.address(leader), *followers)
    direct = connect(*followers)
    names = [f"w-{number}" for number in range(8)]
    counter = workload("counter", "i=0; while :; do echo $i; i=$((i+1)); sleep 0.1; done", replicas=1)
    direct.apply(*map(workload, names), counter)
    direct.workloads.wait("counter")
    replica = direct.replicas.list(workload="counter")[0].id
    ran = direct.replicas.exec(replica, ["/bin/sh", "-c", "wc -c; echo no >&2; exit 7"], stdin=bytes(300_000))
    assert (ran.exit_code, ran.stdout.strip(), ran.stderr) == (7, b"300000", b"no\n")

    changes = muted.workloads.watch(selector="group=w", timeout_s=2 * PATIENCE_S)
    seen = {each.object.metadata.name: each.object for each in (next(changes) for _ in names)}
    direct.workloads.restart("w-7")
    while next(changes).object.generation != 2:  # by now it has a revision to resume from
        pass
    events = muted.events.watch(type_prefix="workload.", timeout_s=2 * PATIENCE_S)
    heard = [next(events)]
    direct.apply(workload("other"))
    while not heard[-1].resource.endswith("/other"):  # by now it reads from its stream, not from its list
        heard.append(next(events))
    chunks = muted.replicas.logs(replica, follow=True)
    log = next(chunks)

    add = _resuming.Pages.add

    def add_and_kill(pages: _resuming.Pages, response: Any) -> None:
        add(pages, response)
        if fabric.alive(fabric.coordinator_process(leader)):
            assert not pages.complete
            assert not write.done()
            fabric.kill_coordinator(leader)
            relay.close()

    relay.muted = True
    with ThreadPoolExecutor(1) as pool, contextlib.closing(relay), monkeypatch.context() as patch:
        write = pool.submit(muted.workloads.restart, "w-1")
        fabric.wait_for(lambda: direct.workloads.get("w-1").generation == 2, what="the write", timeout_s=PATIENCE_S)
        direct.workloads.delete("w-0")
        direct.workloads.wait_deleted("w-0")
        direct.apply(workload("w-8"))
        patch.setattr(_resuming, "PAGE_SIZE", 3)
        patch.setattr(_resuming.Pages, "add", add_and_kill)
        assert [each.metadata.name for each in pager.workloads.list(selector="group=w")] == [*names[1:], "w-8"]
        assert not fabric.alive(fabric.coordinator_process(leader))
        assert write.result().generation == 2
    fabric.start_coordinator(leader, timeout_s=PATIENCE_S)
    assert direct.workloads.get("w-1").generation == 2

    direct.apply(workload("w-9"))
    membership = []
    while len(membership) < 3:
        change = next(changes)
        seen[change.object.metadata.name] = change.object
        if change.type != "modified":
            membership.append((change.type, change.object.metadata.name))
    assert membership == [("deleted", "w-0"), ("added", "w-8"), ("added", "w-9")]
    assert seen["w-1"].generation == 2

    recorded = admin.events.list(namespace=connect.namespace, type_prefix="workload.")
    assert [*heard, *(next(events) for _ in recorded[len(heard) :])] == recorded

    target = log.count(b"\n") + 20
    while log.count(b"\n") < target:
        log += next(chunks)
    assert log.split()[:target] == [b"%d" % number for number in range(target)]
    direct.workloads.delete("counter")
    direct.workloads.wait_deleted("counter")
    fabric.wait_coordinator(leader, timeout_s=PATIENCE_S)


def test_a_secret_is_read_once(fabric: LocalFabric, connect: Callable[..., Any], tmp_path: Path) -> None:
    client = connect()
    assert "hunter" not in repr(client.secrets.put("db", {"password": "hunter2"}, audiences=["billing"]))
    token = client.secrets.create_token("db", audience="billing", max_uses=1)
    assert client.secrets.read("db", token=token) == {"password": b"hunter2"}
    with pytest.raises((Unauthenticated, PermissionDenied)) as used_up:
        client.secrets.read("db", token=token)
    assert token not in f"{used_up.value} {used_up.value!r}"

    # A lost response must not spend a second use on another coordinator.
    first, *others = [fabric.address(each) for each in fabric.coordinators()]
    (tmp_path / "token").write_text(client.secrets.create_token("db", audience="billing", max_uses=3))
    with (
        contextlib.closing(Relay(first)) as relay,
        ThreadPoolExecutor(1) as pool,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(_routing, "HEDGE_MS", PATIENCE_S * 1000)
        reader = connect(relay.address, *others, token=tmp_path / "token")
        assert reader.secrets.read("db") == {"password": b"hunter2"}
        patch.setattr(_routing, "HEDGE_MS", 1)
        relay.muted = True
        lost = pool.submit(reader.secrets.read, "db")

        def uses() -> int:
            request = secret_pb2.ListAccessTokensRequest(namespace=connect.namespace, name="db")
            return max(each.uses for each in client.call(request, secret_pb2.ListAccessTokensResponse).tokens)

        fabric.wait_for(lambda: uses() >= 2, what="the second use", timeout_s=PATIENCE_S)
        relay.close()
        with pytest.raises(Unavailable) as raised:
            lost.result()
        assert (raised.value.reason, uses()) == ("OutcomeUnknown", 2)


def test_close_ends_pending_calls(connect: Callable[..., Any]) -> None:
    client = connect()
    with ThreadPoolExecutor(8) as pool, contextlib.closing(client):
        assert len(list(pool.map(lambda number: client.apply(workload(f"t-{number}")), range(8)))) == 8
        first, second = (client.workloads.watch(timeout_s=PATIENCE_S) for _ in range(2))
        for stream in (first, second):
            assert len({next(stream).object.metadata.name for _ in range(8)}) == 8
        closed, orphaned = pool.submit(list, first), pool.submit(list, second)
        client.workloads.list()
        first.close()
        assert all(change.type == "modified" for change in closed.result(PATIENCE_S))
        client.close()
        for attempt in (lambda: orphaned.result(PATIENCE_S), client.workloads.list):
            with pytest.raises(CloudlessError) as raised:
                attempt()
            assert raised.value.reason == "ClientClosed"


def test_a_cancelled_task_leaves_the_client_usable() -> None:
    async def scenario() -> None:
        async with AsyncClient.from_context(namespace="empty", timeout_s=PATIENCE_S) as client:
            changes = client.workloads.watch()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(changes), 0.2)
            assert [change async for change in changes] == []
            assert [node.id for node in await client.nodes.list()] == ["n1"]

    with ThreadPoolExecutor(1) as pool:
        pool.submit(asyncio.run, scenario()).result()


def test_a_replica_finds_its_service_account(admin: Client) -> None:
    """The program runs here with the replica's variables: a confined process may not read this installation."""
    account = {
        "apiVersion": "cloudless.dev/v1",
        "kind": "ServiceAccount",
        "metadata": {"name": "viewer"},
        "spec": {"role": "viewer"},
    }
    admin.apply(account, workload("inside", "exec sleep 600", replicas=1, serviceAccount="viewer"), namespace="shop")
    admin.workloads.wait("inside", namespace="shop")
    replica = admin.replicas.list(namespace="shop")[0].id

    def output(*command: str) -> str:
        return admin.replicas.exec(replica, command, namespace="shop").stdout.decode()

    variables = dict(line.split("=", 1) for line in output("env").splitlines() if line.startswith("CLOUDLESS_"))
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            if name.endswith("_FILE"):
                Path(directory, name).write_text(output("cat", value))
            patch.setenv(name, f"{directory}/{name}" if name.endswith("_FILE") else value)
        patch.setenv("CLOUDLESS_CONFIG", f"{directory}/absent")
        with Client.from_context(timeout_s=PATIENCE_S) as client:
            assert [each.metadata.name for each in client.workloads.list()] == ["inside"]
            who = client.call(control_pb2.WhoAmIRequest(), control_pb2.WhoAmIResponse)
            assert who.actor == "serviceaccount/shop/viewer"
            assert client._transport.addresses == (variables["CLOUDLESS_API"],), "it keeps using the agent's relay"
    admin.workloads.delete("inside", namespace="shop")
    admin.workloads.wait_deleted("inside", namespace="shop")
