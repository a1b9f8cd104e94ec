"""Compares the attempts that a run wants with the jobs that it has. Pure."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.jobs import survivors
from cloudless.coordinator.workflows.jobs.jobs import name_of, placement_hints
from cloudless.coordinator.workflows.runs.index import JOB, bucket_of
from cloudless.coordinator.workloads.core.records import retries, suspension
from cloudless.core.model import Replica, ReplicaPhase, RunPhase, WorkloadRecord
from cloudless.core.nodes.platforms import PLATFORM_MISSING
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph, Node
from cloudless.workflow.engine.model.run import Run, Stage, Token
from cloudless.workflow.engine.values import json_values


@dataclass(frozen=True, slots=True)
class Create:
    name: str
    token: Token


@dataclass(frozen=True, slots=True)
class Remove:
    name: str


@dataclass(frozen=True, slots=True)
class GiveUp:
    """Ends an attempt, so that the step no longer waits for this job."""

    name: str
    event: events.Lose


@dataclass(frozen=True, slots=True)
class SetClock:
    """Starts or suspends the step's timeout, which counts only while a copy of it runs."""

    name: str
    event: events.Begin | events.Suspend


@dataclass(frozen=True, slots=True)
class Annotate:
    """Replaces the job's hints: more is known about the nodes of a fan-out, or an early job's attempt has begun."""

    name: str
    hints: dict[str, str]


Action = Create | Remove | GiveUp | SetClock | Annotate


def plan(state: State, namespace: str, live: tuple[Graph, Run] | None, names: Collection[str]) -> Iterator[Action]:
    """Yields the actions that make a run's jobs match its attempts. `names` are the jobs whose `spec.step` names the
    run. `live` is None if the run has ended."""
    wanted: dict[tuple[int, int], Token] = {}
    surviving: set[tuple[int, int]] = set()
    if live is not None:
        for candidate in live[1].tokens.values():
            if bucket_of(live[0], namespace, candidate) == (JOB,):
                wanted[candidate.id, candidate.attempt] = candidate
            if candidate.survivors and candidate.stage is Stage.ATTEMPT:
                surviving.update((candidate.id, attempt) for attempt in candidate.survivors)
    unwanted = []
    for name in names:
        job = state.workloads[namespace, name]
        assert job.spec.step is not None
        if live is not None and retries.is_early(job):
            continue  # see `early`
        attempt = (job.spec.step.token, job.spec.step.attempt)
        token = wanted.pop(attempt, None)
        if token is None and attempt not in surviving:
            unwanted += [] if job.deleting else [Remove(name)]
        elif why := loss(state, job):
            yield _give_up(name, *attempt, why)
        elif token is not None and live is not None and (action := _follow(state, live, token, job)) is not None:
            yield action
    for token in wanted.values():
        assert live is not None
        name = name_of(live[1], token)
        if (namespace, name) not in state.workloads:
            yield Create(name, token)
        elif not (name in names and retries.is_early(state.workloads[namespace, name])):
            yield _give_up(name, token.id, token.attempt, f"another workload has the name {name}")
    yield from unwanted  # last, so that they do not delay the next step


def _follow(state: State, live: tuple[Graph, Run], token: Token, job: WorkloadRecord) -> Action | None:
    """Returns the next action for the current attempt's job, which is not lost, or None."""
    namespace, name = job.metadata.namespace, job.metadata.name
    placed = (replica for replica in state.replicas_of(namespace, name) if replica.node_id)
    own = next((replica for replica in placed if replica.stop_reason != PLATFORM_MISSING), None)
    if own is not None and job.runs and (why := _suspension(state, job, own, live[0].nodes[token.node])):
        return _give_up(name, token.id, token.attempt, why, survives=True)
    if token.pending or token.deadline_ms or token.remaining_ms:
        copies = survivors.copies(state, namespace, live[1], token) if token.survivors else [own] if own else []
        begun = list(filter(_has_begun, copies))
        stopped = bool(begun) and all(suspension.stops_clock(state, replica) for replica in begun)
        if token.pending and begun and (not stopped or own in begun):
            return SetClock(name, events.Begin(token.id, token.attempt))
        if token.deadline_ms if stopped else token.remaining_ms:
            return SetClock(name, events.Suspend(token.id, token.attempt, stopped))
    if own is None:
        hints = placement_hints(live[1], token)
        if hints.get(retries.SUSPECTS) != job.metadata.annotations.get(retries.SUSPECTS):
            return Annotate(name, hints)
    return None


def _suspension(state: State, job: WorkloadRecord, replica: Replica, step: Node) -> str:
    """Returns why the step no longer waits for this replica alone, or "" if it does. A step that must not run twice
    waits for the end of a pause, and has an incident while its node is away."""
    reason = job.runs[0].reason
    if not reason or not suspension.is_suspended(state, replica):
        return ""
    away = not state.is_ready(replica.node_id)
    if not (away if step.incident_on_loss else reason == suspension.REPLACEABLE):
        return ""
    return f"node {replica.node_id} {'was lost' if away else 'is paused'}; the attempt goes on if the node returns"


def _has_begun(replica: Replica) -> bool:
    """Returns whether any of the replica's containers has started, including an init container."""
    return replica.status.phase is ReplicaPhase.RUNNING or any(
        container.started_at_ms for container in replica.status.containers
    )


def _give_up(name: str, token: int, attempt: int, why: str, *, survives: bool = False) -> GiveUp:
    """Returns the action that abandons the named job and marks its attempt as lost."""
    return GiveUp(name, events.Lose(token, attempt, why, json_values.encode({"job": name}), survives))


def loss(state: State, job: WorkloadRecord) -> str:
    """Returns why the job can no longer give a result, or an empty string. The workload reconciler ends the run of a
    step's job only if it has lost its replica."""
    if job.deleting:
        return "its job was deleted"
    if not job.runs or job.runs[0].phase is RunPhase.RUNNING:
        return ""
    replicas = state.replicas_of(job.metadata.namespace, job.metadata.name)
    node = next((f"node {replica.node_id}" for replica in replicas if replica.node_id), "its node")
    reason = job.runs[0].reason
    return f"{node} was lost" if reason == "NodeLost" else f"it was stopped on {node}: {reason}"
