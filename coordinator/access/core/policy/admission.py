"""Checks a command against the policies in a state, before the command is proposed (admission control)."""

from collections.abc import Callable, Iterable

from cloudless.coordinator.access.core.policy import grants
from cloudless.coordinator.access.core.policy.evaluation import Decision
from cloudless.coordinator.access.core.policy.messages import REMEDY, Denied, denied
from cloudless.coordinator.access.core.policy.placement import policies_of
from cloudless.coordinator.core.commands import ControlRollout, PutWorkload, RestartWorkload, ScaleWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.core.model import Replica, RolloutAction, WorkloadRecord
from cloudless.core.policy import Admission, Policy
from cloudless.core.quick import replace
from cloudless.core.rules.exec_user import spec_as
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.resources.hostgrant.rights import needs_of

__all__ = ["Denied", "admit_exec", "admitted"]


def admitted[C](
    state: State,
    command: C,
    actor: str,
    role: Callable[[], str],
    now_ms: Callable[[], int],
    beside: Iterable[grants.Workload] = (),
) -> C:
    """Returns the command with its `Admission` attached. A command is returned unchanged if no policy covers it or it
    will be rejected for another reason. `role` returns the actor's highest role in the workload's namespace.

    Raises Denied (reason PolicyDenied), which names policies, rules and fields. Its remedy grants the host access that
    the workload and those of its app in `beside` lack.
    """
    policies_revision = state.epoch(Policy)
    if not policies_revision and not (isinstance(command, PutWorkload) and needs_of(command.spec)):
        return command
    record = None
    match command:
        case PutWorkload():
            metadata, spec, revision = command.metadata, command.spec, 0
        case ScaleWorkload():
            record = state.workloads.get((command.namespace, command.name))
            if record is None or command.replicas <= record.spec.replicas:
                return command
            spec = replace(record.spec, replicas=command.replicas)
        case RestartWorkload():
            record = state.workloads.get((command.namespace, command.name))
            if record is None:
                return command
            spec = record.spec
        case ControlRollout() if command.action is RolloutAction.UNDO:
            record = state.workloads.get((command.namespace, command.name))
            found = None if record is None else _undone(state, record, command.to_generation, now_ms())
            if record is None:
                return command
            # attach an admission anyway, or apply would report a policy error instead of the real cause
            if found is None:
                return replace(command, admission=Admission(policies_revision, record.revision))
            generation, spec = found
            # pin the checked generation, so that apply cannot choose another
            command = replace(command, to_generation=generation)
        case _:
            return command
    if record is not None:
        metadata, revision = record.metadata, record.revision
    policies = policies_of(state)
    decision = policies.of_spec(metadata.namespace, spec)
    if decision is None:
        decision = policies.evaluate(metadata, spec, actor=actor, role=role())
    decision = grants.with_grants(state, metadata, spec, decision)
    if decision.denials:
        remedy = _remedy(state, decision, (metadata, spec), beside)
        # The fields of a translated workload are not those of the user's Compose file.
        lacks_grant = COMPOSE_SERVICE in metadata.labels and not decision.firm and remedy != REMEDY
        raise denied(metadata.namespace, metadata.name, decision.denials, remedy=remedy, lacks_grant=lacks_grant)
    if not policies_revision:
        return command
    return replace(command, admission=Admission(policies_revision, revision, decision.audits))


def admit_exec(state: State, replica: Replica, container: str, user: str, *, actor: str, role: str) -> None:
    """Raises Denied if policies forbid the container to run as `user`, and InvalidArgument if that is no user.
    Findings that the replica has anyway, as under a later policy, do not count."""
    metadata, spec = state.workloads[replica.namespace, replica.workload].metadata, state.spec_of(replica)
    assert spec is not None
    name, policies = container or spec.containers[0].name, policies_of(state)
    before, after = (
        policies.evaluate(metadata, spec_as(spec, name, login), actor=actor, role=role).firm for login in ("", user)
    )
    if found := tuple(finding for finding in after if finding not in before):
        error = denied(metadata.namespace, metadata.name, found)
        error.remedy = "run the command as a user that the policy allows"
        raise error


def _remedy(state: State, decision: Decision, workload: grants.Workload, beside: Iterable[grants.Workload]) -> str:
    """Returns the advice for a denied workload, including the host grant that would help, if any."""
    if decision.denials == decision.firm or workload[1].step or workload[1].batch:  # a step's name is not known ahead
        return REMEDY
    firm = f"no grant lifts policy {decision.firm[0].policy}, so {REMEDY}. Besides, " if decision.firm else ""
    return firm + grants.advice(state, workload, beside)


def _undone(state: State, record: WorkloadRecord, to_generation: int, now_ms: int) -> tuple[int, WorkloadSpec] | None:
    """Returns the generation that an undo returns to and the resulting spec, or None if there is no such generation."""
    if to_generation:
        target = rollouts.revision_of(record, to_generation)
    else:
        held = state.replicas_of(record.metadata.namespace, record.metadata.name)
        target = rollouts.undo_target(record, rollouts.progress_of(record, held, now_ms=now_ms))
    return None if target is None else (target.generation, rollouts.spec_as_of(record, target))
