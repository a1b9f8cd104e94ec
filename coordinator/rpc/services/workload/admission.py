"""Implements admission control, which evaluates policies before a workload command is proposed.

The command records the policy revision that admitted it. If the policies or the workload change before it is applied,
it is rejected and evaluated again. A retry of an accepted write gets the first result, even if policies have changed.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import structlog

from cloudless.aio import work_pool
from cloudless.coordinator.access.core.policy.admission import Denied, admitted
from cloudless.coordinator.access.core.policy.messages import format_finding
from cloudless.coordinator.access.core.rbac import EVERYWHERE, highest
from cloudless.coordinator.core.commands import PutWorkload, RecordEvent
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import Principal, current
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.core.model import Severity
from cloudless.core.policy import Policy, PolicyFinding
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, Conflict
from cloudless.observe.counters import LoopCounter

if TYPE_CHECKING:
    from cloudless.coordinator.core.outcome import ApplyResult

EVALUATIONS = LoopCounter(
    "cloudless_policy_evaluations_total",
    "Writes that policies were asked about.",
    ["result"],
    zeros=("allowed", "audited", "denied"),
)

log = structlog.get_logger(__name__)

_ATTEMPTS: Final = 5
_EVENT_TIMEOUT_S: Final = 1.0  # the longest that a denial waits for its event to be recorded
_EVENT_INTERVAL_MS: Final = 60_000  # minimum time between events for the same denial
_REPORTED_MAX: Final = 1024


class Admissions:
    """Evaluates policies for one coordinator. `_reported_at_ms` rate-limits the events for repeated denials."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._reported_at_ms: dict[tuple[str, str], int] = {}

    async def write(
        self,
        command: Any,
        namespace: str,
        *,
        suffix: str = "",
        erase_data: bool = False,
        beside: Sequence[PutWorkload] = (),
    ) -> ApplyResult:
        """Writes a command as `Backend.write` does, once policies admit it. Raises PermissionDenied (PolicyDenied)
        where they deny it, and without `erase_data` FailedPrecondition (DataAtStake)."""
        backend = self._backend
        for attempt in range(_ATTEMPTS):
            state, decided, numbered = backend.state, command, f"{suffix}#{attempt}" if attempt else suffix
            if not backend.remembers(numbered):
                try:
                    decided = await self.decided(state, command, namespace, beside)
                except Denied as denial:
                    await self.report_denial(denial, namespace)
                    raise
                if not erase_data:
                    await refuse_erasure(self._backend, decided)
            try:
                return await backend.write(decided, suffix=numbered)
            except Conflict as error:
                if error.reason != DECIDED_BEFORE or attempt == _ATTEMPTS - 1:
                    raise
        raise AssertionError("unreachable")

    async def decided(self, state: State, command: Any, namespace: str, beside: Sequence[PutWorkload] = ()) -> Any:
        """Evaluates the state's policies for the current caller, and returns the command with its admission. Raises
        Denied, whose remedy also covers the workloads `beside` it in the same request."""
        caller = current().caller
        try:
            role, now_ms = partial(role_in, caller, namespace), self._backend.store.now_ms
            others = ((put.metadata, put.spec) for put in beside)
            decide = partial(admitted, state, command, caller.actor, role, now_ms, others)
            done = await work_pool.compute(namespace, decide) if state.table(Policy) else decide()
        except Denied:
            EVALUATIONS.inc("denied")
            raise
        if (admission := getattr(done, "admission", None)) is not None:
            EVALUATIONS.inc("audited" if admission.audits else "allowed")
        return done

    async def report_denial(self, denial: Denied, namespace: str) -> None:
        """Logs a denial and records its event. Best effort, because the denial must not wait for a leader."""
        caller, first = current().caller, denial.findings[0]
        log.warning("policy.denied", caller=caller.actor, workload=denial.what, policy=first.policy, rule=first.rule)
        now_ms = self._backend.clock.monotonic_ms()
        key = (caller.actor, denial.what)
        before = self._reported_at_ms.get(key)
        if before is not None and now_ms - before < _EVENT_INTERVAL_MS:
            return
        if len(self._reported_at_ms) >= _REPORTED_MAX:
            self._reported_at_ms.clear()
        self._reported_at_ms[key] = now_ms
        await self._record(violation(denial.what, namespace, denial.findings, denial.message))

    async def report_audits(self, what: str, namespace: str, findings: Sequence[PolicyFinding]) -> None:
        """Records the first finding as an event, for a command that does not carry its findings. Best effort."""
        event = violation(what, namespace, findings, format_finding(findings[0]))
        await self._record(replace(event, type="security.policy_audit"))

    async def _record(self, event: RecordEvent) -> None:
        """Proposes the event, and only logs a warning if that fails or times out."""
        try:
            async with asyncio.timeout(_EVENT_TIMEOUT_S):
                await self._backend.store.propose(event, actor=current().caller.actor)
        except (CloudlessError, TimeoutError) as error:
            log.warning("policy.denial_not_recorded", cause=str(error) or "it took too long")


def violation(what: str, namespace: str, findings: Sequence[PolicyFinding], text: str) -> RecordEvent:
    """Returns the command that records a policy violation event for the first finding."""
    first = findings[0]
    return RecordEvent(
        type="security.policy_violation",
        severity=Severity.WARNING,
        resource=what[:200],
        namespace=namespace,
        description=text[:900],
        metadata={"policy": first.policy, "rule": first.rule, "field": first.field[:200]},
    )


def role_in(caller: Principal, namespace: str) -> str:
    """Returns the highest role of the caller in the namespace; empty for none."""
    role = highest(caller.bindings, namespace or EVERYWHERE)
    return "" if role is None else str(role)
