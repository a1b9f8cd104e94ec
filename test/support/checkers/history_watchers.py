"""Watchers that run while `history_clients` write. Each disconnects at times and resumes at another coordinator."""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

import grpc

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.errors import CloudlessError, Compacted, DeadlineExceeded, Unavailable, WatchLagged
from cloudless.identity.channel import CONSISTENCY_METADATA, STALE, error_from_rpc, open_sync_channel

if TYPE_CHECKING:
    from cloudless.testing.checkers.history_clients import Clients

OF_WORKLOADS: Final = "workload."
EVENTS_MAX: Final = 5_000  # per list call
_ENDS_S: Final = 30.0


def stub(channel: grpc.Channel, service: str) -> Any:
    return getattr(control_pb2_grpc, f"{service}ServiceStub")(channel)


class Watcher:
    """Watches through each coordinator in turn, for a short time each."""

    def __init__(self, clients: Clients, rng: random.Random) -> None:
        self.clients = clients
        self.rng = rng
        self.broken: list[str] = []
        self._call: Any = None

    def run(self) -> None:
        while not self.clients.stopping.is_set():
            self.watch(self.rng.choice(list(self.clients.addresses.values())), for_s=self.rng.uniform(0.3, 3.0))

    def stop(self) -> None:
        """Ends the current watch. One more may still start."""
        if self._call is not None:
            self._call.cancel()

    def watch(self, address: str, *, for_s: float) -> None:
        with open_sync_channel(address, self.clients.credentials) as channel:
            self._call = self.open(channel, for_s)
            try:
                for message in self._call:
                    self.take(message)
            except grpc.RpcError as error:
                if error.code() is grpc.StatusCode.CANCELLED:
                    return
                raised = error_from_rpc(error)
                if isinstance(raised, Compacted | WatchLagged):
                    self.lagged(raised)
                elif not isinstance(raised, Unavailable | DeadlineExceeded):
                    self.broken.append(f"{type(self).__name__}: {raised}")
                elif isinstance(raised, Unavailable):
                    time.sleep(0.1)

    def open(self, channel: grpc.Channel, for_s: float) -> Any:
        raise NotImplementedError

    def take(self, message: Any) -> None:
        raise NotImplementedError

    def lagged(self, error: CloudlessError) -> None:
        """Called when the watch must restart from the beginning. Records a violation if that is not allowed."""
        self.broken.append(f"{type(self).__name__}: {error}")

    def check(self, events: Sequence[Any]) -> Iterable[str]:
        """Reports missed changes. `events`: all events in the final log."""
        raise NotImplementedError


class EventWatcher(Watcher):
    """Resumes after the last event received. `check` verifies that each event arrived once, in log order."""

    def __init__(self, clients: Clients, rng: random.Random) -> None:
        super().__init__(clients, rng)
        self._seen: list[Any] = []

    def open(self, channel: grpc.Channel, for_s: float) -> Any:
        request = control_pb2.WatchEventsRequest(type_prefix=OF_WORKLOADS, from_index=self.clients.began_at)
        if self._seen:
            last = self._seen[-1]
            request.from_index, request.from_sequence = last.index, last.sequence
        return stub(channel, "Event").WatchEvents(request, timeout=for_s)

    def take(self, message: Any) -> None:
        self._seen.append(message.event)

    def check(self, events: Sequence[Any]) -> Iterable[str]:
        """`events`: all events in the final log."""
        ends = time.monotonic() + _ENDS_S
        while len(self._seen) < len(events) and time.monotonic() < ends and not self.broken:
            self.watch(self.rng.choice(list(self.clients.addresses.values())), for_s=0.5)
        yield from self.broken
        if self._seen != list(events):
            seen, wanted = [[(e.index, e.sequence) for e in each] for each in (self._seen, events)]
            at = next((n for n, pair in enumerate(zip(seen, wanted, strict=False)) if pair[0] != pair[1]), -1)
            yield f"a watch of events got {len(seen)} of {len(wanted)}; at {at} {seen[at]} in place of {wanted[at]}"


class WorkloadWatcher(Watcher):
    """Keeps a copy of the workloads, as a dashboard does. `check` verifies the final copy."""

    def __init__(self, clients: Clients, rng: random.Random) -> None:
        super().__init__(clients, rng)
        self._copy: dict[str, Any] = {}
        self._revision = 0

    def open(self, channel: grpc.Channel, for_s: float) -> Any:
        if not self._revision:
            self._copy.clear()
        request = control_pb2.WatchWorkloadsRequest(from_revision=self._revision, options=self._options())
        return stub(channel, "Workload").WatchWorkloads(request, timeout=for_s)

    def take(self, message: Any) -> None:
        if message.HasField("workload"):
            self._copy[message.workload.metadata.name] = message.workload
        elif message.deleted_name:
            self._copy.pop(message.deleted_name, None)
        self._revision = max(self._revision, message.revision)

    def lagged(self, error: CloudlessError) -> None:
        self._revision = 0  # restart from the beginning, as the error advises

    def _options(self) -> Any:
        return control_pb2.ListOptions(label_selector=self.clients.selector)

    def check(self, events: Sequence[Any]) -> Iterable[str]:
        address = self.rng.choice(list(self.clients.addresses.values()))
        request = control_pb2.ListWorkloadsRequest(options=self._options())
        ends = time.monotonic() + _ENDS_S
        while True:
            self.watch(address, for_s=0.5)
            with open_sync_channel(address, self.clients.credentials) as channel:
                listed = stub(channel, "Workload").ListWorkloads(request, timeout=5).workloads
            wanted = {each.metadata.name: each.revision for each in listed}
            got = {name: each.revision for name, each in self._copy.items()}
            if got == wanted or time.monotonic() > ends:
                break
        yield from self.broken
        if got != wanted:
            yield f"a watch of workloads knows revisions {got}, and there are {wanted}"


class IndexReader:
    """Polls one coordinator for the index of its state. With `stale`, it reads the local state, whose index must never
    decrease on one connection. Otherwise the index must be at least the highest that any client has seen."""

    def __init__(self, clients: Clients, name: str, *, stale: bool) -> None:
        self.clients = clients
        self.name = name
        self._metadata = ((CONSISTENCY_METADATA, STALE),) if stale else ()

    def run(self) -> None:
        while not self.clients.stopping.is_set() and (address := self.clients.addresses.get(self.name)):
            with (
                contextlib.suppress(grpc.RpcError),
                open_sync_channel(address, self.clients.credentials) as channel,
            ):
                self._read(stub(channel, "Workload").ListWorkloads)
            time.sleep(0.1)

    def _read(self, list_workloads: Any) -> None:
        """Reads until the clients stop. Raises grpc.RpcError if the connection breaks."""
        history, before = self.clients.history, 0
        request = control_pb2.ListWorkloadsRequest(options=control_pb2.ListOptions(page_size=1))
        while not self.clients.stopping.is_set():
            called = time.monotonic()
            index = list_workloads(request, timeout=2, metadata=self._metadata).revision
            if index < before:
                history.broken.append(f"{self.name} went back from index {before} to {index}")
            if not self._metadata:
                history.indices.append((called, time.monotonic(), index))
            before = index
            time.sleep(0.1)


def workload_events(clients: Clients, name: str) -> list[Any]:
    """All events of workloads since the clients began, as this coordinator has them."""
    with open_sync_channel(clients.addresses[name], clients.credentials) as channel:
        request = control_pb2.ListEventsRequest(type_prefix=OF_WORKLOADS, limit=EVENTS_MAX)
        listed = stub(channel, "Event").ListEvents(request, timeout=10).events
    since = [event for event in listed if event.index > clients.began_at]
    assert len(since) < EVENTS_MAX, "too much was written for one history"
    return since
