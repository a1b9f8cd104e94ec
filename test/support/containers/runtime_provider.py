"""The interface between the runtime conformance suite (`test/conformance/test_runtime.py`) and a runtime.

A module `test/conformance/provider_<name>.py` holds `PROVIDER`, a `RuntimeProvider`, or several as `PROVIDERS`. The
suite describes a container's behaviour with one of the programs below, and a provider turns that into a container of
its runtime. `ShellDevice` does so for runtimes that have a shell with busybox's applets.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cloudless.agent.runtime_api import Runtime
from cloudless.core.spec import Container, ContainerPort, EnvVar, ResourceAmounts, Resources


@dataclass(frozen=True, slots=True)
class Print:
    """Writes both streams and exits."""

    stdout: str = ""
    stderr: str = ""
    exit_code: int = 0


@dataclass(frozen=True, slots=True)
class RunForever:
    """Installs a SIGTERM handler that exits with status 0, then prints `ready`."""


@dataclass(frozen=True, slots=True)
class IgnoreSigterm:
    """Ignores SIGTERM, then prints `ready`."""


@dataclass(frozen=True, slots=True)
class Allocate:
    """Allocates and writes `size_bytes`, then exits with 0."""

    size_bytes: int


@dataclass(frozen=True, slots=True)
class Spawn:
    """Starts `count` long-running children, prints `all-started`, and waits for them. Exits with a nonzero status if a
    child cannot start."""

    count: int


@dataclass(frozen=True, slots=True)
class Spin:
    """Keeps one thread busy."""


@dataclass(frozen=True, slots=True)
class ServeHttp:
    """Answers HTTP on this port with any status."""

    port: int


@dataclass(frozen=True, slots=True)
class EchoStdin:
    """Copies stdin to stdout until its end, then exits with 0."""


@dataclass(frozen=True, slots=True)
class TerminalSize:
    """Reads a line, then prints `ROWS COLUMNS` of its terminal."""


@dataclass(frozen=True, slots=True)
class PrintEnvironment:
    """Prints its environment, one NAME=value per line."""


@dataclass(frozen=True, slots=True)
class PrintStatus:
    """Prints its /proc/self/status."""


@dataclass(frozen=True, slots=True)
class NewUserNamespace:
    """Tries to create a user namespace. If that is denied, prints an error and exits with a nonzero status."""


@dataclass(frozen=True, slots=True)
class NoSuchProgram:
    """Names an executable that does not exist."""


Program = (
    Print
    | RunForever
    | IgnoreSigterm
    | Allocate
    | Spawn
    | Spin
    | ServeHttp
    | EchoStdin
    | TerminalSize
    | PrintEnvironment
    | PrintStatus
    | NewUserNamespace
    | NoSuchProgram
)

# Optional runtime features. Tests that need one are not generated for a provider that lacks it.
CAPABILITIES = frozenset(
    {
        "memory-limit",  # a container over its limit is killed and reported as OOM-killed
        "cpu-limit",
        "pids-limit",
        "network",  # a listening container is reachable at the address and port in the sandbox's view
        "real-processes",  # features of a real process: stats, environment and no_new_privs
        "seccomp",
        "images",  # import_image and images; `RuntimeDevice.image_archive` gives one to import
    }
)


NO_LIMITS = ResourceAmounts()


class RuntimeDevice(ABC):
    """One device under test, initially empty."""

    @abstractmethod
    async def open(self) -> Runtime:
        """Returns a started runtime. Each call returns a new object for the same device, as after an agent restart."""

    @abstractmethod
    async def close(self) -> None:
        """Removes the device and its contents."""

    @abstractmethod
    def leftovers(self) -> Sequence[str]:
        """Describes each process, cgroup, mount, interface, namespace, directory and snapshot that belongs to a
        replica. Empty once every sandbox is removed."""

    @abstractmethod
    def command(self, program: Program) -> tuple[str, ...]:
        """The argv of the program, as exec gets it."""

    @abstractmethod
    def container(
        self,
        name: str,
        program: Program,
        *,
        limits: ResourceAmounts = NO_LIMITS,
        ports: tuple[ContainerPort, ...] = (),
        env: tuple[EnvVar, ...] = (),
    ) -> Container:
        """A container that runs `program`."""

    def image_archive(self, reference: str) -> Path:
        """An OCI archive to import under this reference. Only asked of providers with `images`."""
        raise AssertionError(f"this provider has no images ({reference})")


class RuntimeProvider(ABC):
    """`name` appears in test ids. `runtime_name` is the name that the runtime reports, if that differs."""

    name: str
    runtime_name: str = ""

    @property
    @abstractmethod
    def capabilities(self) -> frozenset[str]:
        """A subset of CAPABILITIES. It is read during test collection, so it must not start anything."""

    def missing(self) -> str:
        """Why this machine cannot run the provider's tests; empty when it can. Where tests are required (CI,
        CLOUDLESS_REQUIRE_CONTAINERD) a reason is a failure."""
        return ""

    async def begin(self, directory: Path) -> None:  # noqa: B027 (an optional hook)
        """Prepares daemons and images, once per process before this provider's first test. It must not keep a reference
        to the running event loop, which is closed afterwards."""

    async def end(self) -> None:  # noqa: B027 (an optional hook)
        """Cleans up once, after this provider's last test."""

    @abstractmethod
    async def device(self, directory: Path) -> RuntimeDevice:
        """A fresh device for one test, which stores its files under `directory`."""


class ShellDevice(RuntimeDevice):
    """For runtimes whose containers have a shell and the `busybox` command: programs become scripts."""

    shell: tuple[str, ...] = ("/bin/sh", "-c")

    def command(self, program: Program) -> tuple[str, ...]:
        match program:
            case Print(stdout, stderr, exit_code):
                script = 'printf %s "$1"; printf %s "$2" >&2; exit "$3"'
                return (*self.shell, script, "sh", stdout, stderr, str(exit_code))
            case Spawn(count):
                spawn = "while [ $i -lt $1 ]; do sleep 1000 & i=$((i+1)); done"
                return (*self.shell, f"i=0; {spawn}; echo all-started; wait", "sh", str(count))
            case Allocate(size_bytes):
                return (*self.shell, f"exec busybox dd if=/dev/zero of=/dev/null bs={size_bytes} count=1")
            case ServeHttp(port):
                return (*self.shell, f"exec busybox httpd -f -p {port} -h /")
            case NoSuchProgram():
                return ("/no/such/program",)
        scripts: dict[type, str] = {
            RunForever: "trap 'exit 0' TERM; echo ready; while :; do sleep 1000 & wait $!; done",
            IgnoreSigterm: "trap '' TERM; echo ready; while :; do sleep 1000; done",
            Spin: "echo ready; while :; do :; done",
            EchoStdin: "exec cat",
            TerminalSize: "read line; busybox stty size",
            PrintEnvironment: "exec busybox env",
            PrintStatus: "exec cat /proc/self/status",
            NewUserNamespace: "exec busybox unshare -U true",
        }
        return (*self.shell, scripts[type(program)])


def limited(limits: ResourceAmounts) -> Resources:
    """Resources whose requests equal their limits."""
    return Resources(requests=limits, limits=limits)
