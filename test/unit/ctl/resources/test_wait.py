"""Waiting for replicas to be gone, over watches that break: `node drain --wait`, `delete --wait`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.ctl.resources.node import wait
from cloudless.ctl.resources.workload import wait as workload_wait
from cloudless.errors import CloudlessError, Compacted, DeadlineExceeded, Unavailable

Message = control_pb2.WatchReplicasResponse
FELL = Unavailable("the coordinator fell")
Script = Callable[[int, int], list[Any]]  # (from revision, number of the stream) -> messages, an error at the end


def there(number: int, revision: int = 0) -> Message:
    replica = types_pb2.Replica(id=f"web-{number}", node_id="n1", namespace="default", workload="web")
    return Message(replica=replica, revision=revision)


def gone(number: int, revision: int) -> Message:
    return Message(deleted_id=f"web-{number}", revision=revision)


def synced(revision: int) -> Message:
    return Message(synced=True, revision=revision)


class Watched:
    """A client whose watches return the scripted messages, and then stay silent until the deadline."""

    addresses = ("c1", "c2")

    def __init__(self, script: Script) -> None:
        self.script = script
        self.asked: list[int] = []
        self.now_ms = 0

    def monotonic_ms(self) -> int:
        return self.now_ms

    def stream(self, service: str, method: str, request: Any, timeout_ms: int) -> Any:
        self.asked.append(request.from_revision)

        def messages() -> Iterator[Any]:
            for message in self.script(request.from_revision, len(self.asked)):
                if isinstance(message, CloudlessError):
                    raise message
                yield message
            self.now_ms += timeout_ms
            raise DeadlineExceeded("it is over")

        return messages(), lambda: None


def cut_within_an_entry(from_revision: int, stream: int) -> list[Any]:
    if stream == 1:
        return [there(0), there(1), synced(5), gone(0, 6), FELL]
    assert from_revision == 6
    return [gone(0, 6), gone(1, 7)]


def cut_within_the_listing(from_revision: int, stream: int) -> list[Any]:
    if stream == 1:
        return [there(0), there(1), FELL]
    assert from_revision == 0
    return [there(1), synced(7), gone(1, 8)]


def relisted(from_revision: int, stream: int) -> list[Any]:
    """The new listing omits replicas that were deleted meanwhile, instead of reporting their deletion."""
    if stream == 1:
        return [there(0), there(1), synced(5), FELL]
    return [Compacted("changes are kept from 9 on")] if from_revision else [synced(9)]


def partly_relisted(from_revision: int, stream: int) -> list[Any]:
    """The end of the first listing does not mean that the second one is complete."""
    if stream == 1:
        return [there(0), synced(5), Compacted("too slow")]
    ended = there(1)
    ended.replica.status.phase = types_pb2.REPLICA_PHASE_SUCCEEDED
    return [ended, there(0), synced(9), gone(0, 10)]


@pytest.mark.parametrize("script", [cut_within_an_entry, cut_within_the_listing, relisted, partly_relisted])
def test_node_empty_survives_a_disconnect_at_any_point(script: Script) -> None:
    client = Watched(script)
    app: Any = SimpleNamespace(client=client, clock=client, environment={})
    left = wait.node_empty(app, "n1", timeout_ms=300_000)
    assert set(left) == {"web-0", "web-1"} or script is partly_relisted


def test_wait_fails_immediately_when_no_coordinator_responds() -> None:
    client = Watched(lambda from_revision, stream: [FELL])
    app: Any = SimpleNamespace(client=client, clock=client, environment={})
    with pytest.raises(Unavailable):
        wait.node_empty(app, "n1", timeout_ms=300_000)
    assert client.asked == [0]


def test_a_stop_says_once_that_it_waits_for_a_node(monkeypatch: pytest.MonkeyPatch) -> None:
    def seen(message: str, phase: int) -> Any:
        status = {"message": message, "phase": phase}
        workload = {"metadata": {"namespace": "default", "name": "db"}, "stopped_by": ["user"], "status": status}
        return control_pb2.WatchWorkloadsResponse(workload=workload)

    away = seen("being stopped by user; waits for unreachable vps", types_pb2.WORKLOAD_PHASE_PROGRESSING)
    messages = [away, away, seen("stopped by user", types_pb2.WORKLOAD_PHASE_STOPPED)]
    monkeypatch.setattr(workload_wait, "_workloads", lambda *_, **__: messages)
    notes: list[str] = []
    app = SimpleNamespace(note=notes.append, environment={})
    workload_wait.stopped(app, [("default", "db")], timeout_ms=1, done=lambda _: None)
    assert ["waits for unreachable vps" in each for each in notes] == [True]
