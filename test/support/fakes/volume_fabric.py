"""`fabric_model.Fabric` with nodes that keep persistent volumes, and specs that use them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from cloudless.agent.core import volumes as node_rules
from cloudless.agent.core.volumes import Action, StoredVolume
from cloudless.coordinator.fsm.machine import Applied
from cloudless.coordinator.volumes.core.inventory import assigned_volumes
from cloudless.coordinator.volumes.core.reports import report_of
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.core import spec as s
from cloudless.core.model import DeviceInfo, Feature, NodeState, OwnerTerms
from cloudless.core.replacing import replace
from cloudless.resources.volume import thin
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, service

GIB = 2**30


def lender(volume_bytes: int = 10 * GIB) -> DeviceInfo:
    owner = OwnerTerms(accepting=True, volume_bytes=volume_bytes)
    return replace(device(), owner=owner, features=(Feature("containerd.volumes", True),))


def thin_lender(volume_bytes: int = 10 * GIB) -> DeviceInfo:
    info = lender(volume_bytes)
    return replace(info, features=(*info.features, Feature(thin.FEATURE, True)))


def using(*names: str, replicas: int = 1, image: str = "db:1") -> s.WorkloadSpec:
    """A service with the default rolling update and these Volumes."""
    volumes = tuple(s.Volume(name, persistent=s.PersistentVolumeSource(name)) for name in names)
    return replace(service(replicas=replicas, image=image), volumes=volumes)


def numbered(
    replicas: int, *, image: str = "db:1", size_bytes: int | None = None, **ordinals: int | bool
) -> s.WorkloadSpec:
    """A service with ordinals; with `size_bytes`, each replica has a volume `data`."""
    spec = replace(service(replicas=replicas, image=image), ordinals=replace(s.Ordinals(), **ordinals))
    if size_bytes is None:
        return spec
    source = s.PersistentVolumeSource(per_replica=s.VolumeTemplate(size_bytes))
    return replace(spec, volumes=(s.Volume("data", persistent=source),))


class VolumeFabric(Fabric):
    """`disks`: by node and uid. The nodes follow the agent's own rules."""

    def __init__(self, *nodes: str) -> None:
        super().__init__()
        self.disks: defaultdict[str, dict[str, StoredVolume]] = defaultdict(dict)
        self._told: set[str] = set()
        for name in nodes:
            self.join(name, info=lender())

    def put_volume(self, name: str, size_bytes: int = 0, *, node: str = "") -> Applied:
        return self.apply(PutVolume(s.Metadata(name, NAMESPACE), VolumeSpec(size_bytes, node)))

    def volume(self, name: str) -> PersistentVolume:
        return self.state.table(PersistentVolume)[NAMESPACE, name]

    def volume_names(self) -> list[str]:
        return sorted(name for _, name in self.state.table(PersistentVolume))

    def fill(self, name: str, used_bytes: int) -> None:
        status = self.volume(name).status
        disk = self.disks[status.node_id]
        disk[status.uid] = replace(disk[status.uid], used_bytes=used_bytes)

    def agents_step(self, only: Iterable[str] | None = None) -> bool:
        nodes = sorted(self.state.nodes if only is None else only)
        changed = [self._volumes_step(each) for each in nodes if self.state.nodes[each].state is NodeState.READY]
        return super().agents_step(nodes) or any(changed)

    def _volumes_step(self, node_id: str) -> bool:
        disk, assigned = self.disks[node_id], {each.uid: each for each in assigned_volumes(self.state, node_id)}
        before = dict(disk)
        for uid, volume in assigned.items():
            action = node_rules.next_action(volume, disk.get(uid), in_use=False)
            if action is Action.DELETE:
                del disk[uid]
            elif action is not None:
                external = bool(volume.directory or volume.share)
                stored = disk.get(uid, StoredVolume(uid, volume.namespace, volume.name, external=external))
                stored = replace(stored, size_bytes=volume.size_bytes, thin=volume.thin)
                disk[uid] = replace(stored, epoch=max(stored.epoch, volume.epoch))
            if uid in disk and disk[uid].thin:
                disk[uid] = replace(disk[uid], size_bytes=thin.thin_size(disk[uid].used_bytes))
        seen = (
            node_rules.observation(assigned.get(uid), disk.get(uid), error="") for uid in sorted({*disk, *assigned})
        )
        report = report_of(self.state, node_id, filter(None, seen), with_use=True, told=self._told)
        if report is not None:
            self.apply(report, actor=f"node/{node_id}")
            self._told.update(each.uid for each in report.volumes if each.name)
        return report is not None or disk != before
