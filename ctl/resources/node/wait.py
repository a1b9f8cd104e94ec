"""Waits until a node is ready or drained."""

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.client.client import deadline
from cloudless.ctl.client.watch import follow
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.node.data import volumes_on
from cloudless.ctl.resources.node.moves import VolumeMoves
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.ctl.resources.replica.calls import WatchedReplicas, list_replicas
from cloudless.ctl.resources.replica.status import ENDED
from cloudless.errors import DeadlineExceeded, FailedPrecondition
from cloudless.identity.channel import LINEARIZABLE

Key = tuple[str, str]  # namespace and name of a workload
EXPLAINED_MAX: Final = 5


def node_drained(app: App, name: str, *, timeout_ms: int) -> None:
    """Waits until an unschedulable node runs no replica, and its volumes have moved or cannot. Raises NotFound for an
    unknown node, FailedPrecondition if it is schedulable, DeadlineExceeded as `node_empty`."""
    node = exact_node(app, name).node
    if not (node.cordoned or node.draining):
        raise FailedPrecondition(
            f"node/{name} is not being drained: it is schedulable",
            reason="NotDraining",
            remedy=f"drain it: `cloudlessctl drain {name}`",
        )
    end_ms = app.clock.monotonic_ms() + timeout_ms
    moves = VolumeMoves(app, node, volumes_on(app, node) if node.draining else ())
    moves.wait(end_ms, report=lambda _: None)
    node_empty(app, name, timeout_ms=max(1, end_ms - app.clock.monotonic_ms()))


def node_empty(app: App, node: str, *, timeout_ms: int, left: dict[str, Key] | None = None) -> dict[str, Key]:
    """Waits until no replica runs on a node. Returns `left` with the replicas that ran there added, each with its
    workload. Raises DeadlineExceeded, naming the remaining replicas."""
    there = WatchedReplicas()
    left = {} if left is None else left
    app.client.consistency = LINEARIZABLE  # a coordinator that lags behind may not know yet what was placed there

    def request(revision: int) -> Any:
        return control_pb2.WatchReplicasRequest(
            options=control_pb2.ListOptions(all_namespaces=True), node_id=node, from_revision=revision
        )

    with Progress(app) as progress:
        try:
            left_ms = deadline(app.clock, timeout_ms)
            for message in follow(app.client, rpc.WatchReplicas, request, left_ms=left_ms, on_relist=there.forget):
                if message.HasField("replica"):
                    replica = message.replica
                    if replica.node_id == node and field_word(replica.status, "phase") not in ENDED:
                        there.replicas[replica.id] = replica
                        left[replica.id] = (replica.namespace, replica.workload)
                    else:
                        there.replicas.pop(replica.id, None)
                there.take(message)
                if there.is_empty:
                    return left
                progress.show(f"node/{node}: {len(there.replicas)} replicas left")
        except DeadlineExceeded:
            progress.clear()
            stay = list(there.replicas.values())
            names = ", ".join(f"{replica.namespace}/{replica.id}" for replica in stay[:EXPLAINED_MAX])
            raise DeadlineExceeded(
                f"{len(stay)} {'replica still runs' if len(stay) == 1 else 'replicas still run'} on {node}: {names}",
                reason="NotDrained",
                remedy=f"the drain continues; `cloudlessctl describe node {node}` shows them, "
                f"`cloudlessctl uncordon {node}` cancels it",
            ) from None
    return left


def unplaced(app: App, replicas: Mapping[str, Key]) -> dict[Key, int]:
    """Returns the number of unplaced replicas of each workload whose replicas left a node, capped at the number that
    left."""
    wanted = Counter(replicas.values())
    every = list_replicas(app) if wanted else []
    pending = Counter(
        (replica.namespace, replica.workload) for replica in every if not (replica.node_id or replica.finished)
    )
    return {key: min(count, pending[key]) for key, count in sorted(wanted.items()) if pending[key]}


def node_ready(app: App, name: str, *, timeout_ms: int) -> None:
    """Waits until a node is connected and ready; it need not have joined yet. Raises DeadlineExceeded with its
    state."""
    state = "not known"

    def request(revision: int) -> Any:
        return control_pb2.WatchNodesRequest(from_revision=revision)

    with Progress(app) as progress:
        try:
            for message in follow(app.client, rpc.WatchNodes, request, left_ms=deadline(app.clock, timeout_ms)):
                if message.HasField("node") and message.node.node.id == name:
                    state = field_word(message.node.node, "state")
                    if state == "Ready":
                        return
                elif message.synced and state == "not known":
                    state = "no node of this name has joined"
                progress.show(f"node/{name}: {state}")
        except DeadlineExceeded:
            raise DeadlineExceeded(
                f"node/{name} is not ready: {state}",
                remedy=f"`cloudlessctl get nodes` lists them, `cloudlessctl describe node {name}` shows details",
            ) from None
