"""Detects the SELinux policy module `cloudless`, and labels the files that containers mount."""

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.core.model import Feature
from cloudless.errors import FailedPrecondition

FILE_SYSTEM = Path("/sys/fs/selinux")

PROCESS_LABEL: Final = "system_u:system_r:cloudless_container_t:s0"  # each replica adds its categories
# Without categories: a persistent volume outlives its replica, and several replicas may share it.
VOLUME_LABEL: Final = "system_u:object_r:cloudless_volume_t:s0"
_ATTRIBUTE: Final = "security.selinux"


def process_label() -> str:
    """Returns the containers' process label; empty unless the module is loaded. Its first version had no type for
    volumes, and no container could start."""
    return PROCESS_LABEL if _accepts(PROCESS_LABEL) and _accepts(VOLUME_LABEL) else ""


def features(label: str) -> list[Feature]:
    """Returns the SELinux features. `label`: the result of `process_label`. `containerd.selinux-module` is reported
    only if SELinux is enabled. The doctor commands warn when it is unavailable, and other kernels need no warning."""
    try:
        enforcing = (FILE_SYSTEM / "enforce").read_text().strip() == "1"
    except OSError:
        return [Feature("selinux", False, "the kernel has no SELinux, or it is not enabled")]
    mode = "enforcing" if enforcing else "permissive"
    detail = mode if label else "the policy module cloudless is not loaded, or is out of date"
    return [Feature(name, bool(label), detail) for name in ("selinux", "containerd.selinux-module")]


def label_trees(roots: Iterable[Path], label: str) -> None:
    """Labels each path and everything below it. Blocks. Raises FailedPrecondition(reason="FeatureMissing").

    New files inherit the type of their directory, and a directory is labelled after its contents. So an entry of a
    root that has the label is skipped, and only the first start on a volume walks all of it.
    """
    value = label.encode() + b"\0"
    for root in roots:
        try:
            if root.is_dir():
                _label_entries(root, value)
            _write_label(root, value)
        except (OSError, RecursionError) as error:
            cause = getattr(error, "strerror", "its directories are nested too deeply")
            raise FailedPrecondition(f"cannot label {root} for SELinux: {cause}", reason="FeatureMissing") from None


def _label_entries(root: Path, value: bytes) -> None:
    """Recursively sets the SELinux label on each entry of the directory that lacks it."""
    for entry in root.iterdir():
        with contextlib.suppress(FileNotFoundError):  # a running container has removed it
            if _read_label(entry) == value:
                continue
            if entry.is_dir() and not entry.is_symlink():
                # By descriptor, because a running container could replace a directory with a link to the host's files.
                for _, directories, files, descriptor in os.fwalk(entry, topdown=False):
                    for name in (*directories, *files):
                        with contextlib.suppress(FileNotFoundError):
                            _write_label(Path(f"/proc/self/fd/{descriptor}", name), value)
            _write_label(entry, value)


def _read_label(path: Path) -> bytes:
    """Returns the file's SELinux label without following links, or empty bytes on an error."""
    with contextlib.suppress(OSError):
        return os.getxattr(path, _ATTRIBUTE, follow_symlinks=False)
    return b""


def _write_label(path: Path, value: bytes) -> None:
    os.setxattr(path, _ATTRIBUTE, value, follow_symlinks=False)


def _accepts(label: str) -> bool:
    """Returns whether the loaded policy knows a label. The kernel is queried by writing the label."""
    with contextlib.suppress(OSError), (FILE_SYSTEM / "context").open("r+b", buffering=0) as file:
        file.write(label.encode() + b"\0")
        return True
    return False
