"""The client: idempotency keys, retries, deadlines, and resumed watches."""

from __future__ import annotations

import io
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cloudless.aio.clock import Clock, SystemClock
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.client._calls.retries import Attempts
from cloudless.coordinator.rpc.records import listing
from cloudless.ctl.client import watch
from cloudless.ctl.client.client import Client, deadline, gather
from cloudless.ctl.main import run
from cloudless.errors import (
    Compacted,
    DeadlineExceeded,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    ResourceExhausted,
    Unavailable,
    WatchLagged,
)
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl


@pytest.fixture
def client(control: Control) -> Iterator[Client]:
    made = make(control)
    yield made
    made.close()


def make(
    control: Control,
    *,
    timeout_ms: int = 5_000,
    addresses: tuple[str, ...] = (),
    sleep: Callable[[float], None] = lambda _: None,
    clock: Clock | None = None,
) -> Client:
    control.start()
    ids = iter(range(1000))
    return Client(
        addresses or (control.address,),
        credentials=None,
        clock=clock or SystemClock(),
        timeout_ms=timeout_ms,
        open_channel=control.open_channel,
        new_request_id=lambda: f"id-{next(ids)}",
        sleep=sleep,
    )


def ids(control: Control, method: str) -> list[str]:
    return [metadata.get("cloudless-request-id", "") for called, _, metadata in control.proxy.calls if called == method]


def create(client: Client):
    return client.call("Token", "CreateToken", control_pb2.CreateTokenRequest(), write=True)


def test_write_with_a_lost_response_is_retried_and_applied_once(control: Control, client: Client) -> None:
    control.proxy.lose_answer("CreateToken")
    answer = create(client)
    assert list(control.tokens) == [answer.token.id]
    assert ids(control, "CreateToken") == ["id-0", "id-0"]


class Sleeper:
    """A clock that advances by `ms` while the client pauses. Its monotonic time stops while the machine sleeps."""

    def __init__(self, ms: int, *, asleep: bool) -> None:
        self._ms, self._asleep = ms, asleep
        self._passed_ms = 0

    def sleep(self, _seconds: float) -> None:
        self._passed_ms += self._ms

    def now_ms(self) -> int:
        return 1_800_000_000_000 + self._passed_ms

    def monotonic_ms(self) -> int:
        return 0 if self._asleep else self._passed_ms


def ages(control: Control) -> list[int]:
    calls = [metadata for called, _, metadata in control.proxy.calls if called == "CreateToken"]
    return [int(metadata.get("cloudless-request-age", 0)) for metadata in calls]


@pytest.mark.parametrize("asleep", [False, True])
def test_retry_sends_the_request_age(control: Control, asleep: bool) -> None:
    clock = Sleeper(700, asleep=asleep)
    client = make(control, sleep=clock.sleep, clock=clock)
    control.proxy.lose_answer("CreateToken")
    control.proxy.fail("CreateToken", Unavailable("no leader"), times=2)
    create(client)
    create(client)
    assert ages(control) == [0, 700, 1400, 2100, 0]
    client.close()


def test_request_age_ignores_attempts_that_were_never_sent() -> None:
    clock = Sleeper(1000, asleep=False)
    never = Unavailable("failed to connect to all addresses")
    attempts = Attempts("id", clock)
    assert "cloudless-request-age" not in dict(attempts.metadata())
    clock.sleep(0)
    attempts.failed(never)
    assert "cloudless-request-age" not in dict(attempts.metadata())
    attempts.failed(Unavailable("Socket closed"))
    clock.sleep(0)
    attempts.failed(never)
    assert dict(attempts.metadata())["cloudless-request-age"] == "1000"


def test_each_write_has_a_unique_request_id(control: Control, client: Client) -> None:
    create(client)
    create(client)
    assert ids(control, "CreateToken") == ["id-0", "id-1"]


def test_write_is_retried_while_the_coordinator_is_unreachable(control: Control, client: Client) -> None:
    control.proxy.fail("CreateToken", Unavailable("no leader"), times=3)
    assert [create(client).token.id] == list(control.tokens)
    assert len(set(ids(control, "CreateToken"))) == 1


def test_write_is_not_retried_after_a_rejection(control: Control, client: Client) -> None:
    control.proxy.fail("CreateToken", PermissionDenied("no", reason="RoleRequired", remedy="ask"))
    with pytest.raises(PermissionDenied, match="no") as refused:
        create(client)
    assert (refused.value.reason, refused.value.remedy) == ("RoleRequired", "ask")
    assert len(ids(control, "CreateToken")) == 1


def test_a_write_gives_up_at_its_deadline(control: Control) -> None:
    client = make(control, timeout_ms=100)
    control.proxy.fail("CreateToken", Unavailable("no leader"), times=100_000)
    with pytest.raises((Unavailable, DeadlineExceeded)):
        create(client)
    assert control.tokens == {}
    client.close()


def test_write_with_an_unknown_outcome_is_not_reported_as_unsent(control: Control) -> None:
    """The coordinator exits after the write, and is down for longer than a client waits for a first connection."""
    clock = Sleeper(700, asleep=False)
    client = make(control, timeout_ms=20_000, sleep=clock.sleep, clock=clock)
    control.proxy.lose_answer("CreateToken")
    control.proxy.fail("CreateToken", Unavailable("failed to connect to all addresses"), times=12)
    assert [create(client).token.id] == list(control.tokens)
    control.proxy.lose_answer("CreateToken")
    control.proxy.fail("CreateToken", Unavailable("failed to connect to all addresses"), times=1000)
    with pytest.raises(DeadlineExceeded) as late:
        create(client)
    assert "it is not known whether the write was applied" in late.value.remedy
    assert len(control.tokens) == 2
    client.close()


def test_rejected_retry_leaves_the_first_attempt_unknown(control: Control, client: Client) -> None:
    control.proxy.lose_answer("CreateToken")
    control.proxy.fail("CreateToken", ResourceExhausted("too many calls at once", remedy="try again in a moment"))
    with pytest.raises(Unavailable, match="too many calls at once") as refused:
        create(client)
    assert "it is not known whether the write was applied" in refused.value.remedy
    assert len(control.tokens) == 1
    control.proxy.fail("CreateToken", ResourceExhausted("too many calls at once"))
    with pytest.raises(ResourceExhausted):
        create(client)


def test_read_fails_without_retrying(control: Control, client: Client) -> None:
    control.proxy.fail("ListNodes", Unavailable("no leader"))
    with pytest.raises(Unavailable):
        client.call("Node", "ListNodes", control_pb2.ListNodesRequest())
    assert len(ids(control, "ListNodes")) == 1


@pytest.mark.parametrize("write", [False, True])
def test_call_without_a_response_times_out(control: Control, write: bool) -> None:
    client = make(control, timeout_ms=150)
    stalled = control.proxy.stall("ListNodes")
    with pytest.raises(DeadlineExceeded, match="ListNodes was not answered within") as late:
        client.call("Node", "ListNodes", control_pb2.ListNodesRequest(), write=write)
    assert ("not known" in late.value.remedy) is write
    stalled.set()
    client.close()


def test_write_timeout_names_its_cause(control: Control) -> None:
    stalled: list[threading.Event] = []
    client = make(control, timeout_ms=300, sleep=lambda _: stalled.append(control.proxy.stall("CreateToken")))
    control.proxy.fail("CreateToken", Unavailable("no coordinator leads", reason="NoLeader"))
    with pytest.raises(DeadlineExceeded, match=r"not answered within .* s: no coordinator leads") as late:
        create(client)
    assert late.value.reason == "NoLeader"
    assert "not known" in late.value.remedy
    stalled[0].set()
    client.close()


def test_call_fails_over_to_the_next_coordinator(control: Control) -> None:
    client = make(control, addresses=("127.0.0.1:1", control.address))
    client.call("Node", "ListNodes", control_pb2.ListNodesRequest())
    assert len(ids(control, "ListNodes")) == 1
    client.close()


def test_call_fails_when_no_coordinator_responds(control: Control) -> None:
    client = make(control, addresses=("127.0.0.1:1",))
    with pytest.raises(Unavailable, match=r"no coordinator answers at 127\.0\.0\.1:1") as failed:
        client.call("Node", "ListNodes", control_pb2.ListNodesRequest())
    client.close()
    assert "cloudlessctl backup restore-fabric" in failed.value.remedy


def test_paginated_lists_are_gathered(control: Control, client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(5):
        control.add_node(f"n{number}")
    monkeypatch.setattr(listing, "PAGE_BYTES_MAX", 1)
    items, revision = client.pages("Node", "ListNodes", control_pb2.ListNodesRequest(), "nodes")
    assert [item.node.id for item in items] == ["n0", "n1", "n2", "n3", "n4"]
    assert revision == control.revision
    assert len(ids(control, "ListNodes")) == 5

    def missing() -> None:
        raise NotFound("gone")

    first, second = gather([missing, lambda: 2])
    assert isinstance(first, NotFound)
    assert second == 2


def follow_nodes(client: Client, **options):
    def request(revision: int):
        return control_pb2.WatchNodesRequest(from_revision=revision)

    return watch.follow(client, rpc.WatchNodes, request, sleep=lambda seconds: None, **options)


@pytest.mark.parametrize("error", [Unavailable("gone"), WatchLagged("slow"), Compacted("old")])
def test_watch_resumes_after_a_disconnect(control: Control, client: Client, error: Exception) -> None:
    start = control.revision
    control.add_node("n1")
    control.proxy.fail("WatchNodes", error)  # type: ignore[arg-type]
    messages = follow_nodes(client, from_revision=start)
    assert next(messages).node.node.id == "n1"
    control.add_node("n2")
    seen = next(message for message in messages if message.HasField("node"))
    assert seen.node.node.id in ("n1", "n2"), "a watch that restarts from the current state may repeat a node"
    messages.close()  # type: ignore[attr-defined]
    revisions = [request.from_revision for method, request, _ in control.proxy.calls if method == "WatchNodes"]
    assert revisions == ([start, start] if isinstance(error, Unavailable) else [start, 0])


def test_rejected_watch_is_not_retried(control: Control, client: Client) -> None:
    control.proxy.fail("WatchNodes", PermissionDenied("no"))
    with pytest.raises(PermissionDenied):
        next(follow_nodes(client))
    assert len(ids(control, "WatchNodes")) == 1


def test_watch_ends_at_its_deadline(control: Control, client: Client) -> None:
    with pytest.raises(DeadlineExceeded):
        list(follow_nodes(client, left_ms=deadline(SystemClock(), 200)))


def test_invalid_context_is_reported_before_any_call(control: Control, tmp_path: Path) -> None:
    ctl = Ctl(control, tmp_path)
    ctl.config.write_text("contexts: 5\n")
    outcome = ctl("get", "nodes")
    assert outcome.code == InvalidArgument.exit_code
    assert outcome.err.startswith("error: ")


def test_get_watch_shows_each_change(control: Control, tmp_path: Path) -> None:
    """`get -w` never ends by itself: here the coordinator ends the watch and then refuses another."""
    ctl = Ctl(control, tmp_path)
    control.add_node("n1")
    app = ctl.app()
    result: list[int] = []
    shown = {name: threading.Event() for name in ("n1", "n2", "n3")}

    class Recorder(io.StringIO):
        def write(self, text: str) -> int:
            for name, event in shown.items():
                if name in text:
                    event.set()
            return super().write(text)

    before, sys.stdout = sys.stdout, Recorder()
    try:
        thread = threading.Thread(target=lambda: result.append(run(["get", "nodes", "-w", "--no-headers"], app)))
        thread.start()
        assert shown["n1"].wait(60)
        control.add_node("n2")
        control.disconnect("n2")
        assert shown["n2"].wait(60)
        control.proxy.end_watches()
        control.add_node("n3")
        assert shown["n3"].wait(60), "the watch resumes where it ended"
        control.proxy.fail("WatchNodes", PermissionDenied("your role was taken away"))
        control.proxy.end_watches()
        thread.join(60)
    finally:
        sys.stdout = before
    assert result == [PermissionDenied.exit_code]


def test_exec_sends_stdin_and_its_end(control: Control, tmp_path: Path) -> None:
    """Runs as a separate process, because reading stdin must not prevent its exit."""
    ctl = Ctl(control, tmp_path)
    control.add_node("n1")
    manifest = (
        "apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {name: web}\n"
        "spec: {containers: [{name: web, image: nginx}]}\n"
    )
    assert ctl("apply", "-f", "-", stdin=manifest.encode()).code == 0
    program = (
        "import os, sys, grpc\n"
        "from cloudless.ctl.app import App\nfrom cloudless.ctl.main import run\n"
        "code = run(sys.argv[1:], App(open_channel=lambda address: grpc.insecure_channel(address)))\n"
        "sys.stdout.flush()\nos._exit(code)\n"
    )

    def process(*arguments: str, data: bytes | None) -> subprocess.CompletedProcess[bytes]:
        read, write = os.pipe()
        try:
            return subprocess.run(
                [sys.executable, "-c", program, *arguments],
                env={**os.environ, "CLOUDLESS_CONFIG": str(ctl.config)},
                capture_output=True,
                timeout=60,
                **({"input": data} if data is not None else {"stdin": read}),  # type: ignore[arg-type]
            )
        finally:
            os.close(read)
            os.close(write)

    data = bytes(range(256)) * 2000
    echoed = process("exec", "-i", "web-00000", "--", "cat", data=data)
    assert (echoed.returncode, echoed.stdout == data) == (0, True), echoed.stderr
    ended = process("exec", "-i", "web-00000", "--", "exit", "3", data=None)
    assert ended.returncode == 3, "an open stdin does not prevent the exit"


def test_a_short_command_imports_little() -> None:
    """Imports dominate a listing's latency, and these modules are slow to import."""
    code = (
        "import sys\nimport cloudless.ctl.commands.get\nprint(sorted(set(sys.argv[1].split(',')) & set(sys.modules)))"
    )
    heavy = "rich,cryptography,structlog,prometheus_client,opentelemetry,cloudless.core.model,cloudless.manifest"
    done = subprocess.run([sys.executable, "-c", code, heavy], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"
