"""Keeps a built-in worker in each namespace that has tasks for one. Runs on the leader.

The worker is admitted and placed like any workload. If it cannot start, its tasks become incidents that say why. A
workload of its name that a user applied is neither changed nor removed.

An idle worker is scaled to zero first, and deleted once its replicas have ended. A deletion cannot be undone and waits
for each replica's node, so new tasks would have no worker while such a node is away.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import structlog

from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.core.commands import DeleteWorkload, PutWorkload, ScaleWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import BUILTIN, LEASED, Entry, bucket_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core import spec as s
from cloudless.core.model import ReplicaPhase, Role, WorkloadRecord
from cloudless.core.rules import defaults
from cloudless.errors import CloudlessError, PermissionDenied
from cloudless.workflow.engine.model import builtin, events
from cloudless.workflow.engine.model.graph import Executor
from cloudless.workflow.engine.model.run import Failure

log = structlog.get_logger(__name__)

ACTOR: Final = "system/workflows"
MANAGED: Final = "cloudless.dev/managed-by"  # a label
UNAVAILABLE: Final = "WorkerUnavailable"
IDLE_MS: Final = 300_000
PATIENCE_MS: Final = 600_000  # for a worker that may still come: its node may be asleep or full
OBSTACLE_MS: Final = 30_000  # for one that has no suitable node, or is refused
PERIOD_S: Final = 1.0
_NOBODY: Final = 65534

SPEC: Final = defaults.spec_of(
    s.WorkloadSpec(
        replicas=1,
        containers=(
            s.Container(
                name="worker",
                image=builtin.IMAGE,
                image_pull_policy=s.ImagePullPolicy.NEVER,
                resources=s.Resources(
                    requests=s.ResourceAmounts(cpu_millis=50, memory_bytes=64 * 2**20),
                    limits=s.ResourceAmounts(cpu_millis=500, memory_bytes=256 * 2**20),
                ),
            ),
        ),
        security_context=s.SecurityContext(
            run_as_non_root=True,
            run_as_user=_NOBODY,
            run_as_group=_NOBODY,
            read_only_root_filesystem=True,
            capabilities=s.Capabilities(drop=("ALL",)),
        ),
        disruption=s.Disruption(offline_grace_ms=10_000),  # it has no state, and leases make a second one harmless
        termination=s.Termination(grace_period_ms=30_000),
        service_account=builtin.NAME,
    )
)


@dataclass(slots=True)
class _Namespace:
    busy_ms: int  # when it last had a task
    served_ms: int  # when it last had a leased task, or no queued one


class WorkerController(LeaderLoop):
    def __init__(self, engine: RunEngine) -> None:
        super().__init__(engine.store, "builtin-workers", prepare=engine.index.settle)
        self._engine, self._store = engine, engine.store
        self._namespaces: dict[str, _Namespace] = {}  # with tasks or a worker; only on the leader
        self._survey = True
        engine.index.on_run.append(self._on_run)

    def end_term(self) -> None:
        self._survey = True

    def _on_run(self, namespace: str, _run_id: int, added: Collection[Entry]) -> None:
        """Records activity of built-in tasks in the namespace, and wakes the loop for a new namespace."""
        for bucket, _ in added:
            if bucket in (_queued_bucket(namespace), _leased_bucket(namespace)) and self.leading:
                now_ms = self._store.now_ms()
                if namespace not in self._namespaces:
                    self._namespaces[namespace] = _Namespace(now_ms, now_ms)
                    self.wake()
                self._namespaces[namespace].busy_ms = now_ms
                if bucket[0] == LEASED:
                    self._namespaces[namespace].served_ms = now_ms

    async def lead(self, term: int) -> float | None:
        """Reconciles each namespace's worker once, and returns the delay to the next pass, or `None`."""
        if self._survey:
            self._survey, now_ms = False, self._store.now_ms()
            self._namespaces = {name: _Namespace(now_ms, now_ms) for name in self._concerned()}
        for namespace, known in list(self._namespaces.items()):
            try:
                await self._reconcile(namespace, known)
            except CloudlessError as error:  # the next period decides again
                log.warning("workflows.worker_delayed", namespace=namespace, cause=error.message)
        return PERIOD_S if self._namespaces else None

    def _concerned(self) -> list[str]:
        """Returns the namespaces that have a managed worker or queued built-in tasks."""
        workloads = self._store.snapshot.state.workloads
        workers = (key[0] for key in workloads if key[1] == builtin.NAME and _is_managed(workloads[key]))
        return sorted({*workers, *(bucket[1] for bucket in self._engine.index.buckets(BUILTIN))})

    async def _reconcile(self, namespace: str, known: _Namespace) -> None:
        """Starts the worker for queued tasks, stops it when idle, and fails tasks that it cannot serve."""
        state, now_ms, index = self._store.snapshot.state, self._store.now_ms(), self._engine.index
        queued, leased = bool(index.members(_queued_bucket(namespace))), bool(index.members(_leased_bucket(namespace)))
        record = state.workloads.get((namespace, builtin.NAME))
        if queued or leased:
            known.busy_ms = now_ms
        if leased or not queued:
            known.served_ms = now_ms
        if queued:
            waited_ms = now_ms - known.served_ms
            if waited_ms >= OBSTACLE_MS and not _has_capable_node(state):
                await self._give_up(namespace, f"it needs a node that runs containers and has {builtin.FEATURE}")
            elif waited_ms >= PATIENCE_MS and record is not None:
                await self._give_up(namespace, _status(state, record))
            if record is None:
                await self._start(state, namespace, known, revision=0)
            elif _is_managed(record) and not record.spec.replicas and not record.deleting:
                await self._start(state, namespace, known, revision=record.revision)
        elif record is None or not _is_managed(record):
            del self._namespaces[namespace]
        elif now_ms - known.busy_ms >= IDLE_MS and not record.deleting:
            await self._stop(state, record)

    async def _stop(self, state: State, record: WorkloadRecord) -> None:
        """Scales an idle worker to zero, and deletes it once its replicas have ended."""
        key = record.metadata.namespace, builtin.NAME
        if record.spec.replicas:
            await self._store.propose(ScaleWorkload(*key, 0), actor=ACTOR, term=self.term)
        elif all(
            not replica.node_id or replica.status.phase is ReplicaPhase.LOST for replica in state.replicas_of(*key)
        ):
            await self._store.propose(DeleteWorkload(*key), actor=ACTOR, term=self.term)

    async def _start(self, state: State, namespace: str, known: _Namespace, *, revision: int) -> None:
        """Proposes the worker's workload, and fails the queued tasks if it is denied or keeps failing."""
        metadata = s.Metadata(builtin.NAME, namespace, labels={"app": builtin.NAME, MANAGED: "workflows"})
        try:
            put = PutWorkload(metadata, SPEC, revision)
            put = admitted(state, put, ACTOR, lambda: Role.OPERATOR, self._store.now_ms)
            await self._store.propose(put, actor=ACTOR, term=self.term)
        except CloudlessError as error:
            if not isinstance(error, PermissionDenied) and self._store.now_ms() - known.served_ms < OBSTACLE_MS:
                raise
            await self._give_up(namespace, error.message)

    async def _give_up(self, namespace: str, cause: str) -> None:
        """Turns the namespace's queued built-in tasks into incidents that name the cause."""
        failure = Failure(UNAVAILABLE, f"the built-in worker cannot start: {cause}")

        def decide(transaction: Transaction) -> None:
            """Fails the namespace's queued built-in tasks as incidents, until the transaction is full."""
            for _, run_id, token_id in self._engine.index.members(_queued_bucket(namespace)):
                if transaction.full:
                    break
                run = transaction.run(namespace, run_id)
                if run is None or (token := run.tokens.get(token_id)) is None:
                    continue
                if bucket_of(transaction.graph(run), namespace, token) == _queued_bucket(namespace):
                    transaction.send(namespace, run_id, events.Fail(token_id, token.attempt, failure, incident=True))

        await self._engine.transact(decide, namespace=namespace, linearizable=False)


def _queued_bucket(namespace: str) -> tuple[str, ...]:
    return BUILTIN, namespace


def _leased_bucket(namespace: str) -> tuple[str, ...]:
    return LEASED, namespace, Executor.BUILTIN.value


def _is_managed(record: WorkloadRecord) -> bool:
    return record.metadata.labels.get(MANAGED) == "workflows"


def _has_capable_node(state: State) -> bool:
    return any(node.device.has_feature(builtin.FEATURE) for node in state.nodes.values())


def _status(state: State, record: WorkloadRecord) -> str:
    """Returns why the worker takes no tasks."""
    namespace = record.metadata.namespace
    if not builtin.is_worker(builtin.NAME, record.spec):
        return f"workload {builtin.NAME} lacks the image {builtin.IMAGE} or the serviceAccount {builtin.NAME}"
    causes = (
        text
        for replica in state.replicas_of(namespace, builtin.NAME)
        for text in (
            *(container.message or container.reason for container in replica.status.containers),
            replica.status.message if replica.node_id else replica.placement.summary,
        )
    )
    cause = next(filter(None, causes), "it takes no tasks")
    return f"{cause}; see `cloudlessctl describe workload {builtin.NAME} -n {namespace}`"
