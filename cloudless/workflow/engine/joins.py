"""Decides when a node may start: trigger rules over `needs`, and joins over edges."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.workflow.engine.graph import Graph, Join, Node, Trigger
from cloudless.workflow.engine.run import Stage, StepState, Token

_FAILED: Final = (StepState.FAILED, StepState.UPSTREAM_FAILED)


def triggered(trigger: Trigger, states: Sequence[str | None]) -> StepState | None:
    """The state that a step takes, given those of the steps that it needs; None: it must wait."""
    succeeded = sum(state == StepState.SUCCEEDED for state in states)
    failed = sum(state in _FAILED for state in states)
    if not states or (trigger is Trigger.ONE_SUCCEEDED and succeeded) or (trigger is Trigger.ONE_FAILED and failed):
        return StepState.RUNNING
    if any(state in (None, StepState.RUNNING) for state in states):
        return None
    if (
        trigger is Trigger.ALL_DONE
        or (trigger is Trigger.ALL_SUCCEEDED and succeeded == len(states))
        or (trigger is Trigger.ALL_FAILED and failed == len(states))
    ):
        return StepState.RUNNING
    wants_success = trigger in (Trigger.ALL_SUCCEEDED, Trigger.ONE_SUCCEEDED)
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
