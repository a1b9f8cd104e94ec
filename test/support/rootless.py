"""Runs programs, and nodes of a test fabric, as an ordinary user on a device that allows rootless containers.

    with rootless_node(fabric, AgentPlan("laptop", 9)) as laptop:
        laptop.suspend(); laptop.resume(); laptop.kill(); laptop.start()

The user's account, its subordinate ids and a usable /dev/net/tun and /dev/fuse exist only in a mount namespace.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil

from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.missing import missing, require_program

NAME: Final = "owner"
UID: Final = 4242
_SUBORDINATE: Final = "3000000:65536"


@dataclass(frozen=True)
class OrdinaryUser:
    """`directory` holds the user's `home`, and the files that replace the device's."""

    directory: Path

    @property
    def home(self) -> Path:
        return self.directory / "home"

    def allow_rootless(self, allowed: bool = True) -> None:
        for name in ("subuid", "subgid"):
            (self.directory / name).write_text(f"{NAME}:{_SUBORDINATE}\n" if allowed else "")

    def command(self, *argv: str, environment: dict[str, str] | None = None, setup: str = "") -> list[str]:
        """Execs `argv` as the user, with an empty environment otherwise. `setup`: more commands for root."""
        own = shlex.quote(str(self.directory))
        script = f"""set -e
            for name in passwd group subuid subgid; do mount --bind {own}/$name /etc/$name; done
            mount -t tmpfs -o mode=755 tun /dev/net
            mknod -m 666 /dev/net/tun c 10 200
            mknod -m 666 /dev/net/fuse c 10 229
            mount --bind /dev/net/fuse /dev/fuse
            [ ! -d /var/spool/cron ] || mount -t tmpfs -o mode=700 cron /var/spool/cron
            {_opening(Path(__file__).resolve().parents[2], self.directory)}
            {setup}
            cd {own}/home
            exec setpriv --reuid {UID} --regid {UID} --clear-groups env -i "$@"
        """
        variables = {"HOME": str(self.home), "USER": NAME, "PATH": "/usr/local/bin:/usr/bin:/bin", "LANG": "C.UTF-8"}
        settings = [f"{name}={value}" for name, value in (variables | (environment or {})).items()]
        return ["unshare", "--mount", "--", "sh", "-c", script, "sh", *settings, *argv]

    def run(
        self, *argv: str, stdin: str = "", environment: dict[str, str] | None = None, setup: str = ""
    ) -> subprocess.CompletedProcess[str]:
        command = self.command(*argv, environment=environment, setup=setup)
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=300, check=False)

    def write(self, path: Path, text: str) -> None:
        path.write_text(text)
        os.chown(path, UID, UID)


def _opening(source: Path, scratch: Path) -> str:
    """Commands that let the user reach the source tree and Python below a private directory, such as /root."""
    needed = {source, Path(sys.prefix).resolve(), Path(sys.base_prefix).resolve()}
    needed = {path for path in needed if needed.isdisjoint(path.parents)}
    closed = {path: [each for each in reversed(path.parents) if not each.stat().st_mode & 0o001] for path in needed}
    hidden = {path: found[0] for path, found in closed.items() if found}
    kept = {path: shlex.quote(f"{scratch}/kept/{number}") for number, path in enumerate(hidden)}
    quoted = {path: shlex.quote(str(path)) for path in hidden}
    return "\n".join(
        [
            *(f"mkdir -p {kept[path]}; mount --rbind {quoted[path]} {kept[path]}" for path in hidden),
            *(f"mount -t tmpfs -o mode=755 open {shlex.quote(str(each))}" for each in set(hidden.values())),
            *(f"mkdir -p {quoted[path]}; mount --move {kept[path]} {quoted[path]}" for path in hidden),
        ]
    )


@contextlib.contextmanager
def ordinary_user() -> Iterator[OrdinaryUser]:
    """Its directory is not below pytest's, which other users cannot enter."""
    if os.geteuid() != 0:
        missing("root is needed to set up another user", of_containerd=True)
    for program in ("rootlesskit", "slirp4netns", "newuidmap", "containerd"):
        require_program(program)
    user = OrdinaryUser(Path(tempfile.mkdtemp(prefix="cloudless-user-", dir="/tmp")))
    try:
        user.directory.chmod(0o755)
        user.home.mkdir(mode=0o700)
        os.chown(user.home, UID, UID)
        accounts = {"passwd": f"{NAME}:x:{UID}:{UID}::{user.home}:/bin/sh\n", "group": f"{NAME}:x:{UID}:\n"}
        for name, line in accounts.items():
            (user.directory / name).write_text(Path("/etc", name).read_text() + line)
        user.allow_rootless()
        yield user
    finally:
        shutil.rmtree(user.directory)


class RootlessNode:
    """An agent that an ordinary user starts with default runtime settings. Its log is `fabric.log_file(process)`."""

    def __init__(self, fabric: LocalFabric, plan: AgentPlan, user: OrdinaryUser) -> None:
        self.fabric, self.plan, self.user = fabric, plan, user
        self.process = f"agent-{plan.name}"
        self.data_dir = user.home / plan.name
        self.namespaces = Namespaces(self.data_dir)
        self.environment = {**fabric.discovery, "CLOUDLESS_STAND_IN": "0s"}
        self.setup = ""  # as in `OrdinaryUser.command`
        self.enter: Sequence[str] = ()  # the command prefix of a simulated host
        self._token = user.home / f"{plan.name}.token"

    def start(self, *, wait: bool = True) -> None:
        """Starts the agent unless it runs, and waits until it has started and its node is ready."""
        fabric, plan = self.fabric, self.plan
        if not self._token.exists():
            options = ["--node", plan.name, "--region", plan.region, *(["--zone", plan.zone] if plan.zone else [])]
            options += [f"--label={key}={value}" for key, value in plan.token_labels.items()]
            self.user.write(
                self._token, json.loads(fabric.ctl("token", "create", *options, "-o", "json").stdout)["jwt"]
            )
        flags = {
            "data-dir": self.data_dir,
            "node-name": plan.name,
            "join-token-file": self._token,
            "runtime-names": ",".join(plan.runtimes),
            "runtime-subnet": f"{fabric.subnet_prefix}.{plan.index}.0/24",
            "metrics-listen": "127.0.0.1:0",
            "mesh-listen": "0.0.0.0:0",
            "storage-listen": "127.0.0.1:0",
            "storage-s3-listen": "127.0.0.1:0",
            **plan.settings,
        }
        started = self.data_dir / "listen.json"
        if not fabric.alive(self.process):
            started.unlink(missing_ok=True)
        agent = [str(fabric.programs / "cloudless-agent"), *(f"--{name}={value}" for name, value in flags.items())]
        command = self.user.command(*agent, environment=self.environment, setup=self.setup)
        fabric.spawn(self.process, [*self.enter, *command])
        if wait:
            fabric.wait_for(
                lambda: started.exists() and plan.name in fabric.ready_nodes(),
                what=f"{plan.name} to be ready",
                timeout_s=120,
                process=self.process,
            )

    def stop_agent(self) -> None:
        """SIGTERM to the agent alone: its containers keep running."""
        self.fabric.stop(self.process)

    def processes(self) -> set[int]:
        """The agent, RootlessKit, slirp4netns, containerd, the shims and the containers."""
        found = self.namespaces.processes()
        for each in psutil.process_iter(["cwd"]):
            if each.info["cwd"] == str(self.namespaces.directory):
                with contextlib.suppress(psutil.Error):
                    found |= {each.pid, *(child.pid for child in each.children())}
        return found | ({self.fabric.pid(self.process)} if self.fabric.alive(self.process) else set())

    def suspend(self) -> None:
        """Stops every process, as a closed lid does."""
        stopped: set[int] = set()
        while more := self.processes() - stopped:
            _signal(more, signal.SIGSTOP)
            stopped |= more

    def resume(self) -> None:
        _signal(self.processes(), signal.SIGCONT)

    def kill(self) -> None:
        """Kills every process, as a power cut does. `start` boots the node again."""
        self.suspend()
        _signal(self.processes(), signal.SIGKILL)
        self.fabric.kill(self.process)
        self.namespaces.stop()

    def agent(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs `cloudless-agent owner ...` or `doctor` as the owner, outside the namespaces."""
        program = str(self.fabric.programs / "cloudless-agent")
        return self.user.run(program, *arguments, f"--data-dir={self.data_dir}", setup=self.setup)

    def purge(self, *switches: str) -> subprocess.CompletedProcess[str]:
        command = (sys.executable, "-m", "cloudless.agent.purge", "--yes", *switches, f"--data-dir={self.data_dir}")
        return self.user.run(*command, setup=self.setup)


def _signal(pids: Sequence[int] | set[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


@contextlib.contextmanager
def rootless_node(fabric: LocalFabric, plan: AgentPlan, *, start: bool = True) -> Iterator[RootlessNode]:
    """Adds a rootless node to a fabric, and removes its processes and files at the end. Import images after this."""
    with ordinary_user() as user:
        node = RootlessNode(fabric, plan, user)
        try:
            if start:
                node.start()
            yield node
        finally:
            node.kill()
