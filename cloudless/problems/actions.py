"""Describes as data those next steps of problems that are one call of the API. The console shows them as buttons.

A step that needs a choice, an edit, or work on a machine has no action.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import types_pb2
from cloudless.problems.model import Action, Facts, Problem
from cloudless.problems.sleep import SLEEPS_LABEL
from cloudless.problems.unprotected import TURN_ON, volumes_with_snapshots
from cloudless.resources.access.model import GATEWAY_LABEL
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.resources.volume.model import external_location

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import app_pb2, control_pb2, ingress_pb2, trigger_pb2, volume_pb2

_Rule = Callable[[Problem, Any, Facts], Iterator[Action]]  # with the problem's resource, or None
_CANDIDATES_MAX: Final = 3  # more nodes than this are a choice that needs the list of nodes


def actions_of(problem: Problem, resource: Message | None, facts: Facts) -> tuple[Action, ...]:
    """Returns the actions that the rule for the problem's kind offers, or none without a rule."""
    rule = _RULES.get(problem.kind)
    return () if rule is None else tuple(rule(problem, resource, facts))


def _call(label: str, rpc: str, request: Mapping[str, object], warning: str = "", *, loses: bool = False) -> Action:
    """Builds an action that describes one API call, without making the call."""
    return Action(label, rpc, json.dumps(request), warning, loses)


def _named(problem: Problem, **more: object) -> dict[str, object]:
    """Returns request fields with the problem's namespace and name, plus `more`."""
    return {"namespace": problem.namespace, "name": problem.name, **more}


def _label(title: str, node: str, key: str, warning: str = "") -> Action:
    """Builds the action that sets a label to `true` on a node."""
    return _call(title, "UpdateNode", {"id": node, "setLabels": {key: "true"}}, warning)


def _make_ingress_node(node: str) -> Action:
    """Builds the action that labels a node as an ingress node."""
    warning = f"Node {node} opens its HTTP and HTTPS ports, serves every ingress, and gets their private keys."
    return _label(f"Serve ingresses on {node}", node, INGRESS_LABEL, warning)


def _candidates(facts: Facts) -> list[str]:
    """Returns the ready nodes to offer as buttons; none if there are more than `_CANDIDATES_MAX`."""
    ready = [view.node.id for view in facts.nodes or () if view.node.state == types_pb2.NODE_STATE_READY]
    return ready if len(ready) <= _CANDIDATES_MAX else []


def _of_node(problem: Problem, view: control_pb2.NodeView, _: Facts) -> Iterator[Action]:
    """Yields the actions for a node's problem: approve it, mark it as often off, or drain it."""
    name = problem.name
    if problem.reason == "CertificateExpired":
        warning = f"The device named {name} may rejoin the fabric once. Approve it only if you trust it."
        yield _call("Approve", "CreateToken", {"nodePattern": name, "maxUses": 1}, warning)
    elif problem.reason == "NotReady" and view.node.device.device_class == types_pb2.DEVICE_CLASS_DESKTOP:
        if SLEEPS_LABEL not in view.node.labels:
            warning = f"The absence of {name} is then no problem, and is not notified, for four days at a time."
            yield _label("Mark as often off", name, SLEEPS_LABEL, warning)
    elif problem.reason == "Pressure" and "disk" in view.usage.pressure:
        warning = f"The replicas on {name} stop, and start on other nodes if they can."
        yield _call("Drain", "UpdateNode", {"id": name, "draining": True}, warning, loses=True)


def _of_volume(problem: Problem, volume: volume_pb2.PersistentVolume, facts: Facts) -> Iterator[Action]:
    """Yields the actions for a volume's problem: repair, scrub, snapshot or fail over."""
    if problem.reason == "FilesDamaged":
        warning = "The damaged blocks are rewritten from its standby or a snapshot."
        yield _call("Repair", "ScrubVolume", _named(problem, action="SCRUB_ACTION_REPAIR"), warning)
    elif problem.reason == "ScrubFailed":
        yield _call("Scrub again", "ScrubVolume", _named(problem))
    elif problem.reason in ("SnapshotDamaged", "SnapshotFailed", "SnapshotSkipped"):
        stamp = datetime.fromtimestamp(facts.now_ms / 1000, UTC).strftime("%Y%m%d-%H%M%S")
        metadata = {"namespace": problem.namespace, "name": f"{problem.name[:200].rstrip('.-')}.{stamp}"}
        request = {"metadata": metadata, "spec": {"volume": problem.name}, "expectedRevision": "0"}
        yield _call("Take a snapshot", "PutVolumeSnapshot", request)
    elif problem.reason in ("Lost", "Failed", "NodeAbsent") and _can_fail_over(volume, facts):
        warning = "The volume continues on another node from its last copy. What was written since that copy is lost."
        yield _call("Fail over", "TransferVolume", _named(problem, kind="TRANSFER_KIND_FAILOVER"), warning, loses=True)


def _can_fail_over(volume: volume_pb2.PersistentVolume, facts: Facts) -> bool:
    """Returns whether the volume is not external, and has a synced standby or a ready snapshot."""
    key = volume.metadata.namespace, volume.metadata.name
    has_copy = volume.status.standby.synced_at_ms or key in volumes_with_snapshots(facts)
    return bool(has_copy) and not external_location(volume.spec)


def _of_workload(problem: Problem, workload: types_pb2.Workload, _: Facts) -> Iterator[Action]:
    """Yields the actions for a workload's problem: roll back, or run again."""
    if problem.reason == "RolloutFailed" and workload.generation > 1:
        request = _named(problem, action="ROLLOUT_ACTION_UNDO")
        yield _call("Roll back", "ControlRollout", request, "Its replicas are replaced with the previous version.")
    elif problem.reason in ("LastRunFailed", "Failed") and workload.runs:
        yield _call("Run again", "StartRun", _named(problem), "A new run starts now.")


def _of_app(problem: Problem, app: app_pb2.App, _: Facts) -> Iterator[Action]:
    """Yields the actions for an app's problem: update, check, cancel, sync or approve."""
    if problem.reason in ("UpdateAvailable", "UpdateSkipped"):
        warning = "The app stops for a snapshot of its volumes, and starts with the new images."
        yield _call("Update", "UpdateApp", _named(problem), warning)
    elif problem.reason == "UpdateCheckFailed":
        yield _call("Check again", "UpdateApp", _named(problem, check=True))
    elif problem.reason == "UpdateWaiting":
        yield _call("Cancel the update", "CancelAppUpdate", _named(problem), "The update ends unfinished.", loses=True)
    elif problem.reason in ("SyncFailing", "CommitFailed"):
        yield _call("Sync again", "SyncApp", _named(problem))
    elif problem.reason == "CommitWaiting":
        request = _named(problem, commit=app.git.commit.id)
        yield _call("Approve", "ApproveAppCommit", request, "The commit is applied in spite of that.", loses=True)


def _of_storage(problem: Problem, _: object, __: Facts) -> Iterator[Action]:
    """Yields the actions for a storage problem: resume collection or pruning, or remove a node."""
    later = "Do not do this if a newer backup will be restored"
    if problem.reason == "CollectionSuspended":
        warning = f"Chunks that the restored backup does not know are deleted. {later}, or a node has yet to connect."
        yield _call("Resume", "ResumeCollection", {}, warning, loses=True)
    elif problem.reason == "PruningSuspended":
        warning = f"The snapshots that were taken after the restored backup are deleted. {later}."
        yield _call("Delete newer snapshots", "ResumeCollection", {"deleteNewerSnapshots": True}, warning, loses=True)
    elif problem.reason == "HolderGone":
        warning = f"Node {problem.name} leaves the fabric, and needs a new token to return."
        yield _call("Remove the node", "RemoveNode", {"id": problem.name}, warning, loses=True)


def _of_ingress(problem: Problem, _: ingress_pb2.Ingress | None, facts: Facts) -> Iterator[Action]:
    """Yields an action for each candidate to become an ingress node, if the problem is that none is."""
    if problem.reason == "NoIngressNode":
        yield from map(_make_ingress_node, _candidates(facts))


def _of_gateway(problem: Problem, _: object, facts: Facts) -> Iterator[Action]:
    """Yields the actions that make the gateway an ingress node, or a candidate node a gateway."""
    if problem.reason == "GatewayWithoutIngress":
        yield _make_ingress_node(problem.name)
    for node in _candidates(facts) if problem.reason == "NoGateway" else ():
        yield _label(f"Make {node} a gateway", node, GATEWAY_LABEL, f"Node {node} opens a port for private devices.")


def _of_coordinator(problem: Problem, _: object, facts: Facts) -> Iterator[Action]:
    """Yields the actions for a coordinator's problem: remove it, or migrate the master key."""
    own = (status for status in facts.coordinators if status.coordinator_id == problem.name)
    if problem.reason == "NotVoting":
        warning = f"Coordinator {problem.name} leaves the cluster, and cannot return with its data."
        yield _call("Remove", "RemoveCoordinator", {"id": problem.name}, warning, loses=True)
    elif problem.reason == "MasterKey" and not any(status.master_key_problem for status in own):
        yield _call("Migrate the key", "MigrateMasterKey", {}, "The secrets are encrypted with the new master key.")


def _of_upgrade(problem: Problem, _: object, facts: Facts) -> Iterator[Action]:
    """Yields the actions to retry and to cancel the upgrade, if the facts include one."""
    if facts.upgrade is None:
        return
    release = facts.upgrade.status.upgrade.release
    yield _call("Retry", "StartUpgrade", {"release": release}, f"The machines are upgraded to {release} in turn.")
    yield _call("Cancel the upgrade", "CancelUpgrade", {}, "The machines keep the versions that they have now.")


def _of_workflow(problem: Problem, pipeline: trigger_pb2.Pipeline, _: Facts) -> Iterator[Action]:
    """Yields the action that reruns the failed run, if the problem is LastRunFailed."""
    if problem.reason == "LastRunFailed":
        request = {"namespace": problem.namespace, "id": str(pipeline.failed_run)}
        yield _call("Rerun", "RerunWorkflowRun", request, "The steps that failed or did not finish run again.")


def _of_backup(problem: Problem, _: object, __: Facts) -> Iterator[Action]:
    """Yields the action that turns on default protection, if that is the problem's next step."""
    if problem.reason == "VolumesUnprotected" and problem.next_step.startswith(TURN_ON):
        warning = "Volumes in all namespaces get a standby and snapshots, which take disk space on other nodes."
        yield _call("Turn on protection", "PutDefaultProtection", {"copies": True}, warning)


def _of_bucket(problem: Problem, _: object, __: Facts) -> Iterator[Action]:
    """Yields the action that takes a snapshot, if the bucket's snapshot has failed or is overdue."""
    if problem.reason in ("SnapshotFailed", "SnapshotOverdue"):
        yield _call("Take a snapshot", "RequestBucketSnapshot", _named(problem))


def _of_channel(problem: Problem, _: object, __: Facts) -> Iterator[Action]:
    yield _call("Send a test", "TestNotificationChannel", {"name": problem.name})


_RULES: Final[Mapping[str, _Rule]] = {
    "app": _of_app,
    "backup": _of_backup,
    "bucket": _of_bucket,
    "channel": _of_channel,
    "coordinator": _of_coordinator,
    "gateway": _of_gateway,
    "ingress": _of_ingress,
    "node": _of_node,
    "storage": _of_storage,
    "upgrade": _of_upgrade,
    "volume": _of_volume,
    "workflow": _of_workflow,
    "workload": _of_workload,
}
