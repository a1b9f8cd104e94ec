"""Decides when a node may start: trigger rules over `needs`, and joins over edges."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.workflow.engine.model.graph import Graph, Join, Node, Trigger
from cloudless.workflow.engine.model.run import Stage, StepState, Token

_FAILED: Final = (StepState.FAILED, StepState.UPSTREAM_FAILED)
_WANT_SUCCESS: Final = (
    Trigger.ALL_SUCCEEDED,
    Trigger.ONE_SUCCEEDED,
    Trigger.NONE_FAILED,
    Trigger.NONE_FAILED_ONE_SUCCEEDED,
)


def triggered(trigger: Trigger, states: Sequence[str | None]) -> StepState | None:
    """The state that a step takes, given those of the steps that it needs; None: it must wait."""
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


def joined(graph: Graph, node: Node, siblings: Sequence[Token]) -> list[Token]:
    """The tokens that pass the join together, one for each edge; empty: it must wait. `siblings` are all tokens of
    its scope."""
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
