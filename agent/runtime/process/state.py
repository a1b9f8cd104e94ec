"""Defines the process runtime's directories, which hold all state that survives the agent.

ROOT/<replica>/sandbox          the replica's namespace, workload, generation and ports
ROOT/<replica>/work/            the replica's own directory, the only place that it may write to
ROOT/<replica>/logs/<name>.log  stdout and stderr of all attempts
ROOT/<replica>/run/<name>/      the attempts: see shim.py
ROOT/.trash-*                   being removed
"""

import contextlib
import json
import os
import re
import uuid
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from cloudless.agent.runtime.process import records, users
from cloudless.agent.runtime.process.processes import Process
from cloudless.agent.runtime_api import ContainerState, ContainerView, ReplicaVolume, Sandbox, SandboxView
from cloudless.core.containers.temporary_paths import is_temporary
from cloudless.core.model import PortBinding
from cloudless.core.spec import HealthCheck, Protocol, running_containers
from cloudless.errors import InvalidArgument
from cloudless.host.files import write_private
from cloudless.host.trees import remove_tree

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")
ADDRESS = "127.0.0.1"  # the device's own network: every container port is a port of the device


@dataclass(frozen=True, slots=True)
class Attempt:
    """Describes one start of a container, as recorded in its files."""

    folder: Path
    number: int
    status: records.Record
    exit: records.Record | None

    @property
    def program(self) -> Process:
        return Process(records.number(self.status, "pid"), records.number(self.status, "start"))

    @property
    def guest(self) -> Process:
        """Returns the process that takes signals other than SIGKILL; proot itself ignores them."""
        if "guest_pid" not in self.status:
            return self.program
        return Process(records.number(self.status, "guest_pid"), records.number(self.status, "guest_start"))

    @property
    def shim(self) -> Process:
        return Process(records.number(self.status, "shim_pid"), records.number(self.status, "shim_start"))

    def file(self, kind: str) -> Path:
        return self.folder / f"{self.number}.{kind}"

    def supervised(self) -> bool:
        """Returns whether a shim from this boot is alive and will record the attempt's exit."""
        return records.one(self.status, "boot") == records.boot_id() and self.shim.alive()

    def spec(self) -> records.Record:
        return records.read(self.file("spec")) or {}

    def view(self, replica_id: str) -> ContainerView:
        """Returns the attempt's view, with the image's digests, volumes and health check under proot."""
        view = self._view(replica_id)
        if "guest_pid" not in self.status:
            return view
        spec = self.spec()
        check = json.loads(records.one(spec, "health_check", "null"))
        of_image = tuple(_volumes(spec, "image_volume"))
        return replace(
            view,
            image_digest=records.one(spec, "image_digest"),
            tag_digest=records.one(spec, "tag_digest"),
            image_port=records.number(spec, "image_port"),
            volumes=(*of_image, *_volumes(spec, "volume")),
            has_image_volumes=not all(is_temporary(volume.path) for volume in of_image),
            image_health_check=check and HealthCheck(**check | {"command": tuple(check["command"])}),
        )

    def _view(self, replica_id: str) -> ContainerView:
        """Returns the attempt's running or exited state, without the details of an image."""
        started_at_ms = records.number(self.status, "started_at_ms")
        if self.exit is None:
            pid = self.guest.pid
            state = ContainerState.RUNNING
            return ContainerView(replica_id, self.folder.name, state, self.number, pid, started_at_ms=started_at_ms)
        return ContainerView(
            replica_id,
            self.folder.name,
            ContainerState.EXITED,
            self.number,
            exit_code=records.number(self.exit, "exit_code"),
            oom_killed=records.number(self.exit, "oom") == 1,
            started_at_ms=started_at_ms,
            finished_at_ms=max(started_at_ms, records.number(self.exit, "finished_at_ms")),
        )


class ReplicaDirectory:
    """Manages one replica's directory. Raises InvalidArgument for a name that would leave the directory."""

    def __init__(self, root: Path, replica_id: str) -> None:
        self.replica_id = _checked(replica_id)
        self.path = root / replica_id
        self.work = self.path / "work"

    def exists(self) -> bool:
        return (self.path / "sandbox").exists()

    def log(self, container: str) -> Path:
        return self.path / "logs" / f"{_checked(container)}.log"

    def run(self, container: str) -> Path:
        """Returns the directory that holds the files of a container's attempts."""
        return self.path / "run" / _checked(container)

    def create(self, sandbox: Sandbox, *, user: int | None, address: str = ADDRESS) -> None:
        """Creates the directories and the sandbox record. `address`: that of its ports. `user`: its containers' default
        user; None: the agent's."""
        for folder in (self.path / "run", self.path / "logs", self.work):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if user is not None:
            self.work.chmod(0o1777)  # like /tmp, for containers with different users; the parents keep others out
        ports = [
            f"{port.container_port}:{port.protocol or Protocol.TCP}:{port.name}"
            for container in running_containers(sandbox.spec)
            for port in container.ports
        ]
        fields: dict[str, str | int] = {
            "namespace": sandbox.namespace,
            "workload": sandbox.workload,
            "generation": sandbox.generation,
            "address": address,
        }
        if user is not None:
            fields["user"] = user
        self._write({**fields, "port": ports})

    def view(self, containers: tuple[ContainerView, ...]) -> SandboxView:
        record = records.read(self.path / "sandbox") or {}
        return SandboxView(
            self.replica_id,
            records.one(record, "namespace"),
            records.one(record, "workload"),
            records.number(record, "generation"),
            records.one(record, "address", ADDRESS),
            tuple(map(_port, record.get("port", []))),
            containers,
        )

    @property
    def address(self) -> str:
        return records.one(records.read(self.path / "sandbox") or {}, "address", ADDRESS)

    @property
    def user(self) -> int | None:
        """Returns the replica's own user; None if it has none yet."""
        return records.number(records.read(self.path / "sandbox") or {}, "user") or None

    def hand_over(self, user: int) -> None:
        """Gives the replica its own user, and changes its files' owner. None of its processes may be running. May be
        repeated if interrupted."""
        users.hand_over(self.work, user)
        self._write({**(records.read(self.path / "sandbox") or {}), "user": user})

    def _write(self, fields: Mapping[str, str | int | Sequence[str]]) -> None:
        """Writes the sandbox record durably, because it must last for the replica's life, even through a power cut."""
        write_private(self.path / "sandbox", records.encode(fields))

    def containers(self) -> list[str]:
        """Returns the sorted names of the containers that have a run directory."""
        try:
            return sorted(os.listdir(self.path / "run"))
        except FileNotFoundError:
            return []

    def attempt(self, container: str) -> Attempt | None:
        """Returns the latest attempt that was started; None when there is none."""
        folder = self.run(container)
        try:
            names = os.listdir(folder)
        except FileNotFoundError:
            return None
        numbers = [int(name.removesuffix(".status")) for name in names if name.endswith(".status")]
        for number in sorted(numbers, reverse=True):
            if status := records.read(folder / f"{number}.status"):
                return Attempt(folder, number, status, records.read(folder / f"{number}.exit"))
        return None

    def forget_before(self, container: str, attempt: int) -> None:
        """Deletes the files of earlier attempts."""
        for path in self.run(container).iterdir():
            number, _, kind = path.name.partition(".")
            if kind.partition(".")[0] in ("spec", "status", "exit", "oom") and int(number) < attempt:
                path.unlink(missing_ok=True)

    def remove(self) -> None:
        """Renames the replica's directory to a trash name and deletes it; a missing one is ignored."""
        trash = trash_in(self.path.parent)
        with contextlib.suppress(FileNotFoundError):
            self.path.rename(trash)
            delete(trash)


def seed_marker(volume: Path) -> Path:
    """Returns the path of the file that marks a volume as filled from its image, as in `ReplicaVolume`."""
    return volume.with_name(f"{volume.name}@seeded")


def _volumes(spec: records.Record, key: str) -> Iterator[ReplicaVolume]:
    for directory, _, path in (entry.partition(":") for entry in spec.get(key, [])):
        yield ReplicaVolume(path, Path(directory), seed_marker(Path(directory)), of_image=key == "image_volume")


def _port(text: str) -> PortBinding:
    """Parses `number:protocol:name` into a binding whose host and container ports are the same."""
    number, protocol, name = text.split(":", 2)
    return PortBinding(name, int(number), int(number), Protocol(protocol))


def _checked(name: str) -> str:
    """Returns the name, or raises `InvalidArgument` if it is not a valid replica or container name."""
    if not _NAME.fullmatch(name):
        raise InvalidArgument(f"{name!r} is not a valid replica or container name", reason="BadName")
    return name


def delete(path: Path) -> None:
    """Deletes a tree, including directories that a program has made inaccessible to its own user."""
    with contextlib.suppress(FileNotFoundError):
        remove_tree(path)


def replicas(root: Path) -> Iterator[ReplicaDirectory]:
    for name in sorted(os.listdir(root)):
        if not name.startswith("."):
            folder = ReplicaDirectory(root, name)
            if folder.exists():
                yield folder


def trash_in(root: Path) -> Path:
    """Returns a new path under `root` that the next start of the runtime deletes."""
    return root / f".trash-{uuid.uuid4().hex}"


def empty_trash(root: Path) -> None:
    for name in os.listdir(root):
        if name.startswith(".trash-"):
            delete(root / name)
