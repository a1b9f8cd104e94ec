"""Compares the attempts that a run wants with the jobs that it has. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import TypeAlias

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.jobs.jobs import name_of
from cloudless.coordinator.workflows.runs.index import JOB, bucket_of
from cloudless.core.model import Replica, ReplicaPhase, RunPhase, WorkloadRecord
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run, Token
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
    """No result will come from this job."""

    name: str
    event: events.Lose


@dataclass(frozen=True, slots=True)
class StartClock:
    """The job has begun to run, so the step's timeout counts from now."""

    name: str
    event: events.Begin


Action: TypeAlias = Create | Remove | GiveUp | StartClock


def plan(state: State, namespace: str, live: tuple[Graph, Run] | None, names: Iterable[str]) -> Iterator[Action]:
    """`names`: of the jobs whose `spec.step` names the run. `live` is None if the run has ended."""
    wanted: dict[tuple[int, int], Token] = {}
    if live is not None:
        tokens = (each for each in live[1].tokens.values() if bucket_of(live[0], namespace, each) == (JOB,))
        wanted = {(token.id, token.attempt): token for token in tokens}
    unwanted = []
    for name in names:
        job = state.workloads[namespace, name]
        assert job.spec.step is not None
        token = wanted.pop((job.spec.step.token, job.spec.step.attempt), None)
        if token is None and not job.deleting:
            unwanted.append(Remove(name))
        elif token is not None and (why := _loss(state, job)):
            yield _give_up(name, token, why)
        elif token is not None and token.pending and any(map(_has_begun, state.replicas_of(namespace, name))):
            yield StartClock(name, events.Begin(token.id, token.attempt))
    for token in wanted.values():
        assert live is not None
        name = name_of(live[1], token)
        if (namespace, name) in state.workloads:
            yield _give_up(name, token, f"another workload has the name {name}")
        else:
            yield Create(name, token)
    yield from unwanted  # last, so that they do not delay the next step


def _has_begun(replica: Replica) -> bool:
    """An init container counts."""
    return replica.status.phase is ReplicaPhase.RUNNING or any(each.started_at_ms for each in replica.status.containers)


def _give_up(name: str, token: Token, why: str) -> GiveUp:
    return GiveUp(name, events.Lose(token.id, token.attempt, why, json_values.encode({"job": name})))


def _loss(state: State, job: WorkloadRecord) -> str:
    """The workload reconciler ends the run of a step's job only if it has lost its replica."""
    if job.deleting:
        return "its job was deleted"
    if not job.runs or job.runs[0].phase is RunPhase.RUNNING:
        return ""
    replicas = state.replicas_of(job.metadata.namespace, job.metadata.name)
    node = next((f"node {each.node_id}" for each in replicas if each.node_id), "its node")
    reason = job.runs[0].reason
    return f"{node} was lost" if reason == "NodeLost" else f"it was stopped on {node}: {reason}"
