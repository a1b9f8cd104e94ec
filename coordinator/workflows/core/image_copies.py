"""Decides which nodes keep the images of workflows that no registry has. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import msgspec

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import EngineRecord, StoredWorkflow
from cloudless.core.model import NodeState
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.errors import FailedPrecondition
from cloudless.wording import listed

PREFIX: Final = "images/"  # of an engine record, before the name of a workflow
COPIES: Final = 3
NAMED_MAX: Final = 8


class Copies(msgspec.Struct, frozen=True):
    nodes: tuple[str, ...] = ()  # that had it when they last answered
    is_alone: bool = False  # no second node could ever run it, so one copy is all that can be


class Record(msgspec.Struct, frozen=True):
    version: int = 1
    uid: int = 0  # of the workflow's current version when it was written
    images: dict[str, Copies] = {}


def record_of(state: State, namespace: str, workflow: str) -> Record:
    found = state.table(EngineRecord).get((namespace, PREFIX + workflow))
    try:
        return Record() if found is None else msgspec.json.decode(found.data, type=Record)
    except msgspec.DecodeError:  # of a later release
        return Record()


def living(state: State, nodes: Iterable[str]) -> list[str]:
    """A node that is only unreachable may be back in a moment."""
    return [each for each in nodes if each in state.nodes and state.nodes[each].state is not NodeState.LOST]


def updated(state: State, before: Copies | None, answers: Mapping[str, bool], *, matching: int) -> Copies:
    """`answers` has whether each node that answered has the image. `matching` counts the nodes that could run it."""
    known = before.nodes if before else ()
    nodes = {each for each in known if answers.get(each, True) and each in state.nodes}
    nodes |= {each for each, has in answers.items() if has and each in state.nodes}
    alive = set(living(state, nodes))
    named = sorted(nodes, key=lambda each: (each not in alive, each not in known, each))[:NAMED_MAX]
    return Copies(tuple(sorted(named)), max(matching, len(nodes)) <= 1 and (before is None or before.is_alone))


def receivers(state: State, copies: Copies, eligible: Sequence[str], *, busy: Collection[str] = ()) -> list[str]:
    """The nodes that should fetch it now, in other zones first. `busy` are fetching it already."""
    holders = living(state, copies.nodes)
    if not any(state.nodes[each].state is NodeState.READY for each in holders):
        return []
    zones = {state.nodes[each].zone for each in holders}
    staying = [each for each in holders if not state.nodes[each].draining]
    others = sorted(set(eligible) - {*copies.nodes, *busy}, key=lambda each: (state.nodes[each].zone in zones, each))
    return others[: max(0, COPIES - len(staying) - len(busy))]


def removal_refusal(state: State, node_id: str) -> FailedPrecondition | None:
    """Why a node is not removed unless the caller abandons its data. A built image has the only stored source."""

    def is_last(nodes: Sequence[str]) -> bool:
        others = [each for each in nodes if each != node_id and each in state.nodes]
        return node_id in nodes and not (living(state, others) if living(state, [node_id]) else others)

    workflows = [
        f"{namespace}/{name}"
        for namespace, name in sorted(state.table(StoredWorkflow))
        if any(
            image.startswith(f"{BUILT_REGISTRY}/") and is_last(each.nodes)
            for image, each in record_of(state, namespace, name).images.items()
        )
    ]
    if not workflows:
        return None
    return FailedPrecondition(
        f"only node {node_id} has the built image, with the source, of workflow {listed(workflows)}",
        reason="NodeHoldsImages",
        remedy="start another node that can run it, and wait until `cloudlessctl describe workflow` names that node; "
        "or use `node remove --abandon-images`, and apply the workflow's files again afterwards",
    )
