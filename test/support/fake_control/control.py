"""`FakeControl`: the state, server and fault injection of the fake coordinator API.

It stores proto messages and implements the behaviour visible to a client: defaults and validation on writes, created /
updated / unchanged, idempotency keys, pagination, watches from a revision, and errors with their trailers. It has no
scheduler: replicas of an applied workload become ready at once, round-robin on the ready nodes, or stay pending if
`auto_ready` is off. Faults are injected by method name: `fail` rejects the next calls, and `lose_answer` applies the
call and then fails it.
"""

from __future__ import annotations

import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any, Final

import grpc

from cloudless.api.v1 import control_pb2, control_pb2_grpc, discovery_pb2_grpc, types_pb2
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.channel import (
    COORDINATORS_METADATA,
    COORDINATORS_NOW_TRAILER,
    REQUEST_ID_METADATA,
    addresses_digest,
)
from cloudless.testing.fake_control.cluster import ClusterHandlers, FakeCluster
from cloudless.testing.fake_control.events import EventHandlers
from cloudless.testing.fake_control.handlers import NOW_MS, refuse
from cloudless.testing.fake_control.images import ImageHandlers
from cloudless.testing.fake_control.nodes import NodeHandlers
from cloudless.testing.fake_control.people import PeopleHandlers
from cloudless.testing.fake_control.replicas import ReplicaHandlers
from cloudless.testing.fake_control.services import ServiceHandlers
from cloudless.testing.fake_control.workloads import WorkloadHandlers

_THREADS: Final = 32
_WRITES: Final = (
    "Create",
    "Update",
    "Apply",
    "Delete",
    "Scale",
    "Restart",
    "Put",
    "Revoke",
    "Remove",
    "Add",
    "Promote",
)


class FakeControl:
    """Start it with `with FakeControl() as control:`; `control.open_channel` then is a channel to it."""

    def __init__(self) -> None:
        self.lock = threading.Condition(threading.RLock())
        self.revision = 1
        self.workloads: dict[tuple[str, str], Any] = {}
        self.services: dict[tuple[str, str], Any] = {}
        self.replicas: dict[str, Any] = {}
        self.nodes: dict[str, Any] = {}
        self.tokens: dict[str, Any] = {}
        self.users: dict[str, Any] = {}
        self.bindings = [types_pb2.RoleBinding(role=types_pb2.ROLE_ADMIN, namespace="*")]  # the caller's, for WhoAmI
        self.events: list[Any] = []
        self.logs: dict[str, bytes] = {}
        self.archives: dict[str, bytes] = {}  # the archive that `cp` receives from each replica, for any path
        self.left_out: list[str] = []  # the paths that nodes report as omitted from a copy
        # for each of the next Logs calls, the number of lines after which it fails
        self.log_breaks: deque[int] = deque()
        self.images: dict[str, list[Any]] = defaultdict(list)
        self.uploads: dict[str, list[str]] = defaultdict(list)  # SHA-256 of each imported archive, by node
        self.pongs: list[tuple[str, int]] = []  # for each ping, why it was lost or its round trip in us
        self.findings: dict[str, list[Any]] = {}  # network findings, by node
        self.refused: dict[tuple[str, str], CloudlessError] = {}  # workloads that ApplyWorkloads refuses, and why
        self.remedies: list[Any] = []  # suggestions for a workload that does not fit
        self.cluster = FakeCluster()
        self.auto_ready = True
        self.page_size_max = 1000
        self.calls: list[tuple[str, Any, dict[str, Any]]] = []  # method, request, metadata
        self.executed: list[Any] = []  # every ExecRequest, in order
        self.program: Callable[[Any, Iterator[Any]], Iterator[Any]] = _echo
        # signs a CSR, and returns the chain and its expiry; None: renewal is refused
        self.sign: Callable[[bytes], tuple[str, int]] | None = None
        self.address = ""
        self.coordinators: tuple[str, ...] = ()  # the coordinator addresses that clients are sent
        self._faults: dict[str, deque[tuple[bool, CloudlessError]]] = defaultdict(deque)
        self._results: dict[tuple[str, str], Any] = {}
        self._history: list[tuple[int, str, str, Any]] = []  # revision, kind, key, message or None
        self._stopping = False
        self._epoch = 0
        self._stalled: dict[str, threading.Event] = {}
        self._server: Any = None

    # for tests

    def __enter__(self) -> FakeControl:
        self.start()
        return self

    def start(self, address: str = "127.0.0.1:0") -> None:
        """Starts listening. Can be called again after `stop`."""
        self._stopping = False
        self._server = grpc.server(futures.ThreadPoolExecutor(_THREADS))
        servicer = _Servicer(self)
        for service in ("Workload", "Node", "Token", "User", "Event", "Cluster", "Image", "Planning", "Discovery"):
            module = discovery_pb2_grpc if service == "Discovery" else control_pb2_grpc
            getattr(module, f"add_{service}ServiceServicer_to_server")(servicer, self._server)
        self.address = f"127.0.0.1:{self._server.add_insecure_port(address)}"
        self._server.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Ends every call and closes the connections. The state is kept."""
        with self.lock:
            self._stopping = True
            self.lock.notify_all()
        self._server.stop(0).wait(5)

    def open_channel(self, _address: str = "") -> grpc.Channel:
        return grpc.insecure_channel(self.address, options=[("grpc.use_local_subchannel_pool", 1)])

    def fail(self, method: str, error: CloudlessError, *, times: int = 1) -> None:
        """Rejects the next calls of this method before they have any effect."""
        self._faults[method] += [(False, error)] * times

    def lose_answer(self, method: str) -> None:
        """The next call of this method takes effect, but its response is lost."""
        self._faults[method].append((True, Unavailable("connection reset")))

    def stall(self, method: str) -> threading.Event:
        """Calls of this method get no answer until the event is set."""
        return self._stalled.setdefault(method, threading.Event())

    def end_watches(self) -> None:
        """Ends every watch gracefully, as a stopping coordinator does."""
        with self.lock:
            self._epoch += 1
            self.lock.notify_all()

    def add_node(self, name: str, *, zone: str = "", state: Any = types_pb2.NODE_STATE_READY, **fields: Any) -> Any:
        """A node of 4 CPUs and 8 GiB, ready and connected."""
        view = control_pb2.NodeView(heartbeat_age_ms=120)
        view.node.MergeFrom(
            types_pb2.Node(
                id=name,
                zone=zone,
                state=state,
                state_since_ms=NOW_MS - 60_000,
                enrolled_at_ms=NOW_MS - 3_600_000,
                certificate_expires_at_ms=NOW_MS + 86_400_000,
                **fields,
            )
        )
        device = view.node.device
        device.device_class = types_pb2.DEVICE_CLASS_SERVER
        device.arch, device.os, device.kernel, device.agent_version = "amd64", "linux", "6.18", "0.1.0"
        device.capacity.cpu_millis, device.capacity.memory_bytes = 4000, 8 * 2**30
        device.runtimes.add(name="containerd", version="1.6.20", available=True)
        device.features.add(name="seccomp", available=True)
        device.features.add(name="apparmor", available=False, detail="not in this kernel")
        view.usage.cpu_millis, view.usage.memory_bytes, view.usage.battery_percent = 500, 2**30, -1
        self.put("node", name, view)
        return view

    def put(self, kind: str, key: str, message: Any) -> None:
        """Stores a resource, or removes it if None, and notifies the watchers."""
        tables: dict[str, dict[Any, Any]] = {"node": self.nodes, "replica": self.replicas, "workload": self.workloads}
        table = tables[kind]
        with self.lock:
            self.revision += 1
            place: Any = tuple(key.split("/", 1)) if kind == "workload" else key
            if message is None:
                table.pop(place, None)
            else:
                table[place] = message
            copy = None
            if message is not None:
                copy = type(message)()
                copy.CopyFrom(message)
            self._history.append((self.revision, kind, key, copy))
            self.lock.notify_all()

    def emit(
        self,
        type: str,
        resource: str,
        description: str,
        *,
        namespace: str = "default",
        severity: Any = types_pb2.SEVERITY_INFO,
    ) -> None:
        """Records an event."""
        with self.lock:
            self.revision += 1
            self.events.append(
                types_pb2.Event(
                    index=self.revision,
                    type=type,
                    severity=severity,
                    time_ms=NOW_MS - 5_000,
                    actor="user/admin",
                    resource=resource,
                    namespace=namespace,
                    description=description,
                )
            )
            self.lock.notify_all()

    def refresh(self, namespace: str, name: str) -> None:
        """Recomputes a workload's status from its replicas, and notifies the watchers."""
        with self.lock:
            workload = self.workloads[namespace, name]
            mine = [r for r in self.replicas.values() if (r.namespace, r.workload) == (namespace, name)]
            status = workload.status
            status.desired = workload.spec.replicas
            status.ready = sum(r.status.phase == types_pb2.REPLICA_PHASE_READY for r in mine)
            status.running = status.ready
            status.pending = sum(not r.node_id for r in mine)
            status.updated = sum(r.generation == workload.generation for r in mine)
            complete = status.ready >= status.desired <= status.updated == len(mine)
            status.phase = types_pb2.WORKLOAD_PHASE_AVAILABLE if complete else types_pb2.WORKLOAD_PHASE_PROGRESSING
            self.put("workload", f"{namespace}/{name}", workload)

    # for the servicer

    def answer(self, method: str, request: Any, context: Any, function: Callable[[Any], Any]) -> Any:
        """Runs a unary call with faults, idempotency and error trailers."""
        metadata = dict(context.invocation_metadata())
        request_id = str(metadata.get(REQUEST_ID_METADATA, ""))
        if method in self._stalled:
            self._stalled[method].wait(30)
        known = metadata.get(COORDINATORS_METADATA)
        if self.coordinators and known is not None and known != addresses_digest(self.coordinators):
            context.set_trailing_metadata(((COORDINATORS_NOW_TRAILER, ",".join(self.coordinators)),))
        with self.lock:
            self.calls.append((method, request, metadata))
            fault = self._faults[method].popleft() if self._faults[method] else None
            if fault is not None and not fault[0]:
                refuse(context, fault[1])
            try:
                if method.startswith(_WRITES) and request_id and (method, request_id) in self._results:
                    result = self._results[method, request_id]
                else:
                    result = function(request)
            except CloudlessError as error:
                refuse(context, error)
            if request_id:
                self._results[method, request_id] = result
        if fault is not None:
            context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")
        return result

    def start_stream(self, method: str, request: Any, context: Any) -> None:
        """Records a streaming call and lets an injected fault end it."""
        with self.lock:
            self.calls.append((method, request, dict(context.invocation_metadata())))
            self.lock.notify_all()
            fault = self._faults[method].popleft() if self._faults[method] else None
        if fault is not None:
            refuse(context, fault[1])

    def changes(self, kind: str, from_revision: int, context: Any) -> Iterator[tuple[int, str, Any]]:
        """(revision, key, message or None) of each change of a kind after a revision, until the caller leaves."""
        position = 0
        open_still = self.watching(context)
        while True:
            with self.lock:
                while position >= len(self._history) and open_still():
                    self.lock.wait(0.05)
                if not open_still():
                    return
                rows, position = self._history[position:], len(self._history)
            for revision, changed, key, message in rows:
                if changed == kind and revision > from_revision:
                    yield revision, key, message

    def watching(self, context: Any) -> Callable[[], bool]:
        """Returns a function that tells whether a watch started now is still active."""
        epoch = self._epoch
        return lambda: not self._stopping and self._epoch == epoch and bool(context.is_active())

    def place(self, workload: Any) -> None:
        """Creates a workload's desired replicas."""
        namespace, name = workload.metadata.namespace, workload.metadata.name
        mine = sorted(key for key, r in self.replicas.items() if (r.namespace, r.workload) == (namespace, name))
        for key in mine[workload.spec.replicas :]:
            self.put("replica", key, None)
        ready = sorted(n for n, v in self.nodes.items() if v.node.state == types_pb2.NODE_STATE_READY)
        for number in range(workload.spec.replicas):
            key = f"{name}-{number:05}"
            fits = bool(ready) and self.auto_ready
            node = ready[number % len(ready)] if fits else ""
            replica = types_pb2.Replica(
                id=key,
                workload=name,
                namespace=namespace,
                generation=workload.generation,
                node_id=node,
                created_at_ms=NOW_MS - 30_000,
            )
            status = replica.status
            status.phase = types_pb2.REPLICA_PHASE_READY if fits else types_pb2.REPLICA_PHASE_PENDING
            if not fits:
                status.reason = "Unplaceable"
                replica.placement.summary = "no node fits: insufficient cpu on 3 nodes"
                replica.placement.nodes_considered = 3
                replica.placement.rejections.add(
                    filter="cpu",
                    reason="insufficient cpu: asks 500, free 3.5",
                    node_ids=["n1", "n2", "n3"],
                    node_count=3,
                )
            else:
                status.address, status.runtime = f"10.88.0.{number + 2}", "containerd"
                for container in workload.spec.containers:
                    status.containers.add(
                        name=container.name, state="running", ready=True, started_at_ms=NOW_MS - 20_000
                    )
                    for port in container.ports:
                        status.ports.add(name=port.name, container_port=port.container_port, protocol=port.protocol)
                decision = replica.placement
                decision.node_id, decision.nodes_considered, decision.decided_at_ms = node, len(ready), NOW_MS - 30_000
                decision.summary = f"{node} scored best of {len(ready)}"
                for index, candidate in enumerate([node, *(n for n in ready if n != node)]):
                    score = decision.candidates.add(node_id=candidate, total=0.7 - index / 10)
                    score.terms.add(name="locality", value=1.0, weight=0.3)
                    score.terms.add(name="reliability", value=0.9, weight=0.25)
            self.put("replica", key, replica)
        self.refresh(namespace, name)


def _echo(start: Any, requests: Iterator[Any]) -> Iterator[Any]:
    """The default program of `exec`: `cat` echoes stdin, `exit N` exits with status N, and anything else prints its
    arguments."""
    words = list(start.command)
    if words[:1] == ["exit"]:
        yield control_pb2.ExecResponse(exit_code=int(words[1]))
        return
    if words[:1] == ["cat"]:
        for request in requests:
            if request.WhichOneof("message") == "stdin":
                yield control_pb2.ExecResponse(stdout=request.stdin)
            elif request.WhichOneof("message") == "stdin_closed":
                break
    else:
        yield control_pb2.ExecResponse(stdout=" ".join(words).encode() + b"\n")
        yield control_pb2.ExecResponse(stderr=b"done\n")
    yield control_pb2.ExecResponse(exit_code=0)


class _Servicer(
    WorkloadHandlers,
    ServiceHandlers,
    ReplicaHandlers,
    NodeHandlers,
    PeopleHandlers,
    EventHandlers,
    ImageHandlers,
    ClusterHandlers,
):
    """All services in one object; gRPC asks for each method by its name."""

    def __init__(self, control: FakeControl) -> None:
        self._c = control

    def __getattr__(self, method: str) -> Any:
        handler = getattr(type(self), f"_{method}", None)
        if handler is None:  # registered, never called
            return lambda request, context: context.abort(grpc.StatusCode.UNIMPLEMENTED, method)
        return lambda request, context: self._c.answer(method, request, context, lambda asked: handler(self, asked))
