"""Gets a cgroup for rootless containers from the user's systemd (cgroup v2).

    user@UID.service/app.slice/NAME-daemons.scope    RootlessKit, containerd and the shims
    user@UID.service/cloudless.slice/NAME.scope      delegated: the replicas

Neither is the agent's service, because both outlive the agent. A cgroup yields only to its siblings, so the replicas
have a slice beside the slices of the user's programs.
"""

import contextlib
import os
import subprocess
import time
from pathlib import Path
from typing import Final

ROOT: Final = Path("/sys/fs/cgroup")
WHY_NONE: Final = "a rootless node needs cgroup v2, and a systemd user session that delegates the {} controller"
_SLICE: Final = "cloudless.slice"
_SCOPE: Final = ("systemd-run", "--user", "--scope", "--quiet", "--collect")
_ANCHOR: Final = "anchor"  # a cgroup that passes controllers on can hold no process itself
_CONTROLLERS: Final = ("cpu", "io", "memory", "pids")
_TIMEOUT_S: Final = 20
_POLL_S: Final = 0.05


def launcher(name: str) -> list[str]:
    """Returns the command prefix that runs the daemons in their scope; empty without cgroup v2 or user systemd."""
    if not os.path.exists(ROOT / "cgroup.controllers") or not _succeeds(*_SCOPE, "true"):
        return []
    return [*_SCOPE, f"--unit={name}-daemons", "--description=Cloudless container runtime", "--"]


def scope_of(holder: int, name: str) -> str:
    """Returns the path below ROOT of the replicas' scope, or "" unless `launcher` started the process `holder`."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{holder}/cgroup").read_text().splitlines():
            path = Path(line.removeprefix("0::/"))
            manager = next((parent for parent in path.parents if parent.match("user@*.service")), None)
            if line.startswith("0::/") and manager is not None and path.name == f"{name}-daemons.scope":
                return str(manager / _SLICE / f"{name}.scope")
    return ""


def prepare(scope: str, holder: int) -> None:
    """Creates the replicas' scope, and passes on its controllers. Idempotent. Call it outside the namespaces. Raises
    OSError."""
    directory = ROOT / scope
    if not (directory / _ANCHOR).exists():
        _start(directory, holder)
    for pid in (directory / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (directory / _ANCHOR / "cgroup.procs").write_text(pid)
    for name in set((directory / "cgroup.controllers").read_text().split()).intersection(_CONTROLLERS):
        (directory / "cgroup.subtree_control").write_text(f"+{name}")


def _start(directory: Path, holder: int) -> None:
    """Starts the replicas' scope in a low-priority slice, and waits until it exists. Raises OSError."""
    lowering = ("systemctl", "--user", "set-property", "--runtime", _SLICE, "IOWeight=1")
    if not _succeeds(*lowering, "CPUWeight=idle"):  # since systemd 252
        _succeeds(*lowering, "CPUWeight=1")
    # A scope ends with its last process. This one is in the namespaces, so that it ends with them.
    anchor = ("nsenter", f"--target={holder}", "--user", "--mount", "--preserve-credentials", "sleep", "infinity")
    unit = (
        f"--unit={directory.name}",
        f"--slice={_SLICE}",
        "--property=Delegate=yes",
        "--description=Cloudless replicas",
    )
    quiet = subprocess.DEVNULL
    process = subprocess.Popen(
        [*_SCOPE, *unit, "--", *anchor], stdin=quiet, stdout=quiet, stderr=quiet, cwd="/", start_new_session=True
    )
    deadline = time.monotonic() + _TIMEOUT_S
    while not _has_processes(directory):
        if process.poll() is not None or time.monotonic() > deadline:
            process.kill()
            raise OSError(f"systemd does not create {directory}")
        time.sleep(_POLL_S)
    (directory / _ANCHOR).mkdir(exist_ok=True)


def controllers(prefix: str) -> frozenset[str] | None:
    """Returns the controllers that containers below this cgroup can use, or None if they can have no cgroup."""
    scope = next((ancestor for ancestor in (ROOT / prefix.strip("/")).parents if ancestor.parent.name == _SLICE), None)
    if scope is None or not os.access(scope / "cgroup.subtree_control", os.W_OK):
        return None
    return frozenset((scope / "cgroup.subtree_control").read_text().split())


def _has_processes(directory: Path) -> bool:
    """Returns whether the cgroup itself, not counting its children, exists and lists a process."""
    try:
        return bool((directory / "cgroup.procs").read_text())
    except FileNotFoundError:
        return False


def _succeeds(*command: str) -> bool:
    try:
        subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S, check=True)
    except OSError, subprocess.SubprocessError:
        return False
    return True
