"""Decides which volumes a `delete` destroys. Only a volume's own name, or an explicit flag, destroys its data."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from cloudless.airflow_runtime import layout
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import Query, Resource, kinds
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.volume.resource import VOLUME, holds_data, location, uses
from cloudless.errors import CloudlessError
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2

Target = tuple[Resource, str, str]  # type, namespace, name
_NAMED: Final = 10


@dataclass
class Deletion:
    others: list[Target]
    volumes: list[Target] = field(default_factory=list)  # deleted after the others, which may be using them
    kept: list[Any] = field(default_factory=list)
    records: dict[Target, Any] = field(default_factory=dict)

    def destroyed(self, target: Target) -> Iterator[str]:
        """Yields a note on what deleting this volume does to its data, if it has any."""
        if (volume := self.records.get(target)) is not None and holds_data(volume):
            yield f"volume/{target[2]}: node {volume.status.node_id} destroys its data ({_used(volume)})"
        elif volume is not None and (place := location(volume)):
            yield f"volume/{target[2]}: the files in {place} stay"

    def kept_notes(self) -> Iterator[str]:
        """Yields per namespace a line that names the kept volumes, and the command that deletes them."""
        for namespace in sorted({volume.metadata.namespace for volume in self.kept}):
            names = [volume.metadata.name for volume in self.kept if volume.metadata.namespace == namespace]
            yield f"{listed([f'volume/{name}' for name in names])} {'is' if len(names) == 1 else 'are'} kept"
            yield f"hint: to destroy the data: cloudlessctl -n {namespace} delete volume {' '.join(names[:_NAMED])}"


def plan(
    app: App, targets: Sequence[Target], *, from_files: bool, by_selector: bool, with_volumes: bool, confirmed: bool
) -> Deletion:
    """Plans which volumes a deletion destroys and which it keeps. Raises InvalidArgument if a selector matches volumes
    with data and that is not confirmed."""
    deletion = Deletion([target for target in targets if target[0].kind is not VOLUME.kind])
    named = [target for target in targets if target[0].kind is VOLUME.kind]
    workloads = {(namespace, name) for resource, namespace, name in targets if resource.kind is kinds.WORKLOAD}
    of_workflows = {namespace for resource, namespace, _ in targets if resource.kind.name == "Workflow" and from_files}
    if with_volumes or not from_files:
        deletion.volumes += named
    for namespace in sorted({target[1] for target in named} | {key[0] for key in workloads} | of_workflows):
        try:
            present, _ = VOLUME.items(app, Query(namespace))
            going = list_workloads(app, namespace) if present and workloads else []
        except CloudlessError:
            if with_volumes or (named and by_selector):
                raise
            continue  # only a note depends on it
        going = [workload for workload in going if (namespace, workload.metadata.name) in workloads]
        for volume in (candidate for candidate in present if not candidate.deleting):
            name = volume.metadata.name
            target = (VOLUME, namespace, name)
            deletion.records[target] = volume
            if target in deletion.volumes:
                continue
            # A volume that the files use but do not declare belongs to someone else, like a Compose external volume.
            if location(volume) and target not in named:
                continue  # it has no data to destroy, and other apps may need its grant
            is_workspace = name == layout.VOLUME and namespace in of_workflows  # other projects may share it
            if with_volumes and any(uses(workload, name, per_replica_only=from_files) for workload in going):
                deletion.volumes.append(target)
            elif target in named or is_workspace or any(uses(workload, name) for workload in going):
                deletion.kept.append(volume)
    at_stake = [volume for target in named if (volume := deletion.records.get(target)) and holds_data(volume)]
    if by_selector and at_stake and not (confirmed or with_volumes):
        names = listed([f"volume/{volume.metadata.name} ({_used(volume)})" for volume in at_stake])
        raise usage(f"nothing was deleted: this would destroy the data of {names}", "add --yes to confirm")
    return deletion


def _used(volume: volume_pb2.PersistentVolume) -> str:
    return f"{rough_bytes(volume.status.used_bytes)} used"
