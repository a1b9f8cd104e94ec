"""Threads that keep the board current: one watch per kind, and a periodic liveness check (the pulse).

A broken watch resumes from its last revision, on another coordinator if there is one. A silent watch may mean an idle
fabric or an outage, so only the pulse, a small read that the leader must confirm, detects outages. While nodes are
shown, the pulse lists them in full, because watches do not report resource usage.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from typing import Any, Final

from cloudless.aio.clock import Clock
from cloudless.api.v1 import control_pb2
from cloudless.ctl.client.client import Client
from cloudless.ctl.commands.dashboard.board import Board, Outage
from cloudless.ctl.resources import Query, Resource
from cloudless.ctl.resources.event.resource import EVENT
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, Compacted, PermissionDenied, WatchLagged

RETRY_MS_FIRST: Final = 200
RETRY_MS_MAX: Final = 2_000
REFUSED_RETRY_MS: Final = 30_000  # roles may be granted meanwhile
PULSE_MS: Final = 5_000
PULSE_MS_MAX: Final = 30_000
PULSE_TIMEOUT_MS: Final = 5_000
PULSE_SHARE: Final = 20  # the pulse takes at most one part in so many of the time, with many nodes
EVENTS_FIRST: Final = 500
JOIN_S: Final = 0.2
EVERYTHING: Final = Query(all_namespaces=True)  # that the caller may see


class Feeds:
    """Start it once; `stop` ends the threads, and waits for them a moment. `shows_nodes` is set by the screen.
    `on_fault` is told what no thread of this kind should meet: without it, a list would stand still and nobody would
    know."""

    def __init__(self, client: Client, board: Board, clock: Clock, *, on_fault: Callable[[Exception], None]) -> None:
        self.shows_nodes = False
        self._on_fault = on_fault
        self._client = client
        self._board = board
        self._clock = clock
        self._stopped = threading.Event()
        self._hurry = threading.Event()  # the next pulse is due now
        states = (_States(self, client, board, kind) for kind in (NODE, WORKLOAD, REPLICA))
        self._watches: list[_Watch] = [*states, _Events(self, client, board, EVENT)]
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        for run in (self._beat, *(watch.run for watch in self._watches)):
            thread = threading.Thread(target=self._until_stopped, args=(run,), daemon=True, name="dashboard")
            self._threads.append(thread)
            thread.start()

    def stop(self) -> None:
        self._stopped.set()
        self._hurry.set()
        self._reopen()
        for thread in self._threads:  # one that is inside of gRPC when the interpreter ends can hold that up for ever
            thread.join(JOIN_S)

    def hurry(self) -> None:
        """Asks at once: a stream broke, or nodes have come onto the screen."""
        self._hurry.set()

    def sleep(self, delay_ms: int) -> bool:
        """Whether to go on afterwards."""
        return not self._stopped.wait(delay_ms / 1000)

    @property
    def stopped(self) -> bool:
        return self._stopped.is_set()

    def _until_stopped(self, run: Callable[[], None]) -> None:
        try:
            run()
        except Exception as error:
            if not self.stopped:  # else it is gRPC's word for a call on a channel that was closed meanwhile
                self._on_fault(error)

    def _reopen(self) -> None:
        for watch in self._watches:
            watch.cancel()

    def _beat(self) -> None:
        heard_ms: int | None = None
        answering = ""
        while not self.stopped:
            began_ms = self._clock.monotonic_ms()
            self._hurry.clear()
            try:
                self._ask()
            except PermissionDenied:
                pass  # that is an answer, too
            except CloudlessError as error:
                self._board.outage = Outage(heard_ms, error)
                self.sleep(RETRY_MS_MAX // 2)
                continue
            self._board.outage = None
            heard_ms = now_ms = self._clock.monotonic_ms()
            if answering and answering != self._client.answering:
                self._reopen()  # the one before may be cut off from the leader, and its watches silent
            answering = self._client.answering
            self._hurry.wait(min(max(PULSE_MS, PULSE_SHARE * (now_ms - began_ms)), PULSE_MS_MAX) / 1000)

    def _ask(self) -> None:
        request = control_pb2.ListNodesRequest(options=control_pb2.ListOptions(page_size=1))
        self._client.call("Node", "ListNodes", request, timeout_ms=PULSE_TIMEOUT_MS)
        if self.shows_nodes:
            self._board.measure(self._client.pages("Node", "ListNodes", control_pb2.ListNodesRequest(), "nodes")[0])


class _Watch:
    """Keeps one kind current until the feeds stop."""

    def __init__(self, feeds: Feeds, client: Client, board: Board, resource: Resource) -> None:
        self.cancel: Callable[[], None] = lambda: None
        self._feeds = feeds
        self._client = client
        self._board = board
        self._resource = resource
        self._revision = 0  # newest that was seen; 0: the whole state is to come
        self._failures = 0  # in a row

    def run(self) -> None:
        while not self._feeds.stopped:
            delay_ms = min(RETRY_MS_FIRST * 2**self._failures, RETRY_MS_MAX)
            self._failures = min(self._failures + 1, 10)
            try:
                self._follow()
            except (Compacted, WatchLagged):
                self._revision = 0
            except PermissionDenied as error:
                self._board.refuse(self._resource, error)
                delay_ms = REFUSED_RETRY_MS
            except CloudlessError:
                pass  # what it means, the pulse finds out
            self._feeds.hurry()
            if not self._feeds.sleep(delay_ms):
                return

    def _follow(self) -> None:
        raise NotImplementedError

    def _messages(self, service: str, method: str, request: Any) -> Iterator[Any]:
        messages, self.cancel = self._client.stream(service, method, request)
        if self._feeds.stopped:
            self.cancel()
        for message in messages:
            self._failures = 0
            yield message


class _States(_Watch):
    """Of things that are there and change: nodes, workloads, replicas."""

    def _follow(self) -> None:
        resource, board = self._resource, self._board
        watch = resource.watch
        assert watch is not None
        if not self._revision:
            board.begin(resource)
        whole = bool(self._revision)  # a state that was sent by half is no revision to go on from
        for message in self._messages(watch.service, watch.method, watch.request(EVERYTHING, self._revision)):
            if message.HasField(watch.item):
                board.put(resource, getattr(message, watch.item))
            elif message.synced:
                board.complete(resource)
                whole = True
            else:
                board.drop(resource, (getattr(message, "deleted_namespace", ""), watch.deleted(message)))
            if whole:
                self._revision = max(self._revision, message.revision)


class _Events(_Watch):
    """Of what happened: the newest ones first, then each as it happens."""

    _sequence: int | None = None  # the last one seen of the entry `_revision`; None: all of them

    def _follow(self) -> None:
        if not self._revision:
            request = control_pb2.ListEventsRequest(all_namespaces=True, limit=EVENTS_FIRST)
            answer = self._client.call("Event", "ListEvents", request)
            self._board.begin(EVENT)
            for event in answer.events:
                self._board.put(EVENT, event)
            self._board.complete(EVENT)
            self._revision, self._sequence = answer.revision, None
        follow = control_pb2.WatchEventsRequest(
            all_namespaces=True, from_index=self._revision, from_sequence=self._sequence
        )
        for message in self._messages("Event", "WatchEvents", follow):
            self._board.put(EVENT, message.event)
            self._revision, self._sequence = message.event.index, message.event.sequence
