"""Replicas: the running instances of workloads, each on one node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.resource import Column, Query, Resource, Watch
from cloudless.errors import CloudlessError

_ENDED: Final = ("Succeeded", "Failed", "Lost")


def away(app: App, replicas: Sequence[Any]) -> dict[str, str]:
    """The nodes of these replicas that are out of reach, each with its state. What a replica there does is not known:
    its status is the last that was heard. Empty where nodes may not be seen or cannot be asked for."""
    used = {r.node_id for r in replicas if r.node_id and field_word(r.status, "phase") not in _ENDED}
    if not used:
        return {}
    try:
        views, _ = NODE.items(app, Query())
    except CloudlessError:
        return {}
    states = {view.node.id: field_word(view.node, "state") for view in views}
    return {node: states[node] for node in sorted(used & set(states)) if states[node] != "Ready"}


def replica_status(replica: Any, away: Mapping[str, str] | None = None) -> str:
    """The phase, and in brackets what explains it, as in `Starting (ImageMissing)`. Of a replica whose node is out
    of reach (`away`, by `away()`) it is `Unknown (node unreachable)`."""
    phase = field_word(replica.status, "phase")
    if away and replica.node_id in away and phase not in _ENDED:
        return f"Unknown (node {away[replica.node_id].lower()})"
    if replica.stopping and phase not in _ENDED:
        phase = "Stopping"
    waiting = [c.reason for c in replica.status.containers if c.state != "running" and c.reason]
    reason = replica.status.reason or (waiting[0] if waiting else "")
    if phase in ("Ready", "Running") or not reason or reason == phase:
        return phase
    return f"{phase} ({reason})"


def restarts(replica: Any) -> int:
    return int(max(replica.status.restart_count, sum(c.restart_count for c in replica.status.containers)))


def port(binding: Any) -> str:
    text = f"{binding.container_port}/{field_word(binding, 'protocol')}"
    return f"{binding.host_port}:{text}" if binding.host_port else text


def _list_replicas(app: App, query: Query) -> tuple[list[Any], int]:
    request = control_pb2.ListReplicasRequest(options=query.options())
    return app.client.pages("Workload", "ListReplicas", request, "replicas")


def _get_replica(app: App, name: str) -> Any:
    request = control_pb2.GetReplicaRequest(namespace=app.namespace, id=name)
    return app.client.call("Workload", "GetReplica", request).replica


REPLICA: Final = Resource(
    "replica",
    "replicas",
    ("rep", "reps"),
    True,
    (
        Column("NAME", lambda r, _: r.id),
        Column("WORKLOAD", lambda r, _: r.workload),
        Column("STATUS", lambda r, at: replica_status(r, at.away)),
        Column("NODE", lambda r, _: r.node_id),
        Column("RESTARTS", lambda r, _: str(restarts(r))),
        Column("AGE", lambda r, at: age(r.created_at_ms, at.now_ms)),
        Column("ADDRESS", lambda r, _: r.status.address, wide=True),
        Column("PORTS", lambda r, _: ",".join(map(port, r.status.ports)), wide=True),
        Column("RUNTIME", lambda r, _: r.status.runtime, wide=True),
        Column("GENERATION", lambda r, _: str(r.generation), wide=True),
        Column("MESSAGE", lambda r, _: r.status.message or ("" if r.node_id else r.placement.summary), wide=True),
    ),
    _list_replicas,
    _get_replica,
    lambda r: r.id,
    lambda r: r.namespace,
    watch=Watch(
        "Workload",
        "WatchReplicas",
        lambda query, revision: control_pb2.WatchReplicasRequest(options=query.options(), from_revision=revision),
        "replica",
        lambda message: message.deleted_id,
    ),
)
