"""Adds devices to a container's OCI spec: device files as Docker does, CDI devices as the CDI library does."""

import copy
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.agent.runtime.containerd.oci import cdi
from cloudless.agent.runtime.containerd.oci.cdi_inventory import inventory
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.core.model import CdiDevice
from cloudless.core.nodes.gpus import covers, kind_of
from cloudless.core.nodes.host_access import is_counted
from cloudless.core.spec import Device
from cloudless.errors import FailedPrecondition, InvalidArgument

_ALL_ACCESS: Final = "rwm"
_KINDS: Final = {stat.S_IFCHR: "c", stat.S_IFBLK: "b", stat.S_IFIFO: "p"}


def with_devices(
    spec: Mapping[str, object],
    devices: Sequence[Device],
    *,
    access: HostAccess,
    cdi_dirs: Sequence[Path],
    allocated: Sequence[str] = (),
) -> dict[str, Any]:
    """Returns a copy of the OCI spec with the devices added. `allocated` names the devices for the counted requests.
    Blocks: call it in a thread. Raises FailedPrecondition (HostAccessDenied, DeviceUnavailable), and InvalidArgument if
    the replica needs a new allocation."""
    edited = copy.deepcopy(dict(spec))
    for device in devices:
        if device.host_path:
            for node in _nodes(device, access.device(device.host_path)):
                _add_node(edited, node, device.permissions)
    named = [access.device(device.cdi) for device in devices if device.cdi and not is_counted(device)]
    if names := [*named, *map(access.gpu, _present(allocated, cdi_dirs))]:
        for edits in cdi.resolve(names, cdi_dirs):
            _apply(edited, edits)
    return edited


def _present(allocated: Sequence[str], cdi_dirs: Sequence[Path]) -> Iterator[CdiDevice]:
    """Yields the node's own description of each allocated device, so that the owner's consent does not rest on a
    coordinator's aliases. Raises if one is gone."""
    devices = inventory(cdi_dirs, []) if allocated else ()
    for name in allocated:
        found = [device for device in devices if covers(name, device)]
        if len(found) == 1:
            yield found[0]
        elif any(kind_of(device.name) == kind_of(name) for device in devices):
            raise InvalidArgument(f"the device {name} was removed or replaced", reason=cdi.UNAVAILABLE)
        else:  # after a boot, the vendor's tool may not have written its file yet
            remedy = "generate one with the vendor's tool, or delete the replica to place it again"
            raise FailedPrecondition(f"no CDI file defines the device {name}", reason=cdi.UNAVAILABLE, remedy=remedy)


def _nodes(device: Device, real: str) -> list[dict[str, object]]:
    """Returns the OCI entry of a device file, or those of all device files below a directory such as /dev/dri."""
    target = device.container_path or device.host_path
    try:
        found = (
            list(_walk_device_files(real, target)) if stat.S_ISDIR(os.lstat(real).st_mode) else [_node(real, target)]
        )
    except OSError as error:
        raise _unavailable_error(device.host_path, error.strerror or str(error)) from None
    if not (nodes := [node for node in found if node.get("type") in ("b", "c")]):
        raise _unavailable_error(device.host_path, "it is not a device file, or a directory that has one")
    return nodes


def _walk_device_files(directory: str, target: str) -> Iterator[dict[str, object]]:
    """Yields an OCI device entry for each file below the directory, at its path below `target`."""
    for parent, _, names in os.walk(directory):
        for name in sorted(names):
            yield _node(f"{parent}/{name}", f"{target}{parent.removeprefix(directory)}/{name}")


def _node(path: str, target: str) -> dict[str, object]:
    """Returns the OCI entry of a device file; empty for a file that is not a device, including a symbolic link."""
    status = os.lstat(path)
    if (kind := _KINDS.get(stat.S_IFMT(status.st_mode))) is None:
        return {}
    return {
        "path": target,
        "type": kind,
        "major": os.major(status.st_rdev),
        "minor": os.minor(status.st_rdev),
        "fileMode": stat.S_IMODE(status.st_mode),
        "uid": status.st_uid,
        "gid": status.st_gid,
    }


def _add_node(spec: dict[str, Any], node: Mapping[str, Any], permissions: str) -> None:
    """Adds or replaces a device node in the OCI spec, with a cgroup rule that allows access."""
    linux = spec["linux"]
    linux["devices"] = [*(other for other in linux.get("devices", ()) if other["path"] != node["path"]), dict(node)]
    if node["type"] in ("b", "c") and permissions != "none":
        rule = {key: node[key] for key in ("type", "major", "minor")}
        linux["resources"]["devices"].append({"allow": True, **rule, "access": permissions or _ALL_ACCESS})


def _apply(spec: dict[str, Any], edits: cdi.Edits) -> None:
    """Applies CDI edits to the OCI spec in place: variables, device files, mounts, hooks and groups."""
    process = spec["process"]
    env = dict(entry.partition("=")[::2] for entry in (*process["env"], *edits.env))
    process["env"] = [f"{name}={value}" for name, value in env.items()]
    for stated in edits.nodes:
        _add_node(spec, _cdi_node(stated, process["user"]), stated.get("permissions", ""))
    for mount in edits.mounts:
        added = {"destination": mount["containerPath"], "source": mount["hostPath"]}
        added |= {key: mount[key] for key in ("type", "options") if key in mount}
        spec["mounts"] = [*(other for other in spec["mounts"] if other["destination"] != added["destination"]), added]
    if edits.mounts:  # parents before their submounts
        spec["mounts"].sort(key=lambda mount: len(Path(mount["destination"]).parts))
    for hook in edits.hooks:
        stage = spec.setdefault("hooks", {}).setdefault(hook["hookName"], [])
        stage.append({key: value for key, value in hook.items() if key != "hookName"})
    groups = process["user"]["additionalGids"]
    groups += [gid for gid in dict.fromkeys(edits.groups) if gid and gid not in groups]


def _cdi_node(stated: Mapping[str, Any], user: Mapping[str, Any]) -> dict[str, object]:
    """Returns the OCI entry of a CDI device file. Omitted fields come from the host's device; the container's user owns
    it."""
    path = stated.get("hostPath") or stated["path"]
    try:
        on_host = _node(os.path.realpath(path), stated["path"])
    except OSError:
        on_host = {}
    node = {"path": stated["path"], "major": 0, "minor": 0, **on_host, "uid": user["uid"], "gid": user["gid"]}
    if stated.get("type") and (stated.get("major") or stated["type"] == "p"):
        node |= {"type": stated["type"], "major": stated.get("major", 0), "minor": stated.get("minor", 0)}
    elif not on_host:
        raise _unavailable_error(path, "a CDI file names it, and it is not a device file on this node")
    elif (stated.get("type") or on_host["type"]) != on_host["type"]:
        raise _unavailable_error(path, f"a CDI file gives it the type {stated['type']}, and it has {on_host['type']}")
    return node | {key: stated[key] for key in ("fileMode", "uid", "gid") if key in stated}


def _unavailable_error(path: str, cause: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"cannot use the device {path}: {cause}",
        reason=cdi.UNAVAILABLE,
        remedy="check that it is connected to the node",
    )
