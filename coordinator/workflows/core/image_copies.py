"""Decides which nodes keep the images of workflows that no registry has. Pure."""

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
    """Returns the workflow's record of image copies, or an empty one if it is missing or unreadable."""
    found = state.table(EngineRecord).get((namespace, PREFIX + workflow))
    try:
        return Record() if found is None else msgspec.json.decode(found.data, type=Record)
    except msgspec.DecodeError:  # of a later release
        return Record()


def living(state: State, nodes: Iterable[str]) -> list[str]:
    """Returns the nodes that exist and are not lost. One that is only unreachable may be back in a moment."""
    return [node for node in nodes if node in state.nodes and state.nodes[node].state is not NodeState.LOST]


def updated(state: State, before: Copies | None, answers: Mapping[str, bool], *, matching: int) -> Copies:
    """Returns the record of an image's copies after the nodes' answers. `answers` has whether each node that answered
    has the image, and `matching` counts the nodes that could run it."""
    known = before.nodes if before else ()
    nodes = {node for node in known if answers.get(node, True) and node in state.nodes}
    nodes |= {node for node, has in answers.items() if has and node in state.nodes}
    alive = set(living(state, nodes))
    named = sorted(nodes, key=lambda node: (node not in alive, node not in known, node))[:NAMED_MAX]
    return Copies(tuple(sorted(named)), max(matching, len(nodes)) <= 1 and (before is None or before.is_alone))


def receivers(state: State, copies: Copies, eligible: Sequence[str], *, busy: Collection[str] = ()) -> list[str]:
    """Returns the nodes that should fetch the image now, those in other zones first. `busy` are fetching it already."""
    holders = living(state, copies.nodes)
    if not any(state.nodes[node].state is NodeState.READY for node in holders):
        return []
    zones = {state.nodes[node].zone for node in holders}
    staying = [node for node in holders if not state.nodes[node].draining]
    others = sorted(set(eligible) - {*copies.nodes, *busy}, key=lambda node: (state.nodes[node].zone in zones, node))
    return others[: max(0, COPIES - len(staying) - len(busy))]


def removal_refusal(state: State, node_id: str) -> FailedPrecondition | None:
    """Returns the error that refuses a node's removal if it alone has a workflow's built image, or None. Such an image
    has the only stored source."""

    def is_last(nodes: Sequence[str]) -> bool:
        """Returns whether the node is the last holder among `nodes`. Lost holders count only if it is lost too."""
        others = [node for node in nodes if node != node_id and node in state.nodes]
        return node_id in nodes and not (living(state, others) if living(state, [node_id]) else others)

    workflows = [
        f"{namespace}/{name}"
        for namespace, name in sorted(state.table(StoredWorkflow))
        if any(
            image.startswith(f"{BUILT_REGISTRY}/") and is_last(copies.nodes)
            for image, copies in record_of(state, namespace, name).images.items()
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
