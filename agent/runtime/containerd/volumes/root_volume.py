"""Makes a directory of a persistent volume the root file system of a container.

An overlay's writable layer cannot be shared between containers, so the arrangement is inverted: the root is the volume,
and the image's files are mounted into it read-only. A write therefore reaches the volume or fails.
"""

import posixpath
import stat
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any, Final

from cloudless.agent.runtime.containerd.volumes.rootfs import Entry, RootFilesystem
from cloudless.core.rules.volume import mount_path_problem
from cloudless.errors import InvalidArgument

ENTRIES_MAX: Final = 100  # of one directory; each entry costs a mount at every start
# Programs add their own directories to these, and to the users' homes.
_WRITABLE: Final = (
    *("/app", "/home", "/media", "/mnt", "/opt", "/root", "/run", "/srv"),
    *("/usr", "/usr/local", "/var", "/var/cache", "/var/lib", "/var/log"),
)
_IMAGE_ROOT: Final = "rootfs"  # where containerd mounts the image, relative to the container's bundle


@dataclass(slots=True)
class Layout:
    """Records where a container finds the files of its image. All paths are those in the container."""

    directories: list[str] = field(default_factory=list)  # are in the volume
    of_image: dict[str, str] = field(default_factory=dict)  # are read-only; the values have no symbolic links
    aliases: dict[str, str] = field(default_factory=dict)  # the image's links to a directory that is in a volume


def layout_of(image: RootFilesystem, *, own: Collection[str], others: Collection[str]) -> Layout:
    """Decides for each entry of the image whether it is mounted or left to the volume.

    `own` are the other mount paths of the root's volume, and `others` those of other volumes. Both hide the image's
    files, except that one of `own` keeps them if it is a writable directory, such as a home. Blocks. Raises OSError,
    and InvalidArgument if the image's root has too many entries.
    """
    layout, links = Layout(), dict[str, Entry]()

    def visit(directory: str, children: Mapping[str, Entry]) -> None:
        """Sorts a directory's entries into the layout, recursively, and collects its symbolic links."""
        for name, entry in children.items():
            path = posixpath.join(directory, name)
            is_writable = path in _WRITABLE or directory == "/home"
            if mount_path_problem(path) or path in others or (path in own and not is_writable):
                continue
            if stat.S_ISLNK(entry.status.st_mode):
                if (target := image.resolve(path)) is not None:
                    links[path] = target
            elif entry.is_directory and len(inner := image.children(entry)) <= (ENTRIES_MAX if is_writable else 0):
                layout.directories.append(path)
                visit(path, inner)
            else:
                layout.of_image[path] = path

    root = image.resolve("/")
    if len(top := image.children(root) if root else {}) > ENTRIES_MAX:
        what = f"the image has {len(top)} entries in /, and the limit for a volume at / is {ENTRIES_MAX}"
        raise InvalidArgument(what, reason="BadMountPath", remedy="move the image's files into a directory")
    visit("/", top)
    for path, target in links.items():  # a symbolic link cannot be mounted, so its target is
        real = image.path_of(target)
        if target.is_directory and (real in layout.directories or mount_of(real, own)):
            layout.aliases[path] = real
        elif not mount_path_problem(real):
            layout.of_image[path] = real
    # The runtime would create the missing ones as parents of mount points, where only root may write.
    layout.directories += [path for path in _WRITABLE if path not in (*layout.directories, *layout.of_image)]
    return layout


def mount_of(path: str, mount_paths: Collection[str]) -> str:
    """Returns the innermost of the mount paths that contains `path`, or an empty string."""
    return max(filter(PurePosixPath(path).is_relative_to, mount_paths), key=len, default="")


def rooted(document: Mapping[str, Any], root: Path, layout: Layout, aliases: Mapping[str, Path]) -> dict[str, Any]:
    """Returns the OCI spec with `root` as its root file system. `aliases` has the source of each of the layout's."""
    added = [_bind(path, _IMAGE_ROOT + real) for path, real in layout.of_image.items()]
    added += [_bind(path, str(source), "nosuid", "nodev") for path, source in aliases.items()]
    mounts = sorted([*document["mounts"], *added], key=lambda mount: mount["destination"].count("/"))
    # The option `ro` would keep the runtime from creating mount points, such as /etc/hosts. This list is applied last.
    read_only = [*document["linux"].get("readonlyPaths", ()), *layout.of_image]
    return {
        **document,
        "root": {**document["root"], "path": str(root)},
        "mounts": mounts,
        "linux": {**document["linux"], "readonlyPaths": read_only},
    }


def _bind(destination: str, source: str, *options: str) -> dict[str, Any]:
    """Returns the OCI spec entry of a private bind mount."""
    return {"destination": destination, "type": "bind", "source": source, "options": ["bind", "rprivate", *options]}
