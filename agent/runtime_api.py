"""The Runtime protocol: the interface through which an agent runs replicas on any runtime.

A *sandbox* holds one replica's resources on the node: its network, containers and logs. Its id is the replica id. Every
implementation (containerd, process, fake) passes `test/conformance/test_runtime.py`.

All calls are idempotent: `ensure_*` changes nothing if the object exists, and removing an absent object succeeds. State
that must survive the agent (what runs, with which spec) is stored in the runtime itself, so a restarted agent calls
`list` and adopts the running replicas. Events may be missed and are not replayed: after `events` (re)connects, list and
compare.

Errors: `FailedPrecondition(reason="ImageMissing" | "RuntimeUnavailable" | "FeatureMissing")` when waiting or another
node would help; `InvalidArgument` when the spec can never start here; `NotFound` for an unknown replica or container;
`Unavailable` when the runtime does not respond and the call should be retried.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Final, Protocol

from cloudless.core.model import ConfigMapData, Feature, PortBinding, RuntimeInfo, SignatureDemand, VolumeAttachment
from cloudless.core.spec import Container, HealthCheck, WorkloadSpec
from cloudless.core.translated.image_volumes import REQUESTED
from cloudless.errors import FailedPrecondition, Unavailable


class ContainerState(StrEnum):
    CREATED = "created"
    RUNNING = "running"
    EXITED = "exited"


@dataclass(frozen=True, slots=True)
class Sandbox:
    """What one replica is to run. `spec` has its defaults filled in."""

    replica_id: str
    namespace: str
    workload: str
    generation: int
    spec: WorkloadSpec
    signatures: tuple[SignatureDemand, ...] = ()  # of its images and modules
    name: str = ""  # these are as in Assignment
    labels: Mapping[str, str] = field(default_factory=dict)
    volumes: tuple[VolumeAttachment, ...] = ()
    config_maps: tuple[ConfigMapData, ...] = ()


@dataclass(frozen=True, slots=True)
class ReplicaVolume:
    """A mounted directory that is deleted with its replica. `marker` exists once the image's files are copied to it."""

    path: str  # in the container
    directory: Path
    marker: Path
    of_image: bool  # else it is an ephemeral volume


@dataclass(frozen=True, slots=True)
class ContainerView:
    """One container as the runtime sees it now. Times are wall clock ms, 0: not (yet)."""

    replica_id: str
    name: str
    state: ContainerState
    attempt: int  # 0 for the first start; grows with each restart; survives the agent
    pid: int = 0
    exit_code: int = 0  # 128 + n for signal n
    oom_killed: bool = False
    started_at_ms: int = 0
    finished_at_ms: int = 0
    image_digest: str = ""
    image_health_check: HealthCheck | None = None  # of a running container that has a `health_check`
    volumes: tuple[ReplicaVolume, ...] = field(default=(), compare=False)  # from `list` only


@dataclass(frozen=True, slots=True)
class SandboxView:
    """A replica's sandbox found on the node."""

    replica_id: str
    namespace: str
    workload: str
    generation: int
    address: str  # its own IPv4 address, or 127.0.0.1 where it has no network of its own
    ports: tuple[PortBinding, ...] = ()
    containers: tuple[ContainerView, ...] = ()


@dataclass(frozen=True, slots=True)
class RuntimeEvent:
    """Something changed in this replica: look again. Level-triggered; carries no state."""

    replica_id: str
    container: str = ""
    kind: str = ""  # start, exit, oom; for logs only


@dataclass(frozen=True, slots=True)
class ContainerStats:
    cpu_usage_us: int  # cumulative CPU time
    memory_bytes: int
    pids: int


@dataclass(frozen=True, slots=True)
class Image:
    reference: str
    digest: str
    size_bytes: int
    used_at_ms: int = field(default=0, compare=False)  # wall clock, within a few minutes; 0: unknown
    pinned: bool = False  # never removed to make room
    from_nodes: tuple[str, ...] = field(default=(), compare=False)  # of one pulled now: that layers came from


@dataclass(frozen=True, slots=True)
class ImageBlob:
    """A manifest, config or layer that is here. `read(offset)` gives its bytes from there on, 1 MiB at most each; they
    are not checked against the digest."""

    size_bytes: int
    read: Callable[[int], AsyncGenerator[bytes, None]]


@dataclass(frozen=True, slots=True)
class ExecRequest:
    replica_id: str
    container: str
    command: Sequence[str]
    tty: bool = False
    stdin: bool = False
    columns: int = 80
    rows: int = 24
    env: Mapping[str, str] = field(default_factory=dict)
    kill_descendants: bool = False  # closing the session before its exit also kills the processes that it started


@dataclass(frozen=True, slots=True)
class FileAccess:
    """How the files of a running container are reached from outside it, with its rights and no more.

    `root` is a folder that stands for `mounted_at` of what the program sees; `working_dir` is where its relative paths
    begin. `pid`: a process whose cgroups and user namespace are the container's, and which lives as long as it does.
    `uid`, `gid`, `groups` and `capabilities` (numbers, of those that concern files) are in that user namespace; `uid`
    None: the agent's own user, which is all it has.
    """

    root: str
    mounted_at: str = "/"
    working_dir: str = "/"
    pid: int = 0
    uid: int | None = None
    gid: int = 0
    groups: tuple[int, ...] = ()
    capabilities: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class StepDirectory:
    """Where a replica that runs a workflow's step finds its input and leaves its output. Its programs can change
    everything in `path`, but not `path` itself, which they see at `seen_at`."""

    path: Path
    seen_at: str


class ExecSession(Protocol):
    """A process inside a container. Runs under the same limits and restrictions as the container.

    `output` yields (is_stderr, bytes) until both ends closed; with a TTY all is stdout. `close` kills the
    process if it still runs and frees everything; safe to call twice. It raises Unavailable for one that still ran and
    that the runtime lost sight of meanwhile: how long it took tells nothing; it is killed as soon as it can be.
    """

    def output(self) -> AsyncIterator[tuple[bool, bytes]]: ...
    async def write_stdin(self, data: bytes) -> None: ...
    async def close_stdin(self) -> None: ...
    async def resize(self, *, columns: int, rows: int) -> None: ...
    async def signal(self, number: int) -> None: ...
    async def wait(self) -> int:
        """The exit code, 128 + n for signal n."""
        ...

    async def close(self) -> None: ...


# Reasons of the InvalidArgument for a program that cannot be executed: as shells tell 127 from 126.
COMMAND_NOT_FOUND: Final = "CommandNotFound"
COMMAND_NOT_EXECUTABLE: Final = "CommandNotExecutable"


# Reason of the NotFound for a blob of an image that is not here.
BLOB_NOT_FOUND: Final = "BlobNotFound"


class VolumesRequested(FailedPrecondition):
    """The container starts once the coordinator has added volumes at these `VOLUME`s of its image."""

    def __init__(self, paths: tuple[str, ...]) -> None:
        super().__init__(f"waits for a volume at {', '.join(paths)[:200]}", reason=REQUESTED)
        self.paths = paths


class ListedInPart(Unavailable):
    """Of several runtimes, some did not tell what they have. `views`: what the others have; `answered`: the replicas
    whose runtime did, those that it does not have any more included; `hidden`: those that the silent ones may have,
    None where nobody knows."""

    views: Sequence[SandboxView] = ()
    answered: frozenset[str] = frozenset()
    hidden: frozenset[str] | None = None

    def tells_of(self, replica_id: str) -> bool:
        """Whether a replica that is not among the views has no sandbox."""
        return replica_id in self.answered or (self.hidden is not None and replica_id not in self.hidden)


class Runtime(Protocol):
    name: str  # containerd, process, fake

    async def start(self) -> None:
        """Connects and prepares (namespaces, bridge, folders). Repeatable."""
        ...

    async def close(self) -> None:
        """Disconnects; leaves what runs running."""
        ...

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        """What this runtime is and can enforce on this device, and why not more. Never raises."""
        ...

    async def list(self) -> Sequence[SandboxView]:
        """Every sandbox of this agent, with the present state of its containers. Where it stands for several runtimes,
        it may raise ListedInPart."""
        ...

    async def ensure_sandbox(self, sandbox: Sandbox) -> SandboxView:
        """Makes the replica's network and folders; no container is started. An existing one is returned."""
        ...

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Callable[[str, str], None]) -> str:
        """Before a start: brings the container's image onto the node, as its pull policy says; however long that
        takes. `tell` hears a reason (CamelCase: Pulling, ImagePullBackOff) and a message for people from time to time.
        Returns a note for people on what will be started; empty: nothing to say. May be cancelled. Raises
        CloudlessError; whatever it is, another attempt may succeed."""
        ...

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        """Starts one container of the sandbox, replacing an exited earlier attempt. A running container is
        left alone and returned. Output is appended to `log_path`."""
        ...

    async def stop_container(self, replica_id: str, container: str, *, grace_ms: int) -> None:
        """SIGTERM, then SIGKILL after `grace_ms`; returns once it has exited. The exited container and its
        exit code stay visible until the sandbox is removed or it is started again."""
        ...

    async def remove_sandbox(self, replica_id: str) -> None:
        """Kills what still runs and deletes everything: containers, snapshots, cgroups, network, logs."""
        ...

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        """From now on only these replicas get new connections through their host ports; the others keep those that
        they have. Until it was called, all do. Where a runtime forwards nothing (a process listens on the port by
        itself) this does nothing. Repeatable; ids that are not here do not matter."""
        ...

    def log_path(self, replica_id: str, container: str) -> Path:
        """The file that holds stdout and stderr of all attempts, appended as they come."""
        ...

    async def exec(self, request: ExecRequest) -> ExecSession: ...

    async def stats(self, replica_id: str, container: str) -> ContainerStats: ...

    async def update_files(self, sandbox: Sandbox) -> None:
        """Brings the mounted files of running containers up to date with the sandbox's config maps and labels. Cheap
        where they are, and may leave a busy replica to the next call; a replica that is not here does not matter."""
        ...

    async def over_limit(self, sandbox: Sandbox) -> str:
        """What a replica has stored beyond its limits, in words, where the kernel does not keep it from that; empty:
        nothing. For whoever looks now and then, and ends it."""
        ...

    async def files(self, replica_id: str, container: str) -> FileAccess:
        """Of a running container. Raises FailedPrecondition (`ContainerNotRunning`; `FeatureMissing` where its files
        are not within this system's reach, in a virtual machine for one)."""
        ...

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        """Of a replica with `spec.step`; it lasts as long as the sandbox. Raises NotFound without one."""
        ...

    def events(self) -> AsyncIterator[RuntimeEvent]:
        """Ends or raises Unavailable when the connection is lost; call again."""
        ...

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        """Imports an OCI archive (tar of an OCI layout, or `docker save`). `reference` names an image whose
        archive does not. Raises FailedPrecondition where the runtime has no images, InvalidArgument for a
        broken archive (nothing is left of it)."""
        ...

    async def pull_image(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        """Pulls what the name means now, whatever is there. `tell` as of `prepare_image`. Raises FailedPrecondition
        where the runtime has no images, and as `prepare_image`."""
        ...

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        """Removes images, the least recently used first, and returns them: none that a container here is made of, none
        in `keep` (names as specs have them), none that is pinned or being pulled, none used within `unused_for_ms`.
        `enough`, asked after each, ends it."""
        ...

    async def images(self) -> Sequence[Image]: ...

    async def image_blob(self, repository: str, digest: str) -> ImageBlob:
        """For another node. Raises NotFound (`BlobNotFound`) unless the blob is here and part of an image of that
        repository, which is named with its registry: docker.io/library/nginx."""
        ...
