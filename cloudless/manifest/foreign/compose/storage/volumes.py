"""Converts the volumes of a Compose service: named and anonymous ones, tmpfs, and the size of /dev/shm."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from cloudless.core.rules.volume import SIZE_LIMIT_BYTES_MIN
from cloudless.core.translated.compose_names import anonymous_volume_name
from cloudless.manifest.foreign import shares
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project, digest, dns_label
from cloudless.manifest.foreign.compose.storage import volume_settings
from cloudless.manifest.foreign.compose.storage.binds import bind
from cloudless.manifest.foreign.compose.storage.mounts import Mount, Mounter, mounts_of, with_tmpfs_options
from cloudless.manifest.foreign.compose.storage.shared_directories import deployed
from cloudless.manifest.foreign.compose.values import (
    annotate,
    external_name,
    keyed,
    octal,
    pairs,
    put,
    set_entry,
    size,
    size_bytes,
    written,
)
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Reader, Writer, word
from cloudless.yamlfile.problem import Joint

_SHM: Final = "/dev/shm"  # noqa: S108 (a path in the container)
_HOST_SHM_BYTES: Final = 2 * 2**30


def mounted(
    source: Reader,
    target: Writer,
    container: Writer,
    project: Project | None = None,
    mounts: Iterable[Mount] | None = None,
) -> None:
    """Converts a service's `shm_size`, and its `volumes` and `tmpfs` unless the caller passes them as `mounts`."""
    project = project or Project(source.translation)
    mounter = Mounter(source, target, container)
    source.warn_of_zero("shm_size", outcome="the size is 64Mi")
    if shm_bytes := size(source, "shm_size"):
        put(target, "spec.shmSize", str(shm_bytes), source.place("shm_size"))
    for mount in mounts_of(source).values() if mounts is None else mounts:
        if mount.target == _SHM and (mount.kind == "tmpfs" or mount.source.rstrip("/") == _SHM):
            put(target, "spec.shmSize", str(mount.size_bytes or shm_bytes or _HOST_SHM_BYTES), mount.at)
            if mount.kind == "bind":
                mounter.warn(mount.at, "the replica gets a large /dev/shm of its own, not the node's", "use shm_size")
        elif mount.kind == "tmpfs":
            _mount_tmpfs(mounter, mount)
        elif mount.kind == "bind":
            bind(mounter, mount, project)
        elif mount.source:
            _mount_named(mounter, mount, project)
        else:
            _mount_anonymous(mounter, mount, project)


def _mount_tmpfs(mounter: Mounter, mount: Mount) -> None:
    """Adds a memory-backed ephemeral volume with the mount's size and mode, and mounts it."""
    limit = str(max(mount.size_bytes, SIZE_LIMIT_BYTES_MIN)) if mount.size_bytes else None
    kind = {"ephemeral": {"memory": True, "sizeLimit": limit, "mode": octal(mount.mode)}}
    mounter.mount(mounter.volume(f"tmpfs-{digest(mount.target)}", kind, mount.at), mount)


def _mount_anonymous(mounter: Mounter, mount: Mount, project: Project) -> None:
    """Mounts an anonymous volume as a Volume per replica, because Compose keeps it for a container's replacement."""
    own = word(written(mounter.target, "metadata") or mounter.target.node, "name")
    workload = project.workloads.get(mount.owner, own)
    name = anonymous_volume_name(project=project.name, service=mount.owner, workload=workload, path=mount.target)
    persistent: dict[str, object] = {"startEmpty": mount.no_copy or None}
    if workload != own:  # through volumes_from
        name = f"{name}-{workload}-0"
        mounter.volume(name, {"persistent": persistent | {"name": name}}, mount.at)
    elif written(mounter.target, "spec.type") is not None:
        mounter.warn(mount.at, "the volume of a global service is deleted with its replica", "bind a path of the node")
        mounter.volume(name, {"ephemeral": {"fromImage": not mount.no_copy}}, mount.at)
    else:
        put(mounter.target, "spec.ordinals", {"parallel": True}, mount.at)
        mounter.volume(name, {"persistent": persistent | {"perReplica": {}}}, mount.at)
    mounter.mount(name, mount)


def _mount_named(mounter: Mounter, mount: Mount, project: Project) -> None:
    """Mounts a top-level volume as a Volume, or as a bind mount or tmpfs if its driver options ask for one."""
    definition = project.definition("volumes", mount.source, fields.VOLUME, mount.at)
    if definition is None:
        return
    external, stated = external_name(definition, mount.source), definition.word("name")
    options = keyed(definition, "driver_opts")
    kind, flags, device = options.word("type"), options.word("o"), options.word("device")
    real = external or stated or project.scoped(mount.source)
    name = dns_label(real)
    if device and {"bind", "rbind"}.intersection(flags.split(",")):
        bind(mounter, replace(mount, source=posixpath.join(device, mount.sub_path), sub_path=""), project)
    elif kind == "tmpfs":
        user = word(written(mounter.target, "metadata") or mounter.target.node, "name"), mount.target
        replicas = word(written(mounter.target, "spec") or mounter.target.node, "replicas")
        if project.memory_volumes.setdefault(name, user) != user or replicas not in ("", "0", "1"):
            what = "not supported: a tmpfs belongs to one container, so the others would not see its files"
            mounter.refuse(mount.at, what, "to share files, use a volume without driver options")
        _mount_tmpfs(mounter, with_tmpfs_options(options, "o", mount, flags))
    elif (kind or device) and kind not in shares.TYPES and not external:
        what = "not supported: of devices and file systems, nodes mount only nfs and cifs for a volume"
        definition.refuse("driver_opts", what, "mount it on the node, and make a directory volume of it")
    else:
        if project.volumes.setdefault(name, real) != real:
            what = f"it would be the Volume {name}, as {project.volumes[name][:60]!r} is"
            definition.translation.report(definition.at, definition.path, what, "give one of the two another name")
        if external:
            if all(existing.metadata.name != name for existing in deployed(project, "Volume")):
                what = f"the services that mount it wait until the Volume {name} exists"
                together = "the services wait until the external volumes {} exist"
                joint = Joint(name, together, "create each with `cloudlessctl volume create NAME`")
                definition.warn("external", what, f"if it does not: cloudlessctl volume create {name}", joint=joint)
        else:
            volume = project.declare("Volume", name, definition.at, shared=bool(stated))
            _write_volume_settings(volume, definition, options, "" if kind else flags)
            if kind:
                put(volume, "spec.share", _share(project, mount.source, options, kind, device, flags), options.at)
        source = {"persistent": {"name": name, "startEmpty": mount.no_copy or None}}
        mounter.mount(mounter.volume(name, source, mount.at), mount)
    if (external or ((kind or device) and kind not in shares.TYPES)) and "x-cloudless" in definition:
        definition.warn(
            "x-cloudless",
            "ignored: it applies only to a Volume that this definition creates",
            "move it to the project that creates the volume",
        )
    for key in ("labels", "x-cloudless"):
        definition.take(key)
    if not kind:
        options.close()
    definition.close()


def _share(project: Project, key: str, options: Reader, kind: str, device: str, flags: str) -> dict[str, object]:
    """Returns the spec of a share from the options of Docker's local driver. A login goes into a Secret."""
    if "@" in device.lstrip("/").partition("/")[0]:
        options.refuse("device", "it has a login", "write username= and password= in o")
        return {}
    share = shares.at_address(shares.TYPES[kind], device)
    shares.add_options(share, [flags], options, "o")
    if kind == "nfs4" and not any("vers" in option for option in share.options):
        share.options.append("vers=4")
    if share.login:
        share.secret = dns_label(project.scoped(f"{key}-login"), unique_by=f"{project.name} share {key}")
        secret = project.declare("Secret", share.secret, options.at)
        for name, text in share.login.items():
            set_entry(secret, "stringData", name, text, options.at)
    return share.spec()


def _write_volume_settings(volume: Writer, definition: Reader, options: Reader, flags: str) -> None:
    """Writes a volume's size, `x-cloudless` settings and labels, and warns of other mount options."""
    at: At = options.place("size")
    stated = options.word("size") or flags.partition("size=")[2].partition(",")[0]
    if flags and (not flags.startswith("size=") or "," in flags):
        options.warn("o", "ignored, except for size: the node chooses the mount options", REMOVE_UNLESS_NEEDED)
    put(volume, "spec", {}, definition.at)
    put(volume, "spec.size", stated and str(size_bytes(options, "size", stated) or ""), at)
    volume_settings.describe(volume, definition.inner("x-cloudless"))
    annotate(volume, {name: (value or "", place) for name, value, place in pairs(definition, "labels")})
