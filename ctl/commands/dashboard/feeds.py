"""Runs the threads that keep the cache current: one watch per kind, and a periodic liveness check (the pulse).

A broken watch resumes from its last revision, on another coordinator if there is one. A silent watch may mean an idle
fabric or an outage, so only the pulse, a small read that the leader must confirm, detects outages. While nodes are
shown, the pulse lists them in full, because watches do not report resource usage.
"""

import threading
from collections.abc import Callable, Iterator
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.aio.clock import Clock
from cloudless.api import rpc
from cloudless.api.methods import Request, Response, Streaming
from cloudless.api.v1 import control_pb2
from cloudless.ctl.client.client import Client
from cloudless.ctl.commands.dashboard.cache import Outage, ResourceCache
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
PULSE_SHARE: Final = 20  # with many nodes, the pulse takes at most 1/20 of the time
EVENTS_FIRST: Final = 500
JOIN_S: Final = 0.2
EVERYTHING: Final = Query(all_namespaces=True)  # everything that the caller may see


class Feeds:
    """Runs the watches and the pulse. Start it once; `stop` ends the threads and waits briefly for them.

    The screen sets `shows_nodes`. `on_fault` receives unexpected exceptions from the threads, which would otherwise
    freeze a list silently.
    """

    def __init__(
        self, client: Client, cache: ResourceCache, clock: Clock, *, on_fault: Callable[[Exception], None]
    ) -> None:
        self.shows_nodes = False
        self._on_fault = on_fault
        self._client = client
        self._cache = cache
        self._clock = clock
        self._stopped = threading.Event()
        self._hurry = threading.Event()  # the next pulse is due now
        states = (_ResourceWatch(self, client, cache, kind) for kind in (NODE, WORKLOAD, REPLICA))
        self._watches: list[_Watch] = [*states, _EventWatch(self, client, cache, EVENT)]
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        for run in (self._beat, *(watch.run for watch in self._watches)):
            thread = threading.Thread(target=self._until_stopped, args=(run,), daemon=True, name="dashboard")
            self._threads.append(thread)
            thread.start()

    def stop(self) -> None:
        """Stops all watches and the pulse, and waits a limited time for each thread."""
        self._stopped.set()
        self._hurry.set()
        self._reopen()
        for thread in self._threads:  # a thread that is inside gRPC at exit can hang the interpreter
            thread.join(JOIN_S)

    def hurry(self) -> None:
        """Triggers a pulse now, because a stream broke or nodes are now shown."""
        self._hurry.set()

    def sleep(self, delay_ms: int) -> bool:
        """Sleeps, and returns False if the feeds were stopped."""
        return not self._stopped.wait(delay_ms / 1000)

    @property
    def stopped(self) -> bool:
        return self._stopped.is_set()

    def _until_stopped(self, run: Callable[[], None]) -> None:
        """Calls `run`, and passes its exception to `on_fault` unless the feeds were stopped."""
        try:
            run()
        except Exception as error:
            if not self.stopped:  # after a stop, this is gRPC's error for a call on a closed channel
                self._on_fault(error)

    def _reopen(self) -> None:
        """Cancels every watch's stream, so that it reconnects unless the feeds are stopped."""
        for watch in self._watches:
            watch.cancel()

    def _beat(self) -> None:
        """Runs the pulse until the feeds stop: records outages, and reopens the watches if the coordinator changes."""
        heard_ms: int | None = None
        answering = ""
        while not self.stopped:
            began_ms = self._clock.monotonic_ms()
            self._hurry.clear()
            try:
                self._ask()
            except PermissionDenied:
                pass  # a denial also proves that the coordinator is reachable
            except CloudlessError as error:
                self._cache.outage = Outage(heard_ms, error)
                self.sleep(RETRY_MS_MAX // 2)
                continue
            self._cache.outage = None
            heard_ms = now_ms = self._clock.monotonic_ms()
            if answering and answering != self._client.answering:
                self._reopen()  # the previous coordinator may be partitioned from the leader, with silent watches
            answering = self._client.answering
            self._hurry.wait(min(max(PULSE_MS, PULSE_SHARE * (now_ms - began_ms)), PULSE_MS_MAX) / 1000)

    def _ask(self) -> None:
        """Makes one pulse call, and refreshes the nodes' usage while they are shown."""
        request = control_pb2.ListNodesRequest(options=control_pb2.ListOptions(page_size=1))
        rpc.ListNodes(self._client, request, timeout_ms=PULSE_TIMEOUT_MS)
        if self.shows_nodes:
            self._cache.measure(rpc.ListNodes.pages(self._client, control_pb2.ListNodesRequest())[0])


class _Watch:
    """Keeps one kind current until the feeds stop."""

    def __init__(self, feeds: Feeds, client: Client, cache: ResourceCache, resource: Resource) -> None:
        self.cancel: Callable[[], None] = lambda: None
        self._feeds = feeds
        self._client = client
        self._cache = cache
        self._resource = resource
        self._revision = 0  # the newest revision seen; 0 requests a full listing
        self._failures = 0  # in a row

    def run(self) -> None:
        """Follows the watch until the feeds stop, and reopens it with backoff after a failure."""
        while not self._feeds.stopped:
            delay_ms = exponential_delay(self._failures, first=RETRY_MS_FIRST, limit=RETRY_MS_MAX)
            self._failures += 1
            try:
                self._follow()
            except Compacted, WatchLagged:
                self._revision = 0
            except PermissionDenied as error:
                self._cache.refuse(self._resource, error)
                delay_ms = REFUSED_RETRY_MS
            except CloudlessError:
                pass  # the pulse detects whether this is an outage
            self._feeds.hurry()
            if not self._feeds.sleep(delay_ms):
                return

    def _follow(self) -> None:
        raise NotImplementedError

    def _messages(self, method: Streaming[Request, Response], request: Request) -> Iterator[Response]:
        """Opens the stream and yields its messages, each of which resets the count of failures."""
        messages, self.cancel = method(self._client, request)
        if self._feeds.stopped:
            self.cancel()
        for message in messages:
            self._failures = 0
            yield message


class _ResourceWatch(_Watch):
    """Watches nodes, workloads or replicas."""

    def _follow(self) -> None:
        """Applies one watch stream to the cache, resuming from the last revision or else listing anew."""
        resource, cache = self._resource, self._cache
        watch = resource.watch
        assert watch is not None
        if not self._revision:
            cache.begin(resource)
        whole = bool(self._revision)  # an incomplete listing gives no revision to resume from
        for message in self._messages(watch.method, watch.request(EVERYTHING, self._revision)):
            if message.HasField(watch.item):
                cache.put(resource, getattr(message, watch.item))
            elif message.synced:
                cache.complete(resource)
                whole = True
            else:
                cache.drop(resource, (getattr(message, "deleted_namespace", ""), watch.deleted(message)))
            if whole:
                self._revision = max(self._revision, message.revision)


class _EventWatch(_Watch):
    """Watches events: lists the newest ones, then follows."""

    _sequence: int | None = None  # the last sequence seen in entry `_revision`; None: all of them

    def _follow(self) -> None:
        """Loads recent events unless it can resume, and then adds each streamed event to the cache."""
        if not self._revision:
            request = control_pb2.ListEventsRequest(all_namespaces=True, limit=EVENTS_FIRST)
            answer = rpc.ListEvents(self._client, request)
            self._cache.begin(EVENT)
            for event in answer.events:
                self._cache.put(EVENT, event)
            self._cache.complete(EVENT)
            self._revision, self._sequence = answer.revision, None
        follow = control_pb2.WatchEventsRequest(
            all_namespaces=True, from_index=self._revision, from_sequence=self._sequence
        )
        for message in self._messages(rpc.WatchEvents, follow):
            self._cache.put(EVENT, message.event)
            self._revision, self._sequence = message.event.index, message.event.sequence
