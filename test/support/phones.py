"""A small Linux node: an ordinary user without user namespaces, whose images run under proot.

It has Landlock and the broker, and none of Android's denials. `cloudless.testing.android` has Android's rules.

    with running_fabric(...) as fabric, phone(fabric, "phone") as device:
        fabric.ctl("image", "import", archive, "--node", device.name)
        device.suspend(); device.resume(); device.kill(); device.start()

Its workloads need `securityContext.allowUnsandboxed: true`. It shares the test's network. The checkout and its Python
may be where only root can enter, so the agent runs in a mount namespace in which those directories are open.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shlex
import shutil
import signal
import stat
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cloudless
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.missing import missing
from cloudless.testing.waiting import until

_USERS = itertools.count(1_000_000 + os.getpid() * 16)  # no other process has them
_SINCE_LINUX_5_6 = "landlock_create_ruleset pidfd_getfd"
# Refuses user namespaces to the agent and its descendants. clone3 stays, because Debian's proot depends on it.
_WITHOUT_USER_NAMESPACES = """
import errno, os, sys, pyseccomp
rules, new_user = pyseccomp.SyscallFilter(pyseccomp.ALLOW), 0x10000000
rules.set_attr(pyseccomp.Attr.ACT_BADARCH, pyseccomp.ALLOW)  # proot cancels a call by giving it an invalid number
for call in ("unshare", "clone"):
    rules.add_rule(pyseccomp.ERRNO(errno.EPERM), call, pyseccomp.Arg(0, pyseccomp.MASKED_EQ, new_user, new_user))
for call in sys.argv[1].split():
    rules.add_rule(pyseccomp.ERRNO(errno.ENOSYS), call)
rules.load()
os.execvp(sys.argv[2], sys.argv[2:])
"""


@dataclass(frozen=True)
class Phone:
    fabric: LocalFabric
    name: str
    uid: int
    home: Path
    settings: Mapping[str, str]
    old_kernel: bool = False
    enter: Sequence[str] = ()

    @property
    def data(self) -> Path:
        return self.home / "data"

    def command(self, *arguments: str) -> list[str]:
        """Runs `cloudless-agent` with these arguments as the phone's user."""
        return [
            *self.enter,
            *("unshare", "--mount", "sh", "-ec", "\n".join([*_opening(self.home), 'exec "$@"']), "sh"),
            *(sys.executable, "-c", _WITHOUT_USER_NAMESPACES, _SINCE_LINUX_5_6 * self.old_kernel),
            *("setpriv", f"--reuid={self.uid}", f"--regid={self.uid}", "--clear-groups"),
            *("env", "-i", "-C", str(self.home), f"HOME={self.home}", "PATH=/usr/bin:/bin", "CLOUDLESS_STAND_IN=0s"),
            *(f"{name}={value}" for name, value in self.fabric.discovery.items()),
            *(str(self.fabric.programs / "cloudless-agent"), *arguments, f"--data-dir={self.data}"),
        ]

    def start(self) -> None:
        """Starts the agent unless it runs, and waits until the node is ready."""
        flags = [f"--{name}={value}" for name, value in self.settings.items()]
        process = f"agent-{self.name}"
        self.fabric.spawn(process, self.command(*flags))
        ready = self.fabric.ready_nodes
        self.fabric.wait_for(lambda: self.name in ready(), what=self.name, timeout_s=120, process=process)

    def node(self) -> dict[str, Any]:
        nodes: list[dict[str, Any]] = [view["node"] for view in self.fabric.get("nodes")]
        return next(each for each in nodes if each["id"] == self.name)

    def pids(self) -> list[int]:
        """The agent, and every process that it or an earlier agent started."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                status = (process / "status").read_text()
                if f"\nUid:\t{self.uid}\t" in status and "\nState:\tZ" not in status:
                    found.append(int(process.name))
        return found

    def suspend(self) -> None:
        """Stops all of its processes, as sleep does."""
        stopped: set[int] = set()
        while new := set(self.pids()) - stopped:
            _signal(new, signal.SIGSTOP)
            stopped |= new

    def resume(self) -> None:
        _signal(set(self.pids()), signal.SIGCONT)

    def kill(self) -> None:
        """Kills all of its processes at once, as a power cut does."""
        self.suspend()

        def gone() -> bool:
            _signal(left := set(self.pids()), signal.SIGKILL)
            return not left

        until(gone)
        self.fabric.kill(f"agent-{self.name}")


@contextlib.contextmanager
def phone(
    fabric: LocalFabric,
    name: str = "phone",
    *,
    settings: Mapping[str, str] | None = None,
    old_kernel: bool = False,
    enter: Sequence[str] = (),
) -> Iterator[Phone]:
    """A ready node whose owner allows proot. `settings` are more flags of the agent: `{"owner-cpu": "1"}`.
    `old_kernel`: without Landlock and the broker. `enter`: a command prefix, as of `Hosts.enter`."""
    if not shutil.which("proot") or os.geteuid() != 0:
        missing("proot, and root to become another user")
    with tempfile.TemporaryDirectory(prefix="phone-", dir="/tmp") as directory:
        home, uid = Path(directory), next(_USERS)
        token = home / "join.token"
        token.touch(mode=0o600)
        made = fabric.ctl("token", "create", "--node", name, "--label", "cloudless.dev/own=true", "-o", "json")
        token.write_text(json.loads(made.stdout)["jwt"])
        for each in (home, token):
            os.chown(each, uid, uid)
        flags = {
            "node-name": name,
            "join-token-file": str(token),
            "runtime-names": "process",
            "owner-allow-unsandboxed": "true",
            **dict.fromkeys(("metrics-listen", "mesh-listen", "storage-listen", "storage-s3-listen"), "127.0.0.1:0"),
            "storage-s3-local-port": "0",
        }
        device = Phone(fabric, name, uid, home, flags | dict(settings or {}), old_kernel, enter)
        try:
            device.start()
            yield device
        finally:
            device.kill()
            for link in device.data.glob("*/*/memory"):
                shutil.rmtree(link.readlink().parent, ignore_errors=True)


def _signal(pids: set[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _opening(home: Path) -> Iterator[str]:
    """Commands that cover each closed directory above the code with an open one that has only the code."""
    needed = sorted({Path(cloudless.__file__).resolve().parents[1], Path(sys.prefix), Path(sys.base_prefix)})
    closed = {each: [p for p in each.parents if not p.stat().st_mode & stat.S_IXOTH] for each in needed}
    kept = {each: str(home / f".mount-{at}") for at, each in enumerate(needed) if closed[each]}
    for source, target in kept.items():
        yield shlex.join(["mount", "--mkdir", "--bind", str(source), target])
    for outermost in {closed[each][-1] for each in kept}:
        yield shlex.join(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", str(outermost)])
    for source, target in kept.items():
        yield shlex.join(["mount", "--mkdir", "--move", target, str(source)])
