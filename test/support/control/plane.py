"""Runs real coordinators in a background thread, for a test that blocks.

    with Control() as control:
        control.add_node("n1")
        control.apply(manifest)
        with control.replica("web-00000") as status:
            status.phase = REPLICA_PHASE_FAILED
        control.proxy.fail("ListNodes", Unavailable("no leader"))

A method that changes the state returns once the fabric has settled. Output is exact, because time is frozen and replica
ids count up. A test that needs no coordinator starts none.
"""

from __future__ import annotations

import asyncio
import hashlib
import itertools
import os
import shutil
import tempfile
import threading
from collections.abc import Container, Coroutine, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar
from unittest import mock

import grpc
from structlog.testing import capture_logs

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import convert, discovery_pb2
from cloudless.coordinator.apps.updates import preparation_loop
from cloudless.coordinator.controllers import workloads
from cloudless.coordinator.core.commands import EnrollNode, RecordEvent
from cloudless.coordinator.workloads.core.reconcile import plan_builder
from cloudless.coordinator.workloads.core.reconcile.ids import id_prefix
from cloudless.core.model import Role
from cloudless.ctl.client.client import Client
from cloudless.identity.channel import open_sync_channel
from cloudless.manifest import Source, parse
from cloudless.testing.control.agent import ScriptedAgent
from cloudless.testing.control.channels import Script
from cloudless.testing.control.clock import FrozenClock, WallOf
from cloudless.testing.control.proxy import FaultProxy
from cloudless.testing.coordinator import Cluster, RunningCoordinator
from cloudless.testing.waiting import eventually

T = TypeVar("T")

_DAY_MS: Final = 86_400_000
_TMPFS: Final = "/dev/shm"  # noqa: S108 - only the parent of a private directory
_EVERYWHERE: Final = pb.ListOptions(all_namespaces=True)
_SETTINGS: Final = {
    "identity__trust_domain": "test",
    "discovery__methods": (),
    "store__raft__election_ms": 10_000,  # c1 stays the leader on a busy machine
    "metrics__history_bytes": 0,
    "session__heartbeat_interval_ms": _DAY_MS,  # scripted agents report only changes
}


class Control:
    """Coordinators c1 to cN, of which c1 leads, each behind a proxy. `settings` apply if set before the first use."""

    def __init__(self, count: int = 1) -> None:
        self.settings: dict[str, Any] = dict(_SETTINGS)
        self.clock = FrozenClock()
        self.script = Script()
        self.proxies: dict[str, FaultProxy] = {}
        self._count = count
        self._stack = ExitStack()
        self._starting = threading.Lock()
        self._cluster: Cluster | None = None
        self._channels: dict[str, grpc.Channel] = {}
        self._routes: dict[str, FaultProxy] = {}  # by a coordinator's own address
        self._agents: dict[str, ScriptedAgent] = {}
        self._own_tokens: set[str] = set()
        self._reconcilers: list[Any] = []
        self._preparers: list[Any] = []

    def __enter__(self) -> Control:
        self.proxy = self.add_proxy("c1")
        self.address = self.proxy.address
        return self

    def __exit__(self, *_: object) -> None:
        with self._stack:
            for proxy in self.proxies.values():
                proxy.stop()

    # coordinators

    def start(self) -> Cluster:
        """Idempotent. Call it before a call whose timeout is too short for a start."""
        with self._starting:
            if self._cluster is None:
                self._cluster = self._start()
            return self._cluster

    @property
    def first(self) -> RunningCoordinator:
        return self.start().members["c1"]

    def add_proxy(self, name: str, member: str = "c1") -> FaultProxy:
        """Another address of the fabric, with its own faults."""
        proxy = self.proxies[name] = FaultProxy(partial(self._upstream, member))
        proxy.start()
        return proxy

    def open_channel(self, address: str) -> grpc.Channel:
        """A coordinator's own address routes to its proxy."""
        self.start()
        target = self._routes[address].address if address in self._routes else address
        return grpc.insecure_channel(target, options=[("grpc.use_local_subchannel_pool", 1)])

    def kill(self, member: str) -> None:
        cluster = self.start()
        self.proxies[member].stop()
        self.run(cluster.kill(member))

    def act_as(self, name: str, *bindings: tuple[Role, str]) -> None:
        """Clients of c1 are this new user instead of the admin."""
        credentials = self.run(self.first.user(name, *bindings))
        self._channels["c1"] = self._stack.enter_context(open_sync_channel(self.first.api_address, credentials))

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs it in the coordinators' event loop."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _upstream(self, member: str) -> grpc.Channel:
        self.start()
        return self._channels[member]

    def _start(self) -> Cluster:
        stack = self._stack
        in_memory = os.access(_TMPFS, os.W_OK) and shutil.disk_usage(_TMPFS).free > 2**30
        directory = stack.enter_context(
            tempfile.TemporaryDirectory(prefix="cloudless-test-", dir=_TMPFS if in_memory else None)
        )
        stack.enter_context(capture_logs())  # the log would end up in a command's output
        stack.enter_context(mock.patch.object(plan_builder, "new_ids", self._new_ids))
        for module, name, kept in (
            (workloads, "workload_loop", self._reconcilers),
            (preparation_loop, "PreparationLoop", self._preparers),
        ):
            stack.enter_context(mock.patch.object(module, name, partial(self._keep, kept, getattr(module, name))))
        self._loop = stack.enter_context(_background_loop())
        clock = self.clock if self._count == 1 else WallOf(self.clock)  # replication needs its timers
        cluster = Cluster(Path(directory), clock=clock, **self.settings)
        stack.callback(lambda: self.run(self._close(cluster)))
        for name in (f"c{number + 1}" for number in range(self._count)):
            member = self.run(cluster.add(name) if cluster.members else cluster.start(name))
            self.run(member.coordinator.wait_ready())
            self._channels[name] = stack.enter_context(open_sync_channel(member.api_address, member.admin))
            self._routes[member.api_address] = self.proxies.get(name) or self.add_proxy(name, name)
        self.run(cluster.voters(*cluster.members))
        self.run(cluster.applied(max(each.store.snapshot.index for each in cluster.members.values())))
        direct, ids = self._channels["c1"], itertools.count()
        self._admin = Client(
            ["c1"],
            credentials=None,
            open_channel=lambda _: direct,
            clock=SystemClock(),
            timeout_ms=60_000,
            new_request_id=lambda: f"seed-{next(ids)}",
        )
        return cluster

    async def _close(self, cluster: Cluster) -> None:
        await cluster.close()
        for agent in self._agents.values():
            await agent.close()

    def _keep(self, kept: list[Any], create: Any, *arguments: Any, **options: Any) -> Any:
        kept.append(create(*arguments, **options))
        return kept[-1]

    def _new_ids(self, taken: Container[str], *, name: str, **_: object) -> Iterator[str]:
        used = [taken, *(agent.statuses for agent in self._agents.values())]
        ids = (f"{id_prefix(name)}-{number:05}" for number in itertools.count())
        return (each for each in ids if not any(each in known for known in used))

    # changing the state

    def settle(self) -> None:
        """Waits until the agents have obeyed their assignments, and no workload needs reconciling."""
        if self._cluster is not None and "c1" in self._cluster.members:
            self.run(eventually(self._unsettled, lambda left: not left, what="the fabric to settle"))

    def _unsettled(self) -> list[object]:
        state, reconciler, now_ms = self.first.state, self._reconcilers[0], self.first.store.now_ms()
        if behind := [name for name, agent in self._agents.items() if not agent.is_settled(state)]:
            return [*behind]
        for key, record in state.workloads.items():
            if record.preparation is not None and not (self._is_held(key, record) or record.deleting):
                return [record.preparation]
            if commands := reconciler._reconcile(state, key, now_ms, 0).commands:
                reconciler.mark(key)  # its timers do not follow the frozen clock
                return [*commands]
        return []

    def _is_held(self, key: tuple[str, str], record: Any) -> bool:
        """A preparation that only reports the progress of a pull is about to go on."""
        pull = self._preparers[0]._pulls.get(key)
        return bool(record.preparation.message) and (pull is None or record.preparation.message != pull.progress)

    def advance(self, ms: int) -> None:
        self.clock.passed_ms += ms
        self.settle()

    def call(self, service: str, method: str, **fields: Any) -> Any:
        """A write as the admin, which bypasses the proxies."""
        self.start()
        answer = self._admin.call(service, method, getattr(pb, f"{method}Request")(**fields), write=True)
        self.settle()
        return answer

    def apply(self, text: str) -> None:
        """Applies workload manifests. Unlike a command line, it can run while a command has the standard streams."""
        parsed, request = parse([Source("manifest", text)]), pb.ApplyWorkloadsRequest()
        assert not parsed.problems, parsed.problems
        for manifest in parsed.manifests:
            added = request.workloads.add()
            convert.fill(manifest.metadata, added.metadata)
            convert.fill(manifest.spec, added.spec)
        answer = self.call("Workload", "ApplyWorkloads", workloads=request.workloads)
        assert not any(each.error_code for each in answer.outcomes), answer

    def propose(self, command: Any) -> None:
        """For a command that no client's call leads to."""
        self.run(self.first.store.propose(command, actor="coordinator/c1"))
        self.settle()

    def emit(self, type: str, resource: str, description: str, *, namespace: str = "default") -> None:
        """Records a `cluster.` or `security.` event."""
        self.propose(RecordEvent(type=type, resource=resource, description=description, namespace=namespace))

    def add_node(
        self,
        name: str,
        *,
        taints: Sequence[Any] = (),
        skew_ms: int = 0,
        revision: int = 0,
        certificate_ttl_ms: int = _DAY_MS,
        **token: Any,
    ) -> None:
        """A ready node. `token` has fields of CreateTokenRequest, and `revision` is that of its stored assignments."""
        token_id = self.call("Token", "CreateToken", node_pattern=name, **token).token.id
        self._own_tokens.add(token_id)
        key = hashlib.sha256(name.encode()).hexdigest()
        self.propose(EnrollNode(token_id, name, key, key[:16], self.clock.now_ms() + certificate_ttl_ms))
        if taints:
            self.call("Node", "UpdateNode", id=name, set_taints=taints)
        agent = ScriptedAgent(name, self.clock, self.script)
        self._agents = {**self._agents, name: agent}  # the event loop may be iterating
        self.run(agent.connect(self.first.hub, skew_ms=skew_ms, revision=revision))
        self.settle()

    def disconnect(self, name: str) -> None:
        """Makes the node unreachable."""
        self.run(self._agents[name].leave())
        self.settle()

    @contextmanager
    def node(self, name: str) -> Iterator[ScriptedAgent]:
        """The node's agent, which reports the block's changes."""
        yield self._agents[name]
        self.run(self._agents[name].report())
        self.settle()

    @contextmanager
    def replica(self, replica_id: str) -> Iterator[Any]:
        """The replica's ReplicaStatus on its node, which reports the block's changes."""
        with self.node(self.first.state.replicas[replica_id].node_id) as agent:
            yield agent.statuses[replica_id]

    # reading the state: copies, as the API lists them

    def _list(self, service: str, kind: str, request: Any) -> list[Any]:
        self.start()
        return list(getattr(self._admin.call(service, f"List{kind}", request), kind.lower()))

    @property
    def revision(self) -> int:
        return self.first.store.snapshot.index

    @property
    def nodes(self) -> dict[str, Any]:
        return {each.node.id: each for each in self._list("Node", "Nodes", pb.ListNodesRequest())}

    @property
    def workloads(self) -> dict[tuple[str, str], Any]:
        return _by_key(self._list("Workload", "Workloads", pb.ListWorkloadsRequest(options=_EVERYWHERE)))

    @property
    def services(self) -> dict[tuple[str, str], Any]:
        return _by_key(self._list("Discovery", "Services", discovery_pb2.ListServicesRequest(options=_EVERYWHERE)))

    @property
    def replicas(self) -> dict[str, Any]:
        request = pb.ListReplicasRequest(options=_EVERYWHERE)
        return {each.id: each for each in self._list("Workload", "Replicas", request)}

    @property
    def tokens(self) -> dict[str, Any]:
        """Without those of `add_node`."""
        listed = self._list("Token", "Tokens", pb.ListTokensRequest())
        return {each.id: each for each in listed if each.id not in self._own_tokens}

    @property
    def users(self) -> dict[str, Any]:
        return {each.name: each for each in self._list("User", "Users", pb.ListUsersRequest())}

    @property
    def events(self) -> list[Any]:
        return self._list("Event", "Events", pb.ListEventsRequest(all_namespaces=True))


def _by_key(items: list[Any]) -> dict[tuple[str, str], Any]:
    return {(each.metadata.namespace, each.metadata.name): each for each in items}


@contextmanager
def _background_loop() -> Iterator[asyncio.AbstractEventLoop]:
    loop, stop = asyncio.new_event_loop(), asyncio.Event()

    def run() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(stop.wait())

    thread = threading.Thread(target=run, name="coordinators", daemon=True)
    thread.start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
