"""Generates sequences of Compose commands and failures, and runs them under Docker Compose and on a fabric.

After each step, both sides list the files that earlier steps wrote, and write new ones.
"""

from __future__ import annotations

import json
import random
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.compose_reference import require_compose
from cloudless.testing.fixtures.docker import Docker
from cloudless.testing.images.layered_image import directory, write_image
from cloudless.testing.rootless import RootlessNode
from cloudless.testing.waiting import until

IMAGE: Final = "cloudless.local/notes:test"
SERVICE: Final = "notes"
# The container's own files, and two kinds of volume
PLACES: Final = ("/etc", "/tmp", "/of-image", "/named")  # noqa: S108 - in the container
# The main process records each start, and crashes when it finds /dev/shm/crash.
_MAIN: Final = (
    "trap 'exit 0' TERM; cat /proc/sys/kernel/random/uuid >/dev/shm/run; "
    "until rm /dev/shm/crash 2>/dev/null; do sleep 0.1; done; exit 3"
)
_LIST: Final = f"find {' '.join(PLACES)} -name 'step-*' -exec grep -H . {{}} +; true"
_TIMEOUT_S: Final = 90

COMMANDS: Final[dict[str, tuple[str, ...]]] = {
    "restart": ("restart",),
    "stop, start": ("stop", "start"),
    "stop, up": ("stop", "up -d"),
    "kill, start": ("kill", "start"),
    "pause, unpause": ("pause", "unpause"),
    "up": ("up -d",),
    "edit, up": ("up -d",),
    "recreate": ("up -d --force-recreate",),
    "down, up": ("down", "up -d"),
}
EVENTS: Final = ("crash", "agent restart", "reboot", "owner's pause")
STEPS: Final = (*COMMANDS, *EVENTS)
_SAME_PROCESS: Final = ("pause, unpause", "up", "agent restart")


def generated(seed: int, length: int) -> list[str]:
    return random.Random(seed).choices(STEPS, k=length)


def image(archive: Path) -> Path:
    return write_image(archive, IMAGE, [directory("of-image")], config={"Volumes": {"/of-image": {}}})


class Side(Protocol):
    def compose(self, file: Path, *words: str) -> str:
        """Returns the output of a Compose command. Raises CalledProcessError."""

    def suffer(self, file: Path, event: str) -> None:
        """Goes through one of `EVENTS` other than a crash."""


@dataclass
class UnderDocker:
    docker: Docker

    def compose(self, file: Path, *words: str) -> str:
        command = [str(require_compose()), "-f", str(file), *words]
        done = subprocess.run(
            command, env=self.docker.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True
        )
        return done.stdout

    def suffer(self, file: Path, event: str) -> None:
        """The engine's data is in memory, so the test has Docker do to the container what it does after a boot."""
        for word in {"agent restart": (), "reboot": ("kill", "start"), "owner's pause": ("stop", "start")}[event]:
            self.compose(file, word)


@dataclass
class OnFabric:
    """`rootless` is the node of `plan`, unless root runs it."""

    fabric: LocalFabric
    plan: AgentPlan
    rootless: RootlessNode | None = None

    def compose(self, file: Path, *words: str) -> str:
        done = self.fabric.ctl("compose", "-f", str(file), *words, check=False)
        if done.returncode:
            raise subprocess.CalledProcessError(done.returncode, words, done.stdout, done.stderr)
        return done.stdout

    def suffer(self, file: Path, event: str) -> None:
        if event == "owner's pause":
            self._owner("pause")
            until(lambda: not self._placed(), what="the replica to leave the node", timeout_s=_TIMEOUT_S)
            self._owner("resume")
        elif self.rootless is not None:
            (self.rootless.kill if event == "reboot" else self.rootless.stop_agent)()
            self.rootless.start()
        else:
            self.fabric.kill(f"agent-{self.plan.name}")
            if event == "reboot":
                self._cut_power()
            self.fabric.start_agent(self.plan)

    def _placed(self) -> bool:
        return any(each.get("nodeId") for each in self.fabric.get("replicas"))

    def _owner(self, word: str) -> None:
        if self.rootless is not None:
            self.rootless.agent("owner", word).check_returncode()
        else:
            program = self.fabric.programs / "cloudless-agent"
            subprocess.run([program, "owner", word, f"--data-dir={self._data}"], check=True, capture_output=True)

    def _cut_power(self) -> None:
        namespace = f"{self.fabric.tag}-{self.plan.name}"
        ctr = ["ctr", "--address", self.fabric.containerd_address, "--namespace", namespace, "task"]
        for task in subprocess.check_output([*ctr, "list", "-q"], text=True).split():
            subprocess.run([*ctr, "delete", "--force", task], check=True, capture_output=True)
        mounts.unmount_below(self._data)

    @property
    def _data(self) -> Path:
        return self.fabric.directory / "agents" / self.plan.name


class Project:
    """A project with one service, on one side."""

    def __init__(self, side: Side, directory: Path, *, name: str) -> None:
        self._side, self._name, self._file = side, name, directory / "compose.yaml"
        self._version = 0
        directory.mkdir()

    def files_after(self, steps: Sequence[str]) -> list[set[str]]:
        """Returns the files, with their contents, that the service has after each step."""
        self._edit()
        try:
            self._compose("up -d")
            run, found = self._when_running(lambda _: True), []
            for number, step in enumerate(steps):
                self._shell(
                    "; ".join(f"echo {number} >{place}/step-{number}" for place in PLACES) + "; sync /etc/step*"
                )
                self._take(step)
                run = self._when_running(run.__eq__ if step in _SAME_PROCESS else run.__ne__)
                found.append(set(self._shell(_LIST).split()))
            return found
        except subprocess.CalledProcessError as error:
            error.add_note(error.stderr or "")
            raise
        finally:
            self._compose("down --volumes")

    def _take(self, step: str) -> None:
        if step == "edit, up":
            self._edit()
        if step in COMMANDS:
            for line in COMMANDS[step]:
                self._compose(line)
        elif step == "crash":
            self._shell("(sleep 0.3; touch /dev/shm/crash) >/dev/null 2>&1 &")
        else:
            self._side.suffer(self._file, step)

    def _edit(self) -> None:
        self._version += 1
        service = {
            "image": IMAGE,
            "command": ["sh", "-c", _MAIN],
            "environment": {"VERSION": str(self._version)},
            "restart": "unless-stopped",
            "volumes": ["named:/named"],
        }
        project = {"name": self._name, "services": {SERVICE: service}, "volumes": {"named": {}}}
        self._file.write_text(json.dumps(project))

    def _when_running(self, is_expected: Callable[[str], bool]) -> str:
        """Waits for a run of the main process, and returns its id."""
        run: str = until(
            lambda: self._shell("cat /dev/shm/run"),
            lambda run: bool(run) and is_expected(run),
            what="the service",
            timeout_s=_TIMEOUT_S,
            retry=(subprocess.CalledProcessError,),
        )
        return run

    def _shell(self, script: str) -> str:
        return self._side.compose(self._file, "exec", "-T", "--interactive=false", SERVICE, "sh", "-c", script)

    def _compose(self, line: str) -> None:
        self._side.compose(self._file, *line.split())
