"""Builds the one line with which a deployment reports what protects its data, or why nothing does."""

import contextlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.storage.host_data import written_host_paths
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.stub import Query
from cloudless.errors import CloudlessError
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2, volume_pb2

_NAMED_MAX: Final = 3
_GROUPS_MAX: Final = 4


def note_protection(app: App, keys: Collection[tuple[str, str]]) -> None:
    """Prints what protects the data of the workloads `keys`. Advisory: it prints nothing if they have none, or a list
    fails."""
    for note in protection_notes(app, keys):
        app.note(note)


def protection_notes(app: App, keys: Collection[tuple[str, str]], shown_name: Callable[[str], str] = str) -> list[str]:
    """Returns a line for each namespace. `shown_name` gives the name by which the user knows a volume."""
    notes = []
    with contextlib.suppress(CloudlessError):
        for namespace in sorted({namespace for namespace, _ in keys}):
            listing = list_workloads(app, namespace)
            own = [
                workload
                for workload in listing
                if (namespace, workload.metadata.name) in keys and workload.spec.volumes
            ]
            if own and (text := _line(app, namespace, own, shown_name)):
                notes.append(safe(f"protection: {text}"))
    return notes


def _line(app: App, namespace: str, workloads: Sequence[types_pb2.Workload], shown_name: Callable[[str], str]) -> str:
    """Returns the summary of what protects the workloads' volumes and written host paths."""
    from cloudless.ctl.resources.volume.resource import STUB, uses

    nodes: Sequence[Any] = ()
    with contextlib.suppress(CloudlessError):  # the user of a namespace may not list them
        nodes = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
    volumes = STUB.items(app, Query(namespace))[0]
    used = [volume for volume in volumes if any(uses(workload, volume.metadata.name) for workload in workloads)]
    return summary(
        used, sorted({path for workload in workloads for path in written_host_paths(workload.spec)}), nodes, shown_name
    )


def summary(
    volumes: Sequence[volume_pb2.PersistentVolume],
    host_paths: Sequence[str],
    nodes: Sequence[control_pb2.NodeView] = (),
    shown_name: Callable[[str], str] = str,
) -> str:
    """Summarizes the copies of the volumes and host paths. Data without a copy comes first, and the step for it
    last."""
    from cloudless.problems.unprotected import gap_of, is_disposable, machines_by_node

    lacking: dict[str, list[str]] = defaultdict(list)
    others: dict[str, list[str]] = defaultdict(list)
    steps, machines = [], machines_by_node(nodes)
    for volume in volumes:
        name = shown_name(volume.metadata.name)
        if (gap := gap_of(volume, machines)) is None:
            others[" and ".join(_copies(volume))].append(name)
        elif is_disposable(volume):
            others["no copy, as asked,"].append(name)
        else:
            lacking[gap.cause].append(name)
            steps.append(gap.next_step)
    parts = [f"no copy of {listed(names, _NAMED_MAX)} ({cause})" for cause, names in lacking.items()]
    parts += [f"no copy of host path {listed(host_paths, _NAMED_MAX)}"] if host_paths else []
    parts += [f"{copies} for {listed(names, _NAMED_MAX)}" for copies, names in others.items()]
    if len(parts) > _GROUPS_MAX or (host_paths and not steps):
        return "; ".join((*parts[:_GROUPS_MAX], "see `cloudlessctl backup status`"))
    return "; ".join((*parts, *(f"to change that, {step}" for step in steps[:1])))


def _copies(volume: volume_pb2.PersistentVolume) -> Iterator[str]:
    """Yields a phrase for each kind of copy that the volume has: its standby and its snapshots."""
    from cloudless.problems.unprotected import snapshot_policy
    from cloudless.resources.snapshotschedule.model import AWAITS_STANDBY, DEFAULT, is_hourly

    status, policy = volume.status, snapshot_policy(volume)
    if status.standby.node_id:
        yield f"a standby on {status.standby.node_id}{'' if status.standby.synced_at_ms else ' (being filled)'}"
    elif status.HasField("standby") and not status.standby.message:
        yield "a standby (not placed yet)"
    when = "hourly" if status.schedule == DEFAULT and is_hourly(policy.schedule) else policy.schedule
    if policy.schedule and status.snapshot_obstacle in ("", AWAITS_STANDBY):
        copied = f", copied to {listed([keeper.node_id for keeper in status.keepers])}" if status.keepers else ""
        yield f"{when} {'off-site ' if policy.destination.endpoint else ''}snapshots{copied}"
