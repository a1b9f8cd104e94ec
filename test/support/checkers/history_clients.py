"""Clients that fill a `histories.History` through all coordinators concurrently while faults are injected.

with Clients(fabric, History(), rng) as clients:
    ...                       # faults
    clients.wait_for_more()   # the clients still make progress
clients.check()               # their history is consistent
"""

from __future__ import annotations

import random
import threading
import time
import uuid
from typing import Any, Final, Self

import grpc

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2
from cloudless.ctl.client.client import Client
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError, from_code
from cloudless.identity.channel import ERROR_TRAILER, REQUEST_ID_METADATA, error_from_rpc, open_sync_channel
from cloudless.testing.checkers.histories import Attempt, History, Outcome, as_a_person_reads_it, outcome_of
from cloudless.testing.checkers.history_watchers import (
    EventWatcher,
    IndexReader,
    Watcher,
    WorkloadWatcher,
    stub,
    workload_events,
)
from cloudless.testing.load.cluster_writers import wait_for_one_state
from cloudless.testing.waiting import until

NAMES: Final = 3  # the number of workloads that all clients contend for
CALLS: Final = {"read": 5, "create": 2, "update": 2, "compare": 4, "apply": 1, "delete": 1}  # relative frequencies
PAUSE_S: Final = 0.04
REPEATS: Final = 0.7  # the share of unanswered calls that plain clients retry with the same request id
TIMEOUTS_S: Final = (3.0, 15.0)  # a coordinator's own timeout lies between these
PATIENCE_S: Final = 20.0
VALUE, RUN = "value", "run"  # annotation and label of the workloads


class Clients:
    """Runs two plain gRPC clients per coordinator, clients like the one in `cloudlessctl`, readers and watchers.

    They run for the duration of the `with` block. `addresses` maps coordinator ids to addresses, and may change.
    """

    def __init__(self, fabric: LocalFabric, history: History, rng: random.Random) -> None:
        self.fabric = fabric
        self.history = history
        self.addresses = {name: fabric.address(name) for name in fabric.coordinators()}
        self.credentials = contexts.load(fabric.context_file).get().credentials()
        self.stopping = threading.Event()
        run = f"{rng.randrange(2**32):08x}"
        self.names = [f"h{run}-{number}" for number in range(NAMES)]
        self.selector = f"{RUN}={run}"
        self.began_at = fabric.status(fabric.leader()).applied_index
        rngs = [random.Random(rng.random()) for _ in range(11)]
        self._plain = [_Plain(self, rngs.pop(), f"plain{number}", place=number) for number in range(6)]
        self._clients: list[_Client] = [
            *self._plain,
            _Person(self, rngs.pop(), "ctl", timeout_ms=int(PATIENCE_S * 1000)),
            _Person(self, rngs.pop(), "hasty ctl", timeout_ms=1_500),
        ]
        self.watchers: list[Watcher] = [EventWatcher(self, rngs.pop()), WorkloadWatcher(self, rngs.pop())]
        readers = [IndexReader(self, name, stale=stale) for name in self.addresses for stale in (True, False)]
        work = [*(c.run for c in self._clients), *(w.run for w in self.watchers), *(r.run for r in readers)]
        self._threads = [threading.Thread(target=run, daemon=True) for run in work]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        for watcher in self.watchers:
            watcher.stop()
        for thread in self._threads:
            thread.join(PATIENCE_S + 10)
            assert not thread.is_alive(), "a client does not end"

    def wait_for_more(self, count: int = 30, timeout_s: float = 60.0) -> None:
        """Waits until the clients have received this many more answers. Raises AssertionError on a timeout."""
        enough = self._answers() + count
        until(
            lambda: (self._answers(), self.history.attempts[-1:]),
            lambda seen: seen[0] >= enough,
            what=f"{enough} answers",
            timeout_s=timeout_s,
            poll_s=0.02,
        )

    def _answers(self) -> int:
        return sum(attempt.outcome is Outcome.KNOWN for attempt in list(self.history.attempts))

    def check(self) -> None:
        """Call after the `with` block, while all coordinators are running. Raises AssertionError."""
        wait_for_one_state(self.fabric)
        for name in self.fabric.coordinators():
            self.addresses[name] = self.fabric.address(name)
            self._plain[0].read_all(name)
        told = {name: workload_events(self, name) for name in self.fabric.coordinators()}
        events = next(iter(told.values()))
        assert all(each == events for each in told.values()), "coordinators report different events"
        for watcher in self.watchers:
            self.history.broken += watcher.check(events)
        self.history.check([event for event in events if event.resource.rpartition("/")[2] in self.names])


class _Client:
    def __init__(self, clients: Clients, rng: random.Random, name: str) -> None:
        self.clients = clients
        self.rng = rng
        self.name = name
        self._known: dict[str, tuple[str | None, int]] = {}  # the last value and revision that it read

    def run(self) -> None:
        while not self.clients.stopping.is_set():
            self._next()
            time.sleep(self.rng.uniform(0, 2 * PAUSE_S))

    def send(self, method: str, request: Any, request_id: str) -> tuple[Outcome, Any]:
        """Returns the outcome, and the response or error."""
        raise NotImplementedError

    def _next(self) -> None:
        name = self.rng.choice(self.clients.names)
        (kind,) = self.rng.choices(tuple(CALLS), weights=tuple(CALLS.values()))
        if kind == "read" or (kind == "compare" and self._known.get(name, (None, 0))[0] is None):
            self.read(name)
        else:
            self._write(name, kind)

    def read(self, name: str) -> None:
        called = time.monotonic()
        outcome, answer = self.send("GetWorkload", control_pb2.GetWorkloadRequest(name=name), "")
        if outcome is not Outcome.KNOWN:
            return
        value, revision = None, 0
        if not isinstance(answer, CloudlessError):
            value, revision = answer.workload.metadata.annotations[VALUE], answer.workload.revision
        self._known[name] = value, revision
        self._add(name, ("read",), called, outcome, value)

    def _write(self, name: str, kind: str) -> None:
        value, request_id = f"{self.name}-{uuid.uuid4().hex[:8]}", str(uuid.uuid4())
        call: tuple[Any, ...] = (kind, value)
        request: Any
        if kind == "delete":
            call, method, request = (kind,), "DeleteWorkload", control_pb2.DeleteWorkloadRequest(name=name)
        elif kind == "apply":
            method, request = "ApplyWorkloads", control_pb2.ApplyWorkloadsRequest()
            _fill(request.workloads.add(), name, value)
        elif kind == "create":
            method, request = "CreateWorkload", _fill(control_pb2.CreateWorkloadRequest(), name, value)
        else:
            method, request = "UpdateWorkload", _fill(control_pb2.UpdateWorkloadRequest(), name, value)
            if kind == "compare":
                expected, request.expected_revision = self._known.pop(name)
                call = (kind, expected, value)
        called = time.monotonic()
        outcome, answer = self.send(method, request, request_id)
        if kind == "apply" and outcome is Outcome.KNOWN and (refused := answer.outcomes[0]).error_code:
            answer = from_code(refused.error_code, refused.error_message, reason=refused.error_reason)
            outcome = outcome_of(answer)
        done = None if outcome is not Outcome.KNOWN else not isinstance(answer, CloudlessError)
        said = f"{answer.reason}: {answer}" if isinstance(answer, CloudlessError) else ""
        self._add(name, call, called, outcome, done, request_id, said)

    def _add(
        self, name: str, call: Any, called: float, outcome: Outcome, result: Any, request_id: str = "", said: str = ""
    ) -> None:
        attempt = Attempt(name, call, self.name, called, time.monotonic(), outcome, result, request_id, said)
        self.clients.history.add(attempt)


class _Plain(_Client):
    """Uses one coordinator. An unanswered call is abandoned, or retried at another coordinator with the same request
    id. Sometimes it also repeats an answered call."""

    def __init__(self, clients: Clients, rng: random.Random, name: str, *, place: int) -> None:
        super().__init__(clients, rng, name)
        self._place = place
        self._channels: dict[str, grpc.Channel] = {}

    def run(self) -> None:
        super().run()
        for channel in self._channels.values():
            channel.close()

    def read_all(self, coordinator_id: str) -> None:
        """Reads every workload from this coordinator."""
        self._place = sorted(self.clients.addresses).index(coordinator_id)
        self._channels.clear()
        for name in self.clients.names:
            self.read(name)

    def send(self, method: str, request: Any, request_id: str) -> tuple[Outcome, Any]:
        place, ends = self._place, time.monotonic() + PATIENCE_S
        unknown = False
        while True:
            outcome, answer = self._once(place, method, request, request_id)
            if not request_id or outcome is Outcome.KNOWN:
                break
            unknown = unknown or outcome is Outcome.UNKNOWN
            if time.monotonic() > ends or self.rng.random() > REPEATS:
                return (Outcome.UNKNOWN if unknown else outcome), answer
            place += 1
            time.sleep(0.05)
        if request_id and self.rng.random() < 0.1:
            again, second = self._once(place + 1, method, request, request_id)
            if again is Outcome.KNOWN and isinstance(answer, CloudlessError) != isinstance(second, CloudlessError):
                self.clients.history.broken.append(f"{method} {request_id}: first {answer}, then {second}")
        return outcome, answer

    def _once(self, place: int, method: str, request: Any, request_id: str) -> tuple[Outcome, Any]:
        addresses = sorted(self.clients.addresses.copy().items())
        _, address = addresses[place % len(addresses)]
        if address not in self._channels:
            self._channels[address] = open_sync_channel(address, self.clients.credentials)
        metadata = ((REQUEST_ID_METADATA, request_id),) if request_id else ()
        invoke = getattr(stub(self._channels[address], "Workload"), method)
        try:
            return Outcome.KNOWN, invoke(request, timeout=self.rng.choice(TIMEOUTS_S), metadata=metadata)
        except grpc.RpcError as error:
            raised = error_from_rpc(error)
            answered = any(key == ERROR_TRAILER for key, _ in error.trailing_metadata() or ())
            return outcome_of(raised, answered=answered), raised


class _Person(_Client):
    """Acts like a user of `cloudlessctl`, who never retries and trusts the reported outcome."""

    def __init__(self, clients: Clients, rng: random.Random, name: str, *, timeout_ms: int) -> None:
        super().__init__(clients, rng, name)
        self._request_id = ""
        addresses = list(clients.addresses.values())
        self._client = Client(
            rng.sample(addresses, len(addresses)),
            credentials=clients.credentials,
            clock=SystemClock(),
            timeout_ms=timeout_ms,
            new_request_id=lambda: self._request_id,
            on_learnt=lambda _: None,
        )

    def run(self) -> None:
        super().run()
        self._client.close()

    def send(self, method: str, request: Any, request_id: str) -> tuple[Outcome, Any]:
        self._request_id = request_id
        try:
            return Outcome.KNOWN, self._client.call("Workload", method, request, write=bool(request_id))
        except CloudlessError as error:
            return as_a_person_reads_it(error), error


def _fill(message: Any, name: str, value: str) -> Any:
    """A request or manifest for a workload without replicas, so that only the clients change it."""
    message.metadata.name = name
    message.metadata.annotations[VALUE] = value
    message.metadata.labels[RUN] = name[1:].partition("-")[0]
    message.spec.replicas = 0
    message.spec.containers.add(name="main", image="cloudless.local/none:1")
    return message
