"""Removes the bundle of a dead shim that containerd failed to clean up.

containerd runs the shim's `delete` command once, for at most 5 s. If that fails, it forgets the task but keeps the
bundle directory. Until containerd restarts, it then refuses each new task of that container (`Delete` in containerd's
core/runtime/v2/binary.go). The old process may still run.
"""

import os
import re
import subprocess
from pathlib import Path

from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.trees import remove_tree

# Anchored, because the OCI runtime's errors quote text from the workload.
_EXISTS = re.compile(r"containerd: (?:failed to start shim: )?mkdir (/.+): file exists(?:: unknown)?")
_TASKS = "io.containerd.runtime.v2.task"
_DELETE_TIMEOUT_S = 60


def stale(message: str, *, namespace: str, container_id: str) -> Path | None:
    """Returns the path of the container's bundle if containerd's error says that it already exists; else None."""
    found = _EXISTS.fullmatch(message)
    if found is None or Path(found[1]).parts[-3:] != (_TASKS, namespace, container_id):
        return None
    return Path(found[1])


def remove(bundle: Path, *, address: str) -> None:
    """Kills the bundle's remaining processes, and deletes it. Blocks. Raises FailedPrecondition."""
    try:
        if (bundle / "runtime").exists():  # the shim writes this file before it calls the OCI runtime
            _delete_container(bundle, address)
        rootfs = bundle / "rootfs"
        linux.detach_mounts(rootfs)
        if rootfs.exists():
            rootfs.rmdir()  # fails rather than delete the files of a mount
        remove_tree(bundle)
    except (OSError, subprocess.SubprocessError) as error:
        raise FailedPrecondition(
            f"cannot start: containerd left the bundle {bundle} behind, and removing it failed: {error}",
            reason="StartFailed",
            remedy="restart containerd; running containers keep running",
        ) from None


def _delete_container(bundle: Path, address: str) -> None:
    """Runs the shim's `delete` command for the bundle."""
    shim = Path((bundle / "shim-binary-path").read_text())
    flags = ["-namespace", bundle.parent.name, "-address", address, "-id", bundle.name, "-bundle", str(bundle)]
    # A containerd outside the agent's PATH usually has its runc next to its shim.
    path = os.pathsep.join((str(shim.parent), os.environ.get("PATH", os.defpath)))
    subprocess.run(
        [shim, *flags, "delete"],
        cwd=bundle,
        env={"PATH": path},
        capture_output=True,
        timeout=_DELETE_TIMEOUT_S,
        check=True,
    )
