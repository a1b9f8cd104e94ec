"""Starts, finds, enters and stops the RootlessKit that holds a node's namespaces and its containerd."""

import contextlib
import fcntl
import hashlib
import json
import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Final

from cloudless.agent.rootless import delegation, host, prerequisites, published_ports
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.files import opened, write_private
from cloudless.host.trees import remove_tree

DIRECTORY: Final = "rootless"  # in the data directory
# Reserved for benchmarks (RFC 2544). The default, 10.0.2.0/24, is the LAN of many virtual machines.
_NETWORK: Final = "198.19.254.0/24"
_START_S: Final = 60.0
_STOP_S: Final = 30.0
_POLL_S: Final = 0.05
_LOG_BYTES_MAX: Final = 2**20
# /run is a private copy, whose entries are links to the device's. A containerd that exits is started again in the same
# namespaces, where it finds its containers.
_SCRIPT: Final = """
rm -f /run/containerd /run/netns /run/xtables.lock && mkdir -m 711 /run/containerd "$1" || exit
while :; do containerd --config containerd.toml; sleep 1; done
"""
_CONTAINERD: Final = """\
version = 2
root = {root}
state = "{run}/state"
disabled_plugins = [
  "io.containerd.grpc.v1.cri",
  "io.containerd.cri.v1.images",
  "io.containerd.cri.v1.runtime",
  "io.containerd.podsandbox.controller.v1.podsandbox",
  "io.containerd.nri.v1.nri",
  "io.containerd.internal.v1.opt",
]

[grpc]
  address = "{run}/containerd.sock"

[debug]
  level = "warn"

[timeouts]
  "io.containerd.timeout.shim.cleanup" = "60s"
"""


class Namespaces:
    """Manages the rootless namespaces of one data directory. Every method blocks."""

    def __init__(self, data_dir: Path) -> None:
        self.directory = Path(os.path.realpath(data_dir)) / DIRECTORY
        self.name = f"cloudless-{hashlib.sha256(os.fsencode(self.directory)).hexdigest()[:12]}"
        self._run = f"/run/{self.name}"  # exists only inside, so it identifies the processes there
        self.containerd_address = f"{self._run}/containerd.sock"
        self.containerd_root = self.directory / "containerd"
        self.log = self.directory / "log"
        self._state = self.directory / "kit"

    def holder(self) -> int | None:
        """Returns the pid that holds the namespaces, or None if there is none or slirp4netns has exited."""
        with contextlib.suppress(OSError, ValueError):
            pid = int((self._state / "child_pid").read_text())
            if self._is_inside(pid) and int(Path(f"/proc/{pid}/root/sys/class/net/tap0/carrier").read_text()):
                return pid
        return None

    def start(self) -> int:
        """Starts RootlessKit unless it runs, and returns the holder's pid once containerd listens. Raises
        FailedPrecondition, OSError."""
        if (pid := self.holder()) is not None:
            return pid
        self.stop()  # containers that have lost their network and their containerd
        self.directory.mkdir(mode=0o700, exist_ok=True)
        settings = _CONTAINERD.format(root=json.dumps(str(self.containerd_root), ensure_ascii=False), run=self._run)
        write_private(self.directory / "containerd.toml", settings.encode())
        self.log.write_bytes(b"")
        with self.log.open("ab") as log:
            process = subprocess.Popen(
                [*delegation.launcher(self.name), *self._command()],
                cwd=self.directory,
                env={**os.environ, "PATH": prerequisites.search_path()},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        deadline = time.monotonic() + _START_S
        while process.poll() is None and time.monotonic() < deadline:
            if (pid := self.holder()) is not None and os.path.exists(f"/proc/{pid}/root{self.containerd_address}"):
                return pid
            time.sleep(_POLL_S)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        said = " ".join(self.log.read_text(errors="replace").strip().splitlines()[-2:])
        raise FailedPrecondition(
            f"containerd does not start in RootlessKit: {said or 'no output'}", reason="RootlessUnavailable"
        )

    def _command(self) -> list[str]:
        return [
            "rootlesskit",
            f"--state-dir=/proc/self/cwd/{self._state.name}",  # the full path may be too long for its sockets
            "--net=slirp4netns",
            f"--cidr={_NETWORK}",
            "--disable-host-loopback",
            "--slirp4netns-sandbox=auto",
            "--slirp4netns-seccomp=auto",
            "--port-driver=slirp4netns",
            "--copy-up=/etc",
            "--copy-up=/run",
            "--propagation=rslave",  # disks that the owner mounts later appear inside
            *("sh", "-c", _SCRIPT, "sh", self._run),
        ]

    def check_entry(self, holder: int) -> None:
        """Tries `enter` in another process, because a failure halfway cannot be undone. Raises OSError."""
        entering = ["nsenter", f"--target={holder}", "--user", "--mount", "--net", "--preserve-credentials", "true"]
        done = subprocess.run(entering, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode:
            raise OSError(done.stderr.strip())

    def enter(self, holder: int) -> None:
        """Moves this process, which must have one thread, into the namespaces for good. Raises OSError."""
        uid, directory = os.geteuid(), os.getcwd()
        links = os.open("/sys/class/net", os.O_PATH | os.O_DIRECTORY)
        with contextlib.ExitStack() as stack:
            user, mounts, network = (
                stack.enter_context(opened(Path(f"/proc/{holder}/ns/{kind}"))) for kind in ("user", "mnt", "net")
            )
            linux.checked(linux.libc.setns(user, 0), "setns")
            linux.checked(linux.libc.setns(mounts, 0), "setns")
            with contextlib.suppress(OSError):  # the user may have no access to it
                os.chdir(directory)
            host.stay_behind(links=links, uid=uid)
            linux.checked(linux.libc.setns(network, 0), "setns")
        os.environ["PATH"] = prerequisites.search_path()
        published_ports.use(self._state)

    def processes(self) -> set[int]:
        """Returns the pids of the processes in the namespaces and their containers, other than this one."""
        import psutil

        parents = {process.pid: process.info["ppid"] for process in psutil.process_iter(["ppid"])}
        found = set(filter(self._is_inside, parents))
        while children := {pid for pid, parent in parents.items() if parent in found} - found:
            found |= children
        return found - {os.getpid()}

    def stop(self) -> None:
        """Kills every other process inside. RootlessKit then exits. Idempotent. Raises FailedPrecondition."""
        deadline = time.monotonic() + _STOP_S
        while (found := set(filter(_runs, self.processes()))) or self._is_locked():
            if time.monotonic() > deadline:
                raise FailedPrecondition(
                    f"the processes of the rootless node in {self.directory} do not exit", reason="RootlessUnavailable"
                )
            for pid in found:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(_POLL_S)

    def remove(self) -> None:
        """Stops the namespaces, and deletes containerd's files. Only the directory stays, which marks the node as
        rootless. Call it inside: many files belong to subordinate ids. Raises FailedPrecondition, OSError."""
        self.stop()
        linux.detach_mounts(self.containerd_root)
        remove_tree(self.containerd_root)
        self.containerd_root.mkdir(mode=0o700)

    def trim_log(self) -> None:
        """Empties the log file if it exceeds its size limit."""
        with contextlib.suppress(OSError):
            if self.log.stat().st_size > _LOG_BYTES_MAX:
                os.truncate(self.log, 0)

    def _is_inside(self, pid: int) -> bool:
        """Returns whether a process sees the runtime directory of these namespaces."""
        return os.path.isdir(f"/proc/{pid}/root{self._run}")

    def _is_locked(self) -> bool:
        """Returns whether a RootlessKit still uses the state directory."""
        try:
            with opened(self._state / "lock") as lock:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False


def _runs(pid: int) -> bool:
    """Returns whether the process exists and is not a zombie."""
    return os.path.exists(f"/proc/{pid}/ns/mnt")
