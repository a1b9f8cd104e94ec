"""What a replica says to do when its volume was lost with a removed node."""

from cloudless.coordinator.core.commands import AnnounceCoordinator, RemoveNode
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.core.model import NodeState


def test_only_nodes_that_are_still_members_are_asked_for_after_a_restore(fabric):
    fabric.do(AnnounceCoordinator("c1", "test", SCHEMA))
    fabric.join("c")
    fabric.restore(fabric.backup())
    for node_id in "ac":
        fabric.set_state(node_id, NodeState.LOST)
    fabric.do(RemoveNode("a", force=True, abandon_volumes=True))
    assert "bring c online" in fabric.replicas("db")[0].status.message
    fabric.do(RemoveNode("c", force=True))
    assert fabric.replicas("db")[0].status.message.endswith("to start with an empty one, delete the volume")
