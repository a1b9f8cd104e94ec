"""Remembers how far each node's disk has come, to tell it from a clone or a restored image. Pure.

A coordinator offers its log index as the next generation. The node stores it durably and then reports it, and only then
does the log record it. So the node's own disk never has less than the log, whatever fails in between, and a log that
was restored from a backup only remembers less. No two devices get the same generation.
"""

from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata

SCHEMA: Final = 18
GENERATION_MAX: Final = 2**62
REFUSAL_INTERVAL_MS: Final = 600_000  # a device that keeps trying is recorded again after this time


@quick_frozen
class RefusedDevice:
    older: bool = False  # otherwise another device was connected
    generation: int = 0
    address: str = ""
    machine_id: str = ""
    at_ms: int = 0


@quick_frozen
class NodeGeneration:
    node_id: str = ""
    generation: int = 0
    previous: int = 0
    instance_id: str = ""  # of the agent that reported `generation`
    connected_index: int = 0  # an entry at which the node had a session
    refused: RefusedDevice | None = None  # the latest
    revision: int = 0


@quick_frozen
class RecordGeneration(Command):
    node_id: str = ""
    generation: int = 0  # 0: the agent keeps none
    instance_id: str = ""
    refused: RefusedDevice | None = None  # in place of the two fields above


TABLE: Final = Table(
    kind="nodegeneration",
    record=NodeGeneration,
    field="node_generations",
    since=12,
    metadata=lambda known: Metadata(known.node_id, ""),
)


def generation_of(state: State, node_id: str) -> NodeGeneration:
    """Returns the node's stored generation, or an empty one if none is stored."""
    return state.table(NodeGeneration).get(("", node_id)) or NodeGeneration(node_id)


def is_older(known: NodeGeneration, generation: int, *, instance_id: str) -> bool:
    """Returns whether a reported generation is behind the recorded one. For the same agent, the one before counts: it
    may report its next generation on its first link before the hello of a second one is read."""
    return 0 <= generation < (known.previous if instance_id == known.instance_id else known.generation)


def may_follow_former(state: State, node_id: str, *, index: int) -> bool:
    """Returns whether the node has not connected since this log was restored or recovered. The former coordinators may
    then still renew its leases, so that no wait proves that its replicas have stopped."""
    return node_id in state.nodes and restored_since(generation_of(state, node_id).connected_index, index)


def is_news(known: RefusedDevice | None, refused: RefusedDevice, *, now_ms: int) -> bool:
    """Returns whether a device's refusal is worth a log entry."""
    if known is None or now_ms >= known.at_ms + REFUSAL_INTERVAL_MS:
        return True
    return known.older != refused.older or (refused.older and refused.generation > known.generation)
