"""Declares the fields of a workload's volumes, and of their mounts."""

from __future__ import annotations

from typing import Final

from cloudless.core import spec
from cloudless.core.declarations.support import (
    ALL_RUNTIMES,
    HONOURED,
    Limited,
    Refused,
    RuntimeField,
    Runtimes,
    needs_image,
)
from cloudless.core.fields import Declarations, Declared

_NOT_MOUNTED: Final = Limited("the workload may have such a volume, but this container cannot mount it")
_NOT_IN_MODULES: Final = Runtimes(containerd=HONOURED, proot=HONOURED, process=HONOURED, wasm=_NOT_MOUNTED)
_SUB_PATH: Final = needs_image(
    Limited("it is refused for every kind of volume"), proot=Limited("it is refused for an ephemeral volume")
)

FIELDS: Final[Declarations] = {
    spec.Volume: {
        "name": RuntimeField("Name that mounts refer to.", runtimes=ALL_RUNTIMES),
        "ephemeral": RuntimeField(
            "A directory that starts empty and is deleted with the replica.", runtimes=_NOT_IN_MODULES
        ),
        "config": RuntimeField("Files whose contents are given in the manifest.", runtimes=_NOT_IN_MODULES),
        "secret": RuntimeField(
            "A file for each key of a secret, in memory and never on the node's disk.", runtimes=ALL_RUNTIMES
        ),
        "persistent": RuntimeField(
            "A Volume resource, which keeps its data when replicas are replaced and pins them to its node.",
            runtimes=needs_image(_NOT_MOUNTED, proot=Refused("persistent volumes")),
        ),
        "config_map": RuntimeField("A file for each key of a config map.", runtimes=_NOT_IN_MODULES),
        "projected": RuntimeField(
            "Files from config maps, secrets and the downward API in one directory.",
            runtimes=Runtimes(
                containerd=HONOURED,
                proot=HONOURED,
                process=Limited("one with a secret cannot be mounted"),
                wasm=_NOT_MOUNTED,
            ),
        ),
        "host_path": RuntimeField(
            "A path on the node, if its owner lists it.",
            runtimes=needs_image(_NOT_MOUNTED, proot=Refused("host paths")),
        ),
    },
    spec.ConfigVolume: {
        "files": "File contents by name, as in `nginx.conf: |` followed by the text.",
        "default_mode": Declared("Permissions of the files; 0444 when left out.", if_empty="the mode is 0444"),
    },
    spec.SecretVolume: {
        "name": "Name of a secret of the workload's namespace.",
        "items": Declared(
            "The keys to include, and their paths; all keys when left out.", if_empty="all keys are included"
        ),
        "default_mode": Declared("Permissions of the files; 0444 when left out.", if_empty="the mode is 0444"),
        "optional": "Whether the volume is empty if its source is missing, instead of the replica waiting.",
    },
    spec.EphemeralVolume: {
        "size_limit_bytes": RuntimeField(
            "Maximum size; limited only by the device's disk when left out.",
            if_empty="there is no limit",
            runtimes=needs_image(_NOT_MOUNTED, proot=Refused("a volume's sizeLimit")),
        ),
        "from_image": RuntimeField(
            "Whether it starts as a copy of the image's directory at its mount path.",
            runtimes=needs_image(_NOT_MOUNTED, proot=HONOURED),
        ),
        "memory": RuntimeField(
            "Whether it is a tmpfs, whose contents count as the replica's memory.",
            runtimes=needs_image(_NOT_MOUNTED, proot=Refused("volumes in memory")),
        ),
        "mode": RuntimeField(
            "Permissions of its root directory; 0777 when left out, or 1777 in memory.",
            if_empty="the default mode applies",
            runtimes=_NOT_IN_MODULES,
        ),
    },
    spec.VolumeMount: {
        "name": RuntimeField("Name of one of the workload's volumes.", runtimes=ALL_RUNTIMES),
        "mount_path": RuntimeField(
            "Mount path in the container. A subPath of a persistent volume may be mounted at /.", runtimes=ALL_RUNTIMES
        ),
        "read_only": RuntimeField(
            "Whether the mount is read-only.",
            runtimes=Runtimes(
                containerd=HONOURED,
                proot=Limited("it needs Landlock"),
                process=Limited("an ephemeral volume is always writable"),
                wasm=HONOURED,
            ),
        ),
        "sub_path": RuntimeField(
            "File or directory within the volume to mount, instead of its root.", runtimes=_SUB_PATH
        ),
        "sub_path_expr": RuntimeField(
            "Like subPath, with $(NAME) replaced by the container's variables.", runtimes=_SUB_PATH
        ),
    },
    spec.FileItem: {
        "key": "Key whose value the file holds.",
        "path": "Relative path of the file, which may include directories.",
        "mode": Declared(
            "Permissions of the file; the volume's defaultMode when left out.", if_empty="the default mode applies"
        ),
    },
    spec.ConfigMapVolume: {
        "name": "Name of a config map of the workload's namespace.",
        "items": Declared(
            "The keys to include, and their paths; all keys when left out.", if_empty="all keys are included"
        ),
        "default_mode": Declared("Permissions of the files; 0444 when left out.", if_empty="the mode is 0444"),
        "optional": "Whether the volume is empty if its source is missing, instead of the replica waiting.",
    },
    spec.DownwardFile: {
        "path": "Relative path of the file.",
        "field_ref": "A fact about the replica; here also metadata.labels and metadata.annotations.",
        "resource_field_ref": "A request or limit of a container.",
        "mode": Declared(
            "Permissions of the file; the volume's defaultMode when left out.", if_empty="the default mode applies"
        ),
    },
    spec.ProjectedVolume: {
        "config_maps": "Config maps whose keys become files.",
        "secrets": "Secrets whose keys become files.",
        "downward": "Files with facts about the replica.",
        "default_mode": Declared(
            "Permissions of files whose source states none; 0444 when left out.", if_empty="the mode is 0444"
        ),
    },
    spec.VolumeTemplate: {
        "size_bytes": Declared(
            "Size of each volume. When left out, a volume starts small and grows as it fills.",
            if_empty="the volume starts small and grows",
        ),
        "labels": "Labels of each volume.",
        "protection": Declared(
            "none exempts each volume from the fabric's default standby and snapshots.",
            if_empty="the fabric's default applies",
        ),
    },
    spec.PersistentVolumeSource: {
        "name": "Name of a Volume in the workload's namespace.",
        "per_replica": "Gives each replica its own Volume, named VOLUME-WORKLOAD-ORDINAL; needs ordinals.",
        "start_empty": "Whether a new volume stays empty, instead of starting as a copy of the image's directory.",
        "copy_from": (
            "Name of another volume of the workload whose files are copied into this one, each again when it "
            "changes, unless the application has changed it."
        ),
    },
    spec.HostPathVolume: {
        "path": "Absolute path on the node.",
        "type": Declared(
            "What the path must be: Directory, DirectoryOrCreate, File, FileOrCreate, Socket, CharDevice or "
            "BlockDevice; anything that exists when left out.",
            if_empty="anything that exists at the path is accepted",
        ),
    },
}
