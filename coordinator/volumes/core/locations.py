"""Decides who may create a volume that is a directory, a share or on another disk, and on which node.

A share without `spec.node` *roams*: every node with one of its replicas mounts it, and it pins none. Its `node_id` is
then only the node that reports on it, takes its snapshots and serves `cp`.
"""

import shlex
from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.core.model import Node
from cloudless.core.nodes.host_access import READ_ONLY_SUFFIX, is_within, listing_command, path_refusal
from cloudless.core.replacing import replace
from cloudless.core.rules.security import DEDICATED_FEATURE, PRIVILEGED_FEATURE
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_locations import DISK_DIRECTORY, FEATURE, SHARE_CONSENT, SHARE_FEATURES
from cloudless.errors import FailedPrecondition, NotFound, PermissionDenied
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec, external_location, is_external

_NAMED_MAX: Final = 5


def is_located(spec: VolumeSpec) -> bool:
    """Returns whether the spec names a directory, a share or another disk."""
    return bool(spec.directory or spec.share or spec.disk)


def roams(spec: VolumeSpec) -> bool:
    """Returns whether the volume is a network share that is not pinned to a node."""
    return spec.share is not None and not spec.node


def described(spec: VolumeSpec) -> str:
    """Returns a phrase for a volume's location: a disk, a share, a directory, or "ordinary"."""
    if spec.disk:
        return f"on the disk {spec.disk}"
    return f"the {'share' if spec.share else 'directory'} {place}" if (place := external_location(spec)) else "ordinary"


def missing_feature(node: Node, spec: VolumeSpec) -> str:
    """Returns why the node's agent must not be given the volume; empty if it may."""
    name = SHARE_FEATURES[spec.share.type] if spec.share else FEATURE
    if node.device.has_feature(name):
        return ""
    cause = next((feature.detail for feature in node.device.features if feature.name == name), "")
    what = f"{spec.share.type.upper()} shares" if spec.share else "directories or other disks as volumes"
    return f"it cannot mount {what}: {cause or 'that needs containerd, and an agent of release 0.3 or later'}"


def node_obstacle(node: Node, spec: VolumeSpec) -> str:
    """Returns why the node cannot mount this directory or share now; empty if it can. Its agent decides again."""
    if (why := missing_feature(node, spec)) or node.device.has_feature(DEDICATED_FEATURE):
        return why
    if spec.directory is None:
        agreed, command = node.device.has_feature(PRIVILEGED_FEATURE), SHARE_CONSENT
    else:
        listed, wanted = node.device.owner.host_paths if node.device.owner else (), spec.directory
        agreed = not path_refusal(wanted.path, listed, writes=not wanted.read_only)
        command = listing_command(listed, wanted.path + (READ_ONLY_SUFFIX if wanted.read_only else ""))
    return "" if agreed else f"it is a lent device, and its owner can agree there to {described(spec)}: `{command}`"


def is_granted(stored: VolumeSpec, wanted: VolumeSpec) -> bool:
    """Returns whether the put opens nothing on a node that the stored volume does not."""
    return _reach(stored) == _reach(wanted)


def _reach(spec: VolumeSpec) -> tuple[object, ...]:
    """Returns the fields that determine a volume's location: directory, share, disk and node."""
    return spec.directory, spec.share, spec.disk, spec.node


def granted(state: State, metadata: Metadata, spec: VolumeSpec, *, is_admin: bool, of_app: bool) -> VolumeSpec:
    """Checks a put that needs a grant, and returns its spec with its node. `of_app`: it comes from an app's source,
    which cannot grant itself a directory. Raises PermissionDenied, NotFound, FailedPrecondition."""
    resource = f"volume {metadata.namespace}/{metadata.name}"
    fitting = [] if spec.node or spec.share else _fitting_nodes(state, spec)
    spec = replace(spec, node=fitting[0]) if len(fitting) == 1 else spec
    command = creating_command(metadata, spec)
    if not is_admin or (of_app and spec.directory):
        cause = "which an app's source cannot grant" if is_admin else "which only an admin in all namespaces can grant"
        remedy = f"an admin can run `{command}`; then deploy again"
        raise PermissionDenied(f"{resource} is {described(spec)}, {cause}", reason="VolumeNotGranted", remedy=remedy)
    if roams(spec):
        return spec
    if not spec.node:
        choice = f" ({', '.join(fitting[:_NAMED_MAX])})" if fitting else ""
        what = f"{resource} is {described(spec)}, and does not say of which node{choice}"
        raise FailedPrecondition(what, reason="NodeRequired", remedy=f"name the node: `{command}`")
    if (node := state.nodes.get(spec.node)) is None:
        raise NotFound(f"node {spec.node} does not exist", reason="NodeUnknown", remedy="see `cloudlessctl get nodes`")
    if why := missing_feature(node, spec):
        raise FailedPrecondition(f"{resource} cannot be on node {node.id}: {why}", reason="FeatureMissing")
    for path, user, home in _overlaps(state, spec):
        raise FailedPrecondition(
            f"{user} shows {path} to containers, which would expose the volumes in {home}",
            reason="VolumesExposed",
            remedy="use two directories side by side, such as /mnt/hdd/media for files and /mnt/hdd for volumes",
        )
    return spec


def _fitting_nodes(state: State, spec: VolumeSpec) -> list[str]:
    """Returns the ids of the nodes that have the features which the volume needs."""
    return sorted(node.id for node in state.nodes.values() if not missing_feature(node, spec))


def _overlaps(state: State, spec: VolumeSpec) -> Iterator[tuple[str, str, str]]:
    """Yields each path that containers get, with its user and a directory of volume images that it would expose."""
    others = [
        volume for _, volume in sorted(state.table(PersistentVolume).items()) if volume.status.node_id == spec.node
    ]
    homes, paths = [spec.disk] if spec.disk else [], []
    if spec.directory:
        homes, paths = (
            [other.status.disk for other in others if other.status.disk],
            [(spec.directory.path, "the volume")],
        )
    elif spec.disk:
        paths = [
            (other.spec.directory.path, f"volume {other.metadata.name}") for other in others if other.spec.directory
        ]
        for replica in state.replicas_on(spec.node):
            volumes = used.volumes if (used := state.spec_of(replica)) else ()
            paths += [(volume.host_path.path, f"workload {replica.workload}") for volume in volumes if volume.host_path]
    for home in (f"{disk}/{DISK_DIRECTORY}" for disk in homes):
        yield from ((path, user, home) for path, user in paths if is_within(home, path) or is_within(path, home))


def require_same_files(volume: PersistentVolume, earlier: VolumeSpec) -> None:
    """Raises FailedPrecondition if a bound volume would get other files. Its mount options and a share's address may
    change."""
    spec, name = volume.spec, volume.metadata.name

    def files(volume: VolumeSpec) -> tuple[object, ...]:
        return volume.directory and volume.directory.path, volume.share and volume.share.type, volume.disk

    if files(spec) != files(earlier):
        remedy = "delete the volume, which keeps the files, and create it again"
        if not is_external(earlier):
            remedy = f"create another volume, and copy the data with `cloudlessctl cp volume/{name}:/ -`"
        raise FailedPrecondition(
            f"volume {volume.metadata.namespace}/{name} is {described(earlier)}, and cannot become {described(spec)}",
            reason="VolumeLocationFixed",
            remedy=remedy,
        )


def creating_command(metadata: Metadata, spec: VolumeSpec) -> str:
    """Returns the `cloudlessctl volume create` command line for this directory, share or disk."""
    words = ["cloudlessctl", "volume", "create", metadata.name, "-n", metadata.namespace]
    words += ["--node", spec.node or "NODE"] if not roams(spec) else []
    if (share := spec.share) is not None:
        words += ["--share", str(share), *(["--secret", share.secret] if share.secret else [])]
        words += ["--options", ",".join(share.options)] if share.options else []
    else:
        words += ["--directory", spec.directory.path] if spec.directory else ["--disk", spec.disk]
    place = spec.share or spec.directory
    return shlex.join([*words, *(["--read-only"] if place and place.read_only else [])])
