"""Decides when a node may start: trigger rules over `needs`, and joins over edges."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.workflow.engine.model import dag_files
from cloudless.workflow.engine.model.graph import Graph, Join, Node, Trigger
from cloudless.workflow.engine.model.run import STEP_STATE, Stage, StepState, Token

_FAILED: Final = (StepState.FAILED, StepState.UPSTREAM_FAILED)
_WANT_SUCCESS: Final = (
    Trigger.ALL_SUCCEEDED,
    Trigger.ONE_SUCCEEDED,
    Trigger.NONE_FAILED,
    Trigger.NONE_FAILED_ONE_SUCCEEDED,
)
_STRICT: Final = (Trigger.ALL_SUCCEEDED, Trigger.NONE_FAILED, Trigger.NONE_FAILED_ONE_SUCCEEDED)


def triggered(trigger: Trigger, states: Sequence[str | None]) -> StepState | None:
    """Returns the state that a step takes, given those of the steps that it needs, or None if it must wait."""
    succeeded = sum(state == StepState.SUCCEEDED for state in states)
    failed = sum(state in _FAILED for state in states)
    skipped = sum(state == StepState.SKIPPED for state in states)
    at_once = {
        Trigger.ALWAYS: True,
        Trigger.ONE_SUCCEEDED: succeeded,
        Trigger.ONE_FAILED: failed,
        Trigger.ONE_DONE: succeeded or StepState.FAILED in states,
    }
    if not states or at_once.get(trigger):
        return StepState.RUNNING
    if any(state in (None, StepState.RUNNING) for state in states):
        return None
    none_failed = succeeded + skipped == len(states)
    after_all = {
        Trigger.ALL_DONE: True,
        Trigger.ALL_SUCCEEDED: succeeded == len(states),
        Trigger.ALL_FAILED: failed == len(states),
        Trigger.ALL_SKIPPED: skipped == len(states),
        Trigger.NONE_FAILED: none_failed,
        Trigger.NONE_FAILED_ONE_SUCCEEDED: none_failed and succeeded,
        Trigger.NONE_SKIPPED: not skipped,
        Trigger.ALL_DONE_ONE_SUCCEEDED: succeeded and not skipped,  # as in Airflow, a skipped step is not done
    }
    if after_all.get(trigger):
        return StepState.RUNNING
    wants_success = trigger in _WANT_SUCCESS or (trigger is Trigger.ALL_DONE_ONE_SUCCEEDED and not skipped)
    return StepState.UPSTREAM_FAILED if failed and wants_success else StepState.SKIPPED


def decided(graph: Graph, node: Node, values: Mapping[str, str]) -> StepState | None:
    """Returns a node's state like `triggered`, from the values of its scope. As in Airflow, a task needs all of its
    setups to have succeeded whatever its trigger rule, and a teardown needs one."""
    state = triggered(node.trigger, [values.get(STEP_STATE + need) for need in node.needs])
    if state is None or node.trigger is Trigger.ALWAYS:
        return state
    setups = [values.get(STEP_STATE + setup) for setup in dag_files.setups_of(node)]
    if StepState.SUCCEEDED in setups and dag_files.stated(node, dag_files.ROLE) == dag_files.TEARDOWN:
        return None if _is_still_used(graph, node, values) else state
    if any(setup in _FAILED for setup in setups):
        return StepState.UPSTREAM_FAILED
    return StepState.SKIPPED if StepState.SKIPPED in setups else state


def _is_still_used(graph: Graph, teardown: Node, values: Mapping[str, str]) -> bool:
    """Returns whether a task between the teardown and its setups is unfinished, as it can be after a clear."""
    before, todo = set[str](), [teardown.id]
    for name in todo:
        todo += (new := set(graph.nodes[name].needs) - before)
        before |= new
    unfinished = (graph.nodes[name] for name in before if values.get(STEP_STATE + name) in (None, StepState.RUNNING))
    setups = set(dag_files.setups_of(teardown))
    return any(setups.intersection(dag_files.setups_of(node)) for node in unfinished)


def waiting_for(graph: Graph, node: Node) -> list[Node]:
    """Returns the steps that the node's end may decide: its dependents, and the teardowns of its setups."""
    after_setups = (dependent for setup in dag_files.setups_of(node) for dependent in graph.dependents.get(setup, ()))
    return [
        *graph.dependents.get(node.id, ()),
        *(dependent for dependent in after_setups if dependent.trigger is Trigger.ALL_DONE),
    ]


def doomed(graph: Graph, states: Mapping[str, str | None]) -> set[str]:
    """Returns the waiting steps, whose state is None, that a failure is certain to keep from starting."""
    found, todo = set[str](), [name for name, state in states.items() if state in _FAILED]
    for name in todo:
        for node in graph.dependents.get(name, ()):
            if node.trigger in _STRICT and states.get(node.id, "") is None and node.id not in found:
                found.add(node.id)
                todo.append(node.id)
    return found


def joined(graph: Graph, node: Node, siblings: Sequence[Token]) -> list[Token]:
    """Returns the tokens that pass the join together, one for each edge, or none if it must wait. `siblings` are all
    tokens of its scope."""
    arrived: dict[str, Token] = {}
    for token in siblings:
        if token.node == node.id and token.stage is Stage.JOIN:
            arrived.setdefault(token.via, token)
    incoming = graph.incoming[node.id]
    missing = [source for key, source in incoming.items() if key not in arrived]
    if missing and node.join is Join.ALL:
        return []
    # BPMN 2.0, 13.3.2: wait for a token that can reach an empty edge, unless it can also reach a filled one.
    for token in siblings if missing else ():
        if token.node != node.id and any(token.node in graph.upstream(source, node.id) for source in missing):
            filled = (incoming[key] for key in arrived)
            if not any(token.node in graph.upstream(source, node.id) for source in filled):
                return []
    return list(arrived.values())
