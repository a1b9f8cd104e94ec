"""Applies Node manifests, which add labels and taints. Those that a manifest does not name are kept."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.errors import CloudlessError, NotFound, PermissionDenied

if TYPE_CHECKING:
    from cloudless.core.node_spec import NodeSpec
    from cloudless.core.spec import Metadata
    from cloudless.manifest import NodeManifest

_EVERYWHERE: Final = "*"


class NodeChange:
    """Holds the difference between a manifest and its node. It is applied in two steps, before and after the workloads:
    taints that block new replicas already apply to those workloads, and their tolerations exist before a taint evicts
    replicas."""

    def __init__(self, app: App, manifest: NodeManifest, node: types_pb2.Node) -> None:
        """Prepares, without sending them, two updates: labels and taints first, NoExecute taints last."""
        from cloudless.api.v1.convert import fill, from_proto
        from cloudless.core.model import Taint
        from cloudless.core.spec import TaintEffect

        self.manifest = manifest
        self.changed = "unchanged"  # "updated" after the first write
        self.error: CloudlessError | None = None  # of the second step
        self.revision: int = node.revision
        self._app = app
        self._labels = dict(node.labels)
        self._taints = {
            (taint.key, taint.effect): taint for taint in (from_proto(stored, Taint) for stored in node.taints)
        }
        self._first = control_pb2.UpdateNodeRequest(id=node.id)
        self._last = control_pb2.UpdateNodeRequest(id=node.id)
        for key, value in manifest.metadata.labels.items():
            if self._labels.get(key) != value:
                self._first.set_labels[key] = value
        for taint in manifest.spec.taints:
            if self._taints.get((taint.key, taint.effect)) != taint:
                evicts = taint.effect is TaintEffect.NO_EXECUTE
                fill(taint, (self._last if evicts else self._first).set_taints.add())

    @property
    def is_due(self) -> bool:
        """Returns whether the manifest changes any label or taint."""
        return any(request.set_labels or request.set_taints for request in (self._first, self._last))

    def put_before_workloads(self, *, dry_run: bool) -> None:
        """Applies the labels, and the taints that block new replicas. Raises CloudlessError."""
        self._put(self._first, dry_run=dry_run)

    def put_after_workloads(self, *, accepted: bool, dry_run: bool) -> None:
        """Applies the taints that evict replicas, unless a workload was refused, which may be one meant to tolerate
        them. An error is stored, not raised, so that the other outcomes are still reported."""
        if not accepted and self._last.set_taints:
            taints = ", ".join(f"{taint.key}:NoExecute" for taint in self._last.set_taints)
            name = self.manifest.metadata.name
            self._app.note(f"node/{name} gets its taint {taints} once the workloads applied with it are accepted")
            return
        try:
            self._put(self._last, dry_run=dry_run)
        except CloudlessError as error:
            self.error = error

    def _put(self, request: control_pb2.UpdateNodeRequest, *, dry_run: bool) -> None:
        """Sends the update unless it is empty or a dry run, and marks the node updated unless it is empty."""
        if not (request.set_labels or request.set_taints):
            return
        if not dry_run:
            self.revision = rpc.UpdateNode(self._app.client, request).node.node.revision
        self.changed = "updated"

    def before(self) -> tuple[Metadata, NodeSpec]:
        """Returns the node's current values of the labels and taints that the manifest names, in the manifest's
        order."""
        from cloudless.core.node_spec import NodeSpec
        from cloudless.core.spec import Metadata

        metadata, asked = self.manifest.metadata, [(taint.key, taint.effect) for taint in self.manifest.spec.taints]
        labels = {key: self._labels[key] for key in metadata.labels if key in self._labels}
        return Metadata(metadata.name, labels=labels), NodeSpec(
            tuple(self._taints[key] for key in asked if key in self._taints)
        )


def changes(app: App, manifests: Sequence[NodeManifest], *, consequence: str = "") -> list[NodeChange]:
    """Returns the change for each manifest, in order. Raises NotFound, with `consequence` appended, for the first node
    that is not a member: a manifest cannot create a node."""

    def job(manifest: NodeManifest) -> Callable[[], Any]:
        """Returns a function that fetches the manifest's node."""
        request = control_pb2.GetNodeRequest(id=manifest.metadata.name)
        return lambda: rpc.GetNode(app.client, request)

    found = []
    for manifest, answer in zip(manifests, gather(list(map(job, manifests))), strict=True):
        # A coordinator also matches name prefixes, but a manifest must name its node exactly.
        missing = isinstance(answer, CloudlessError) and (
            isinstance(answer, NotFound) or answer.reason == "AmbiguousPrefix"
        )
        if isinstance(answer, CloudlessError) and not missing:
            raise answer
        if missing or answer.node.node.id != manifest.metadata.name:
            raise NotFound(
                f"{manifest.file}:{manifest.line}: there is no node {manifest.metadata.name}{consequence}",
                reason="NodeNotFound",
                remedy="a device becomes a node by joining: cloudlessctl join",
            )
        found.append(NodeChange(app, manifest, answer.node.node))
    return found


def check_role(app: App) -> None:
    """Raises PermissionDenied if the user may not change nodes. Node updates have no server-side dry run."""
    answer = rpc.WhoAmI(app.client, control_pb2.WhoAmIRequest())
    if not any(
        binding.role == types_pb2.ROLE_ADMIN and binding.namespace == _EVERYWHERE for binding in answer.bindings
    ):
        raise PermissionDenied(
            f"changing nodes needs role admin in every namespace ({_EVERYWHERE})",
            reason="RoleRequired",
            remedy="ask an administrator for the role",
        )
