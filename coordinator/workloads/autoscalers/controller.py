"""Runs the autoscalers on the leader: measures their workloads' replicas, decides, scales and records the status."""

import asyncio
from collections.abc import Collection
from typing import Final

import structlog

from cloudless.coordinator.access.core.policy.admission import Denied, admitted
from cloudless.coordinator.access.core.quotas.writes import affordable_replicas
from cloudless.coordinator.core.commands import ScaleWorkload
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.usage import usage_by_node
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workloads.autoscalers.demand import measure
from cloudless.coordinator.workloads.autoscalers.state import ReportAutoscaler
from cloudless.coordinator.workloads.core.autoscaling.behavior import History
from cloudless.coordinator.workloads.core.autoscaling.decision import MEASURED, Sample, decide, is_worth_recording
from cloudless.coordinator.workloads.core.autoscaling.targets import why_inactive
from cloudless.core.model import Role
from cloudless.core.spec import ResourceAmounts
from cloudless.errors import CloudlessError
from cloudless.resources.autoscaler.model import OF_DEMAND, Autoscaler, AutoscalerStatus, metrics_of

log = structlog.get_logger(__name__)

ACTOR: Final = "system/autoscaler"
_SAMPLE_MS_MAX: Final = 5_000  # the longest period over which an agent measures


class AutoscalerLoop(LeaderLoop):
    """Evaluates all autoscalers once per `scheduler.autoscaler_period_ms`."""

    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "autoscalers")
        self._backend = backend
        self._store = backend.store
        self._period_ms = backend.config.scheduler.autoscaler_period_ms
        self._histories: dict[tuple[Key, int, str], History] = {}  # by key, creation time and workload

    def begin_term(self) -> None:
        self._histories = {}

    async def lead(self, term: int) -> float:
        """Evaluates all autoscalers once, and returns the time until the next period."""
        now_s = asyncio.get_running_loop().time
        next_s = now_s() + self._period_ms / 1000
        await self._evaluate_all(term, sample_ms=min(_SAMPLE_MS_MAX, self._period_ms // 2))
        return next_s - now_s()

    def on_bug(self, error: Exception) -> float:
        """Logs the unexpected error, and returns the delay before the next attempt."""
        log.error("autoscaler.bug", exc_info=error)
        return self._period_ms / 1000

    async def _evaluate_all(self, term: int, *, sample_ms: int) -> None:
        """Takes one sample, evaluates each active autoscaler with it, and drops the others' histories."""
        state = self._backend.state
        autoscalers = {
            key: scaler for key, scaler in state.table(Autoscaler).items() if not why_inactive(state, scaler)
        }
        present = set(map(_identity, autoscalers.values()))
        self._histories = {key: history for key, history in self._histories.items() if key in present}
        if not autoscalers:
            return
        sample = await self._sample(autoscalers.values(), sample_ms)
        for key in sorted(autoscalers):
            autoscaler = self._backend.state.table(Autoscaler).get(key)
            if autoscaler is None or why_inactive(self._backend.state, autoscaler):
                continue
            try:
                await self._evaluate(autoscaler, sample, term)
            except CloudlessError as error:  # the next period decides again
                log.info("autoscaler.refused", autoscaler="/".join(key), reason=error.reason, cause=error.message)

    async def _sample(self, autoscalers: Collection[Autoscaler], sample_ms: int) -> Sample:
        """Measures the container usage and the demand of the autoscalers' workloads over the interval."""
        state, began_at_ms = self._backend.state, self._store.now_ms()
        replicas = [
            replica
            for autoscaler in autoscalers
            if any(metric.resource not in OF_DEMAND for metric in metrics_of(autoscaler.spec))
            for replica in state.replicas_of(autoscaler.metadata.namespace, autoscaler.spec.workload)
            if replica.status.phase in MEASURED and not replica.stopping
        ]
        answers, demand = await asyncio.gather(
            usage_by_node(self._backend.hub, replicas, interval_ms=sample_ms),
            measure(self._backend, autoscalers, interval_ms=sample_ms),
        )
        used = {
            (usage.replica_id, usage.container): ResourceAmounts(max(0, usage.cpu_millis), max(0, usage.memory_bytes))
            for answer in answers
            for usage in answer.containers
            if not usage.error and usage.replica_id in answer.replica_ids  # a node may report only on its own replicas
        }
        return Sample(used, began_at_ms, demand)

    async def _evaluate(self, autoscaler: Autoscaler, sample: Sample, term: int) -> None:
        """Decides one autoscaler's replica count, scales its workload if allowed, and records the status."""
        state, metadata, identity = self._backend.state, autoscaler.metadata, _identity(autoscaler)
        monotonic_ms = self._backend.clock.monotonic_ms()
        decision = decide(
            state, autoscaler, sample, self._histories.get(identity, History()), monotonic_ms=monotonic_ms
        )
        self._histories[identity] = decision.history
        record = state.workloads[metadata.namespace, autoscaler.spec.workload]
        count, message, because = decision.replicas, decision.message, ""
        allowed, why = affordable_replicas(state, record, count)
        if why:
            count, message = allowed, f"cannot scale to {count}: it {why}"
        if count != record.spec.replicas:
            scale = ScaleWorkload(metadata.namespace, autoscaler.spec.workload, count)
            try:
                scale = admitted(state, scale, ACTOR, lambda: Role.OPERATOR, self._store.now_ms)
            except Denied as denial:
                count, message = record.spec.replicas, f"cannot scale to {count}: {denial.message}"
            else:
                await self._store.propose(scale, actor=ACTOR, term=term)
                change = count - record.spec.replicas
                self._histories[identity] = decision.history.with_change(change, now_ms=monotonic_ms)
                because = decision.because
        status = AutoscalerStatus(count, decision.current, message, self._store.now_ms())
        if because or is_worth_recording(autoscaler.status, status):
            report = ReportAutoscaler(metadata.namespace, metadata.name, autoscaler.revision, status, because)
            await self._store.propose(report, actor=ACTOR, term=term)


def _identity(autoscaler: Autoscaler) -> tuple[Key, int, str]:
    """Returns the key of an autoscaler's history: its own key, its creation time and its workload."""
    return (autoscaler.metadata.namespace, autoscaler.metadata.name), autoscaler.created_at_ms, autoscaler.spec.workload
