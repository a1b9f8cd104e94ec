"""Runs a private containerd with its own root, state and socket, separate from the host's.

`PrivateContainerd(directory).start()` is idempotent. `stop()` terminates the daemon, its shims and containers, and
removes its mounts and cgroups. Any process may call it, because all state is in the directory. Needs root.

CONTAINERD_SERIES (1.6, 1.7 or 2) selects a containerd and runc that `scripts/unpack-containerd` has put under `build/`.
The default is the installed version.
"""

import contextlib
import ctypes
import hashlib
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from cloudless.dev import mounts
from cloudless.dev.processes import ProcessId, end, with_arguments

# containerd refuses socket names over 104 bytes, and appends ".ttrpc" to the name of its second socket
_SOCKET_PATH_MAX = 104 - len(".ttrpc")
# compiled into the shim, whatever the configuration says
_SHIM_SOCKETS = Path("/run/containerd/s")
_RUNC_STATE = Path("/run/containerd/runc")
_TASKS = "io.containerd.runtime.v2.task"  # below it, one directory for each namespace
_CGROUPS = Path("/sys/fs/cgroup")
_START_MS_MAX = 20_000
SERIES = ("1.6", "1.7", "2")
_UNPACKED = Path(__file__).resolve().parents[2] / "build" / "containerd"
_PROGRAMS = ("containerd", "containerd-shim-runc-v2", "runc")

_CONFIG = """\
version = 2
root = "{root}"
state = "{state}"
# this daemon may run where raising or lowering its score is not permitted
oom_score = 0
disabled_plugins = [{disabled}]

[grpc]
  address = "{socket}"

[ttrpc]
  address = "{socket}.ttrpc"

[debug]
  level = "warn"

# After the default of 5 s, a busy machine keeps a dead shim's bundle and its mount.
[timeouts]
  "io.containerd.timeout.shim.cleanup" = "60s"

[plugins."io.containerd.metadata.v1.bolt"]
  content_sharing_policy = "{sharing}"
"""
_DISABLED_PLUGINS = (
    "io.containerd.grpc.v1.cri",
    "io.containerd.cri.v1.images",
    "io.containerd.cri.v1.runtime",
    "io.containerd.podsandbox.controller.v1.podsandbox",
    "io.containerd.nri.v1.nri",  # 2.x would replace the socket of the machine's own daemon in /run/nri
    "io.containerd.snapshotter.v1.aufs",
    "io.containerd.snapshotter.v1.btrfs",
    "io.containerd.snapshotter.v1.devmapper",
    "io.containerd.snapshotter.v1.zfs",
    "io.containerd.internal.v1.opt",
)


class ContainerdFailed(RuntimeError):
    """The daemon did not start or stop. The message includes the end of its log."""


def selected_series() -> str:
    """Returns the series that the environment asks for, or "" for the installed containerd."""
    return os.environ.get("CONTAINERD_SERIES", "")


def search_path(series: str | None = None) -> str:
    """Returns a PATH with the containerd, shim, ctr and runc of a series first. None means `selected_series()`."""
    series = selected_series() if series is None else series
    path = os.environ.get("PATH", os.defpath)
    return f"{_UNPACKED / series / 'bin'}{os.pathsep}{path}" if series else path


def missing(series: str | None = None) -> str:
    """Returns why a private containerd of a series (by default the selected one) cannot run here, or "" if it can."""
    series = selected_series() if series is None else series
    if os.geteuid() != 0:
        return "root is needed to start containerd"
    if series and series not in SERIES:
        return f"unknown containerd series {series!r}: choose one of {', '.join(SERIES)}"
    if series and not all((_UNPACKED / series / "bin" / name).exists() for name in _PROGRAMS):
        return f"containerd {series} is not unpacked: run scripts/unpack-containerd {series}"
    absent = [name for name in _PROGRAMS if shutil.which(name, path=search_path(series)) is None]
    return f"not installed: {', '.join(absent)}" if absent else ""


class PrivateContainerd:
    """Controls one daemon, which its directory describes wholly. With `isolated`, namespaces share no content, as if
    they were on separate machines. `series` is one of SERIES, "" for the installed one, or None for
    `selected_series()`."""

    def __init__(self, directory: Path, *, isolated: bool = False, series: str | None = None) -> None:
        """Computes the daemon's paths, with a short socket path if needed, and starts nothing."""
        self.series = selected_series() if series is None else series
        self._isolated = isolated
        self.directory = Path(os.path.realpath(directory))
        self.root = self.directory / "root"
        self.state = self.directory / "state"
        self.log = self.directory / "containerd.log"
        self._pid_file = self.directory / "containerd.pid"
        self._child: subprocess.Popen[bytes] | None = None
        self.socket = self.directory / "containerd.sock"
        if len(os.fsencode(self.socket)) > _SOCKET_PATH_MAX:
            name = hashlib.sha256(os.fsencode(self.directory)).hexdigest()[:16]
            self.socket = Path(tempfile.gettempdir()) / f"cloudless-{name}" / "containerd.sock"

    @property
    def address(self) -> str:
        return str(self.socket)

    def process(self) -> ProcessId | None:
        """Returns the running daemon, or None."""
        try:
            pid, ticks = map(int, self._pid_file.read_text().split())
        except OSError, ValueError:
            return None
        process = ProcessId(pid, ticks)
        return process if process.alive() else None

    def version(self) -> str:
        """Returns the version of the running daemon, such as 2.1.9. Raises ContainerdFailed."""
        process = self.process()
        if process is None:
            raise ContainerdFailed("containerd is not running")
        printed = subprocess.run([f"/proc/{process.pid}/exe", "--version"], capture_output=True, text=True, check=False)
        found = re.search(r" v?(\d+\.\d+\.\d+)", printed.stdout)
        return found[1] if found else "unknown"

    def start(self) -> None:
        """Starts the daemon and waits until it answers. Idempotent. Raises ContainerdFailed, also if the daemon of this
        directory is running and belongs to another series."""
        if self.process() is not None:
            if self.series and not (version := self.version()).startswith(f"{self.series}."):
                raise ContainerdFailed(f"containerd {version} is running here: stop it before starting {self.series}")
            return
        if reason := missing(self.series):
            raise ContainerdFailed(reason)
        for directory in (self.root, self.state, self.socket.parent):
            directory.mkdir(parents=True, exist_ok=True, mode=0o711)
        disabled = list(_DISABLED_PLUGINS)
        if not overlay_possible(self.root):
            disabled.append("io.containerd.snapshotter.v1.overlayfs")
        config = self.directory / "config.toml"
        config.write_text(
            _CONFIG.format(
                root=self.root,
                state=self.state,
                socket=self.socket,
                sharing="isolated" if self._isolated else "shared",
                disabled=", ".join(f'"{name}"' for name in disabled),
            )
        )
        with self.log.open("ab") as log:
            child = subprocess.Popen(
                ["containerd", "--config", str(config)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                cwd="/",
                env={**os.environ, "PATH": search_path(self.series)},
            )
        self._child = child
        process = ProcessId.of(child.pid)
        if process is not None:
            self._pid_file.write_text(f"{process.pid} {process.started_ticks}\n")
        deadline = time.monotonic() + _START_MS_MAX / 1000
        while not self._answers():
            if child.poll() is not None:
                raise ContainerdFailed(f"containerd exited with status {child.returncode}: {self._last_log_line()}")
            if time.monotonic() > deadline:
                self.kill()
                raise ContainerdFailed(f"containerd does not answer: {self._last_log_line()}")
            time.sleep(0.02)

    def kill(self) -> None:
        """Sends SIGKILL to the daemon only; shims and containers keep running. The next `start` adopts them."""
        self._end((signal.SIGKILL,))

    def stop(self, *, remove: bool = False) -> None:
        """Terminates the daemon, its shims and containers and unmounts everything; `remove` deletes the directory.

        Idempotent. Raises ContainerdFailed if a process does not exit.
        """
        self._end((signal.SIGTERM, signal.SIGKILL))
        bundles = list(self.state.glob(f"{_TASKS}/*/*"))
        cgroups = [path for bundle in bundles if (path := _cgroup_of(bundle))]
        leftovers = [process for bundle in bundles if (process := _init_of(bundle))]
        shims = with_arguments(lambda arguments: _is_shim_of(arguments, self.address))
        for path in cgroups:  # a process in a frozen cgroup v1 does not die
            with contextlib.suppress(OSError):
                (_CGROUPS / "freezer" / path.lstrip("/") / "freezer.state").write_text("THAWED")
        for process in (*shims, *leftovers):
            if not end(process, grace_ms=5000, signals=(signal.SIGKILL,)):
                raise ContainerdFailed(f"process {process.pid} does not exit")
        for bundle in bundles:
            self._remove_shim_socket(bundle)
            shutil.rmtree(_RUNC_STATE / bundle.parent.name / bundle.name, ignore_errors=True)
        for path in cgroups:
            remove_cgroup(path)
        mounts.unmount_below(self.directory)
        for file in (self.socket, Path(f"{self.socket}.ttrpc"), self._pid_file):
            file.unlink(missing_ok=True)
        if self.socket.parent != self.directory:
            with contextlib.suppress(OSError):
                self.socket.parent.rmdir()
        known = [*self.state.glob(f"{_TASKS}/*"), *self.root.glob(f"{_TASKS}/*")]
        namespaces = {_RUNC_STATE / directory.name for directory in known}
        # The shims' directories are shared by all daemons: another one may be about to use an empty one.
        shared = () if with_arguments(_is_containerd) else (_RUNC_STATE, _SHIM_SOCKETS, _SHIM_SOCKETS.parent)
        for directory in (*namespaces, *shared):
            with contextlib.suppress(OSError):  # not empty, or gone
                directory.rmdir()
        if remove and self.directory.exists():
            shutil.rmtree(self.directory)

    def _end(self, signals: tuple[int, ...]) -> None:
        """Stops containerd with the signals, reaps it, and removes its pid file."""
        process = self.process()
        if process is not None and not end(process, grace_ms=10_000, signals=signals):
            raise ContainerdFailed(f"containerd (process {process.pid}) does not exit")
        if self._child is not None:
            self._child.wait()
            self._child = None
        self._pid_file.unlink(missing_ok=True)

    def _answers(self) -> bool:
        """Returns whether containerd's socket accepts a connection."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
            try:
                probe.connect(self.address)
            except OSError:
                return False
        return True

    def _last_log_line(self) -> str:
        lines = self.log.read_text(errors="replace").splitlines()
        return lines[-1] if lines else "its log is empty"

    def _remove_shim_socket(self, bundle: Path) -> None:
        """Deletes the socket that the bundle names, if it is in the shims' directory, and ignores errors."""
        with contextlib.suppress(OSError):
            address = (bundle / "address").read_text().strip().removeprefix("unix://")
            if Path(address).parent == _SHIM_SOCKETS:
                Path(address).unlink(missing_ok=True)


def overlay_possible(directory: Path) -> bool:
    """Returns whether an overlay with layers on this directory's file system can be mounted."""
    libc = ctypes.CDLL(None, use_errno=True)
    with tempfile.TemporaryDirectory(dir=directory, prefix="overlay-") as scratch:
        for name in ("lower", "upper", "work", "merged"):
            (Path(scratch) / name).mkdir()
        options = f"lowerdir={scratch}/lower,upperdir={scratch}/upper,workdir={scratch}/work"
        target = os.fsencode(f"{scratch}/merged")
        if libc.mount(b"overlay", target, b"overlay", 0, options.encode()) != 0:
            return False
        return bool(libc.umount2(target, 0) == 0)


def remove_cgroup(path: str) -> None:
    """Removes an empty cgroup in every hierarchy. `path` is as /proc/PID/cgroup writes it. Idempotent."""
    relative = path.lstrip("/")
    if not relative:
        return
    for hierarchy in (_CGROUPS, *(entry for entry in _CGROUPS.iterdir() if entry.is_dir())):
        with contextlib.suppress(OSError):
            (hierarchy / relative).rmdir()


def _is_containerd(arguments: Sequence[str]) -> bool:
    return Path(arguments[0]).name.startswith("containerd")


def _is_shim_of(arguments: Sequence[str], address: str) -> bool:
    """Returns whether the command line is that of a shim of the containerd at this address."""
    if not Path(arguments[0]).name.startswith("containerd-shim"):
        return False
    return any(flag == "-address" and value == address for flag, value in itertools.pairwise(arguments))


def _init_of(bundle: Path) -> ProcessId | None:
    """Returns the init process of a bundle's container, or None if it no longer runs."""
    try:
        pid = int((bundle / "init.pid").read_text())
    except OSError, ValueError:
        return None
    process = ProcessId.of(pid)
    cgroup = _cgroup_of(bundle)
    if process is None or not cgroup:
        return None
    # a pid file outlives its process: the cgroup tells whether this is still the container
    with contextlib.suppress(OSError):
        lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
        return process if any(line.split(":", 2)[2] == cgroup for line in lines) else None
    return None


def _cgroup_of(bundle: Path) -> str:
    """Returns the cgroup path in the bundle's OCI spec, or "" if it cannot be read."""
    with contextlib.suppress(OSError, ValueError, KeyError):
        return str(json.loads((bundle / "config.json").read_bytes())["linux"]["cgroupsPath"])
    return ""
