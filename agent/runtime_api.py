"""Defines the Runtime protocol: the interface through which an agent runs replicas on any runtime.

A *sandbox* holds one replica's resources on the node: its network, containers and logs. Its id is the replica id. Every
implementation (containerd, process, fake) passes `test/conformance/test_runtime.py`.

All calls are idempotent: `ensure_*` changes nothing if the object exists, and removing an absent object succeeds. State
that must survive the agent (the running replicas and their specs) is stored in the runtime itself, so a restarted agent
calls `list` and adopts the running replicas. Events may be missed and are not replayed: after `events` (re)connects,
list and compare.

Errors: `FailedPrecondition(reason="ImageMissing" | "RuntimeUnavailable" | "FeatureMissing")` when waiting or another
node would help; `InvalidArgument` when the spec can never start here; `NotFound` for an unknown replica or container;
`Unavailable` when the runtime does not respond and the call should be retried.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Final, Protocol, runtime_checkable

from cloudless.core.model import (
    ConfigMapData,
    Feature,
    GpuAllocation,
    NodeGrant,
    PortBinding,
    RuntimeInfo,
    SignatureDemand,
    VolumeAttachment,
)
from cloudless.core.spec import Container, HealthCheck, SecurityContext, WorkloadSpec
from cloudless.core.translated.image_volumes import REQUESTED
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.host.traffic import Traffic


class ContainerState(StrEnum):
    CREATED = "created"
    RUNNING = "running"
    EXITED = "exited"


@dataclass(frozen=True, slots=True)
class Sandbox:
    """Holds the desired state of one replica. `spec` has its defaults filled in."""

    replica_id: str
    namespace: str
    workload: str
    generation: int
    spec: WorkloadSpec
    signatures: tuple[SignatureDemand, ...] = ()  # the signatures required of its images and modules
    name: str = ""  # this field and the following fields are as in Assignment
    labels: Mapping[str, str] = field(default_factory=dict)
    volumes: tuple[VolumeAttachment, ...] = ()
    config_maps: tuple[ConfigMapData, ...] = ()
    image_digests: Mapping[str, str] = field(default_factory=dict)
    host_grant: NodeGrant | None = field(default=None, kw_only=True)
    gpus: tuple[GpuAllocation, ...] = field(default=(), kw_only=True)
    granted_paths: tuple[str, ...] = field(default=(), kw_only=True)
    more_capabilities: tuple[str, ...] = field(default=(), kw_only=True)
    unsandboxed: bool = field(default=False, kw_only=True)
    keeps_layers: bool = field(default=False, kw_only=True)
    files_id: str = field(default="", kw_only=True)
    requests_volumes: bool = field(default=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class ReplicaVolume:
    """A mounted directory that is deleted with its replica. `marker` exists once the image's files are copied to it."""

    path: str  # the path in the container
    directory: Path
    marker: Path
    of_image: bool  # True: a VOLUME of the image; False: an ephemeral volume


@dataclass(frozen=True, slots=True)
class ContainerView:
    """Describes one container as the runtime sees it now. Times are wall clock ms, 0: not (yet)."""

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
    tag_digest: str = field(default="", kw_only=True)  # as in ContainerStatus
    image_port: int = field(default=0, kw_only=True)  # likewise
    image_health_check: HealthCheck | None = None  # set for a running container that has a `health_check`
    volumes: tuple[ReplicaVolume, ...] = field(default=(), compare=False)  # from `list` only
    missing_capability: str = ""  # one that its last output suggests it failed for, such as NET_ADMIN
    wrote_files: bool = field(default=False, kw_only=True)  # this field and the next are as in ContainerStatus
    has_image_volumes: bool = field(default=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class SandboxView:
    """Describes a replica's sandbox found on the node."""

    replica_id: str
    namespace: str
    workload: str
    generation: int
    address: str  # the replica's IPv4 address, or 127.0.0.1 if it has no network of its own
    ports: tuple[PortBinding, ...] = ()
    containers: tuple[ContainerView, ...] = ()


@dataclass(frozen=True, slots=True)
class RuntimeEvent:
    """A hint that this replica changed and must be listed again. Level-triggered; carries no state."""

    replica_id: str
    container: str = ""
    kind: str = ""  # start, exit, oom; for logs only


@dataclass(frozen=True, slots=True)
class ContainerStats:
    cpu_usage_us: int  # cumulative CPU time
    memory_bytes: int
    pids: int
    traffic: Traffic | None = None  # of the replica; None: it has no network of its own


@dataclass(frozen=True, slots=True)
class DiskUse:
    device: int  # `st_dev` of the file system
    size_bytes: int
    inodes: int  # 0: not known


@dataclass(frozen=True, slots=True)
class Image:
    reference: str
    digest: str
    size_bytes: int
    used_at_ms: int = field(default=0, compare=False)  # wall clock, within a few minutes; 0: unknown
    pinned: bool = False  # never pruned
    from_nodes: tuple[str, ...] = field(default=(), compare=False)  # after a pull: the nodes that supplied layers


@dataclass(frozen=True, slots=True)
class ImageBlob:
    """Describes a locally stored manifest, config or layer. `read(offset)` yields its bytes from that offset, in chunks
    of at most 1 MiB. They are not verified against the digest."""

    size_bytes: int
    read: Callable[[int], AsyncGenerator[bytes]]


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
    # Only containerd supports these.
    security: SecurityContext | None = None  # the container's whole context, with another user; None: its own user
    working_dir: str = ""
    entrypoint: bool = False  # `command` takes the place of the image's CMD, as a container's `args` do


@dataclass(frozen=True, slots=True)
class FileAccess:
    """Describes how to access a running container's files from outside, with only the container's privileges.

    `root` is the directory that the container sees at `mounted_at`; relative paths start at `working_dir`. `pid` is a
    process in the container's cgroups and user namespace that lives as long as the container. `uid`, `gid`, `groups`
    and `capabilities` (file-related capabilities, by number) apply in that user namespace. `uid` None: the agent's own
    user, the only one available.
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
    """Describes the directory for the input and output of a workflow step's replica. Its programs see `path` at
    `seen_at`. They can change its contents, but not `path` itself."""

    path: Path
    seen_at: str


class ExecSession(Protocol):
    """Implements a process inside a container. Runs under the same limits and restrictions as the container.

    `output` yields (is_stderr, bytes) until both ends closed; with a TTY all is stdout. `close` is idempotent, kills a
    running process and frees everything. It raises Unavailable if the runtime lost track of the running process. The
    elapsed time is then meaningless, and the process is killed as soon as possible.
    """

    def output(self) -> AsyncIterator[tuple[bool, bytes]]: ...
    async def write_stdin(self, data: bytes) -> None: ...
    async def close_stdin(self) -> None: ...
    async def resize(self, *, columns: int, rows: int) -> None: ...
    async def signal(self, number: int) -> None: ...
    async def wait(self) -> int:
        """Waits for the process to exit and returns its exit code, which is 128 + n for signal n."""
        ...

    async def close(self) -> None: ...


# InvalidArgument reasons for a program that cannot be executed, like a shell's exit codes 127 and 126.
COMMAND_NOT_FOUND: Final = "CommandNotFound"
COMMAND_NOT_EXECUTABLE: Final = "CommandNotExecutable"


# The NotFound reason for an image blob that this node does not have.
BLOB_NOT_FOUND: Final = "BlobNotFound"


class VolumesRequested(FailedPrecondition):
    """Signals that the container starts only once the coordinator has added volumes at these `VOLUME`s of its image."""

    def __init__(self, paths: tuple[str, ...]) -> None:
        super().__init__(f"waiting for a volume at {', '.join(paths)[:200]}", reason=REQUESTED)
        self.paths = paths


class PartialListing(Unavailable):
    """Some of several runtimes did not answer `list`. `views`: the sandboxes of the others. `answered`: the replicas
    whose runtime answered, including replicas that are gone. `hidden`: the replicas that the unresponsive runtimes may
    have; None if unknown."""

    views: Sequence[SandboxView] = ()
    answered: frozenset[str] = frozenset()
    hidden: frozenset[str] | None = None

    def covers(self, replica_id: str) -> bool:
        """Returns whether the listing covers this replica, so that its absence from `views` means that it has no
        sandbox."""
        return replica_id in self.answered or (self.hidden is not None and replica_id not in self.hidden)


@runtime_checkable
class KeepsFiles(Protocol):
    """Describes a runtime in which a container's files can outlast its replica. A sandbox with the same `files_id`
    continues with them. Two such sandboxes never exist at once."""

    async def set_files_aside(self, replica_id: str, files_id: str) -> None:
        """Takes the files out of a sandbox that is about to be removed, and kills its containers."""
        ...

    def kept_files(self) -> frozenset[str]:
        """Returns the ids under which files are kept. That of a sandbox without `files_id` is its replica's."""
        ...

    async def discard_files(self, files_id: str) -> None:
        """Deletes files that no sandbox has."""
        ...


class Runtime(Protocol):
    name: str  # containerd, process, fake

    async def start(self) -> None:
        """Connects and prepares namespaces, the bridge and directories. Idempotent."""
        ...

    async def close(self) -> None:
        """Disconnects and leaves the containers running."""
        ...

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        """Returns the runtime's identity and its features here, with a reason for each missing one. Never raises."""
        ...

    async def list(self) -> Sequence[SandboxView]:
        """Returns every sandbox of this agent, with its containers' state. A router of runtimes may raise
        PartialListing."""
        ...

    async def ensure_sandbox(self, sandbox: Sandbox) -> SandboxView:
        """Creates the replica's network and directories, or returns the existing sandbox. Starts no container."""
        ...

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Callable[[str, str], None]) -> str:
        """Fetches the container's image according to its pull policy, before a start and without a time limit.

        `tell` periodically receives a reason (CamelCase: Pulling, ImagePullBackOff) and a progress message. Returns a
        note for users on the image that will be started, or an empty string. May be cancelled. Raises CloudlessError;
        every such error may be retried.
        """
        ...

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        """Starts one container of the sandbox, replacing an exited earlier attempt. A running container is
        left alone and returned. Output is appended to `log_path`."""
        ...

    async def stop_container(self, replica_id: str, container: str, *, grace_ms: int) -> None:
        """Stops a container with SIGTERM, then SIGKILL after `grace_ms`, and returns once it has exited.

        The exited container and its exit code stay visible until the sandbox is removed or it is started again.
        """
        ...

    async def remove_sandbox(self, replica_id: str) -> None:
        """Kills the remaining processes and deletes everything: containers, snapshots, cgroups, network, logs."""
        ...

    async def processes(self, replica_id: str) -> Sequence[int]:
        """Returns the host's ids of the processes from which all others of the replica descend, execs included."""
        ...

    async def set_frozen(self, replica_id: str, frozen: bool) -> None:
        """Freezes or thaws the running containers, which stay RUNNING. That outlasts the agent. Thaw a replica before
        stopping it."""
        ...

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        """Forwards new connections on host ports only to these replicas; other replicas keep their existing
        connections. Before the first call, all replicas get connections. No effect in a runtime whose processes bind
        the port themselves. Idempotent; unknown ids are ignored."""
        ...

    def log_path(self, replica_id: str, container: str) -> Path:
        """Returns the path of the file that holds stdout and stderr of all attempts, appended as they come."""
        ...

    async def exec(self, request: ExecRequest) -> ExecSession: ...

    async def stats(self, replica_id: str, container: str) -> ContainerStats: ...

    async def disk_use(self, replica_id: str) -> Sequence[DiskUse]:
        """Returns the disk space that removing the replica's sandbox would free at once. Raises NotFound.

        That excludes its logs and persistent volumes. It may take long.
        """
        ...

    async def update_files(self, sandbox: Sandbox) -> None:
        """Brings the mounted files of running containers up to date with the sandbox's config maps and labels. Cheap if
        nothing changed. A busy replica may be left for the next call; an unknown replica is ignored."""
        ...

    async def over_limit(self, sandbox: Sandbox) -> str:
        """Describes how a replica exceeds a storage limit that the kernel does not enforce; empty if it does not. The
        supervisor polls this and evicts the replica."""
        ...

    async def files(self, replica_id: str, container: str) -> FileAccess:
        """Returns how to access a running container's files.

        Raises FailedPrecondition (`ContainerNotRunning`; `FeatureMissing` if the host cannot reach them, as in a
        virtual machine).
        """
        ...

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        """Returns the step directory of a replica with `spec.step`, which lasts as long as the sandbox. Raises NotFound
        if there is no sandbox."""
        ...

    def events(self) -> AsyncIterator[RuntimeEvent]:
        """Yields events. Ends or raises Unavailable when the connection is lost; the caller then calls again."""
        ...

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        """Imports an OCI archive (tar of an OCI layout, or `docker save`). `reference` names an image that its archive
        leaves unnamed. Raises FailedPrecondition if the runtime has no images, InvalidArgument for a corrupt archive
        (nothing of it is kept)."""
        ...

    async def pull_image(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        """Resolves the reference and pulls it, even if the image is present. `tell` and errors are as in
        `prepare_image`; also raises FailedPrecondition if the runtime has no images."""
        ...

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        """Removes images, least recently used first, and returns them. Keeps an image that is in use, in `keep` (named
        as in specs), pinned, being pulled, or was used within `unused_for_ms`. Stops when `enough`, called after each
        removal, returns True."""
        ...

    async def images(self) -> Sequence[Image]: ...

    async def image_blob(self, repository: str, digest: str) -> ImageBlob:
        """Returns a blob to serve to another node.

        Raises NotFound (`BlobNotFound`) unless the blob is here and part of an image of that repository, which is named
        with its registry: docker.io/library/nginx.
        """
        ...
