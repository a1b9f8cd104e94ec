"""Finds the init process for containers with `init: true`. It forwards signals and reaps orphans."""

import os
import shutil
from typing import Final

# /dev is a tmpfs, so the mount point can be made under a read-only root and hides no file of the image.
PATH_IN_CONTAINER: Final = "/dev/init"
# Statically linked, because they run in the image's file system. Each takes `-- COMMAND...`.
_PROGRAMS: Final = ("tini-static", "catatonit", "docker-init")
PAUSING: Final = ("catatonit",)  # with -P it runs without a command
NO_PAUSE: Final = "shareProcessNamespace needs a process 1: install the package catatonit"
_OUTSIDE_PATH: Final = ("/usr/libexec/podman", "/usr/libexec/catatonit", "/usr/libexec/docker")


def find(programs: tuple[str, ...] = _PROGRAMS) -> str:
    """Returns the path of a static init on this node; empty if none is installed."""
    places = os.pathsep.join([*os.get_exec_path(), *_OUTSIDE_PATH])
    for name in programs:
        if found := shutil.which(name, path=places):
            return os.path.realpath(found)
    return ""
