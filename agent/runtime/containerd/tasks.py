"""Manages one container's lifecycle in containerd: creates, starts, stops and removes its record, snapshot and task.

The order matters. The record is created before the snapshot, because it protects the snapshot from garbage collection.
The task is deleted before the record, because deleting the record of a live task orphans its shim.
"""

import asyncio
import contextlib
import hashlib
import json
import re
import signal
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import structlog
from google.protobuf import any_pb2
from opentelemetry import trace

from cloudless.agent.rootless import host as host_network
from cloudless.agent.runtime.containerd import bundles, shim_pins, stdio
from cloudless.agent.runtime.containerd.api import (
    containers_pb2,
    process_pb2,
    runc_options_pb2,
    snapshots_pb2,
    tasks_pb2,
)
from cloudless.agent.runtime.containerd.client import TASK_TIMEOUT_S, Client
from cloudless.agent.runtime.containerd.image_store.images import own_folders
from cloudless.agent.runtime.containerd.oci.idmap import UserNamespace, release, shifted, with_overlay_options
from cloudless.agent.runtime.containerd.volumes.image_volumes import Seed, fill
from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.agent.runtime_api import COMMAND_NOT_EXECUTABLE, COMMAND_NOT_FOUND
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    DeadlineExceeded,
    FailedPrecondition,
    Internal,
    InvalidArgument,
    NotFound,
    Unavailable,
)
from cloudless.observe import tracing

if TYPE_CHECKING:
    from cloudless.agent.runtime.containerd.api import types_pb2

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.agent.runtime")

SPEC_TYPE = "types.containerd.io/opencontainers/runtime-spec/1/Spec"
PROCESS_TYPE = "types.containerd.io/opencontainers/runtime-spec/1/Process"
_OPTIONS_TYPE = "containerd.runc.v1.Options"
RUNTIME = "io.containerd.runc.v2"
_OVERLAY = "overlayfs"
_SHIM_SOCKETS = Path("/run/containerd/s")  # compiled into the shim
_KILL_WAIT_S = 30.0
_CLEANUP_ROUNDS, _CLEANUP_ROUND_S = 50, 0.1
# OCI runtime errors that the workload itself causes: a bad program, working directory or user.
_WORKLOAD_AT_FAULT = re.compile(
    r'exec: ".*|executable file not found|exec format error|chdir to cwd|mkdir .*: (not a dir|read-only)'
)
# The subset of these errors that concern the program itself.
_PROGRAM = re.compile(r'exec: "|executable file not found')
_NOT_FOUND = re.compile(r"executable file not found|no such file or directory|not a directory")
_NOT_EXECUTABLE = re.compile(r"permission denied|is a directory")
START_FAILED = "StartFailed"
_FAILURE_PREFIX = re.compile(r"^.*(OCI runtime \w+ failed: )(runc create failed: )?")


@dataclass(frozen=True, slots=True)
class KeptLayer:
    """Describes the snapshot with the files that a container wrote in earlier attempts."""

    snapshotter: str
    key: str
    image_digest: str


@dataclass(frozen=True, slots=True)
class Plan:
    container_id: str
    labels: Mapping[str, str]
    image: str
    chain_id: str
    spec: Mapping[str, Any]
    log: Path
    runtime: str  # the shim, as containerd names it
    binary: str  # the OCI runtime's executable; empty: the shim's default
    attempt: int
    upper: Path | None = None  # the size-limited directory of the writable layer; None: no limit
    seeds: tuple[Seed, ...] = ()  # volumes to fill from the image before the container starts
    users: UserNamespace | None = None  # None: the host's user namespace
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)  # secret variables, which no spec contains
    stdin: bool = False  # keep stdin open
    kept: KeptLayer | None = None  # None: it starts with the image's files alone
    image_digest: str = ""

    @property
    def snapshot_key(self) -> str:
        """Returns the key of its snapshot. If the tag has another image now, an overlay gets a new snapshot for the
        image's layers, below the kept files."""
        kept = self.kept
        if kept is not None and (kept.image_digest == self.image_digest or kept.snapshotter != _OVERLAY):
            return kept.key
        return f"{self.container_id}-{self.attempt}"


class Tasks:
    """Starts, stops and removes containers. Event loop only. The caller's lock must keep calls for one container from
    overlapping."""

    def __init__(self, client: Client, *, snapshotter: str) -> None:
        self._client = client
        self._snapshotter = snapshotter

    async def start(self, plan: Plan) -> int:
        """Starts a container that has no task; returns its pid. Leaves nothing behind when it fails. Raises
        InvalidArgument (CommandNotFound, CommandNotExecutable, StartFailed) if the workload is at fault, and
        FailedPrecondition if the node is."""
        await self._record(plan)
        try:
            mounts = await self._prepare(plan)
            terminal = bool(plan.spec.get("process", {}).get("terminal"))
            streams = await asyncio.to_thread(stdio.prepare, plan.log, stdin=plan.stdin, terminal=terminal)
            create = tasks_pb2.CreateTaskRequest(
                container_id=plan.container_id, rootfs=mounts, options=_options(plan), **streams
            )
            try:
                with tracing.span(tracer, "runtime.create"):
                    await self._create(create)
            finally:
                if plan.users is not None:
                    await asyncio.to_thread(release, plan.users.layers)
            await shim_pins.pin(self._client, plan.container_id, runtime=plan.runtime)
            start = tasks_pb2.StartRequest(container_id=plan.container_id)
            with tracing.span(tracer, "runtime.start"):
                return int((await self._client.call(self._client.tasks.Start, start, timeout=TASK_TIMEOUT_S)).pid)
        except BaseException as error:
            await self._give_up(plan)
            if isinstance(error, Internal):
                raise start_failure(error.message) from None
            if isinstance(error, NotFound):  # the parent snapshot is missing: the image was deleted meanwhile
                what = f"the image {plan.image} is not unpacked: {error.message}"
                raise FailedPrecondition(what, reason="ImageMissing") from None
            raise

    async def find(self, container_id: str) -> containers_pb2.Container | None:
        request = containers_pb2.GetContainerRequest(id=container_id)
        try:
            answer: Any = await self._client.call(self._client.containers.Get, request)
        except NotFound:
            return None
        record: containers_pb2.Container = answer.container
        return record

    async def process(self, container_id: str) -> process_pb2.Process | None:
        """Returns the container's task; None if it has none."""
        try:
            answer: Any = await self._client.call(
                self._client.tasks.Get, tasks_pb2.GetRequest(container_id=container_id)
            )
        except NotFound:
            return None
        found: process_pb2.Process = answer.process
        return found

    async def add_labels(self, container_id: str, labels: Mapping[str, str]) -> None:
        request = containers_pb2.UpdateContainerRequest(
            container=containers_pb2.Container(id=container_id, labels=dict(labels))
        )
        request.update_mask.paths.extend(f"labels.{name}" for name in labels)
        await self._client.call(self._client.containers.Update, request)

    async def stop(self, container_id: str, *, number: int, grace_ms: int) -> None:
        """Signals the task, kills it after the grace period, and returns once it has exited. A missing task counts as
        exited."""
        if grace_ms > 0:
            await self._signal(container_id, number, everyone=False)
            if await self._exited(container_id, timeout_s=grace_ms / 1000):
                return
        await self._signal(container_id, signal.SIGKILL, everyone=True)
        if not await self._exited(container_id, timeout_s=_KILL_WAIT_S):
            raise DeadlineExceeded(f"{container_id} did not exit after it was killed")

    async def delete_task(self, container_id: str) -> None:
        """Deletes a task that has exited, with its cgroup, once its output is written. Idempotent."""
        request = tasks_pb2.DeleteTaskRequest(container_id=container_id)
        with contextlib.suppress(NotFound):
            await self._client.call(self._client.tasks.Delete, request, timeout=TASK_TIMEOUT_S)

    async def remove(self, container_id: str, *, kept: KeptLayer | None = None) -> None:
        """Kills and deletes task, record and snapshot, unless that is `kept`. Idempotent."""
        task = await self.process(container_id)
        if task is not None:
            if task.status != process_pb2.STOPPED:
                await self.stop(container_id, number=signal.SIGKILL, grace_ms=0)
            await self.delete_task(container_id)
        record = await self.find(container_id)
        if record is None:
            return
        await shim_pins.unpin(self._client, container_id)
        with contextlib.suppress(NotFound):
            request = containers_pb2.DeleteContainerRequest(id=container_id)
            await self._client.call(self._client.containers.Delete, request)
        if record.snapshot_key not in ("", kept and kept.key):
            await self.remove_snapshot(record.snapshotter, record.snapshot_key)
        # A killed shim leaves its socket behind, and containerd does not remove it.
        await asyncio.to_thread(self._shim_socket(container_id).unlink, missing_ok=True)

    def _shim_socket(self, container_id: str) -> Path:
        """Returns the shim's socket, named by the digest of the daemon's address, the namespace and the container
        id."""
        name = "/".join((self._client.address, self._client.namespace, container_id))
        return _SHIM_SOCKETS / hashlib.sha256(name.encode()).hexdigest()

    async def layer(self, snapshotter: str, key: str) -> Path | None:
        """Returns the directory of a snapshot's own files; None if there is none, or it is a block device."""
        return next(map(Path, own_folders(await self._mounts(snapshotter, key))), None) if key else None

    async def _mounts(self, snapshotter: str, key: str) -> Sequence[types_pb2.Mount]:
        """Returns the mounts of a snapshot; none if it does not exist."""
        request = snapshots_pb2.MountsRequest(snapshotter=snapshotter, key=key)
        try:
            answer: Any = await self._client.call(self._client.snapshots.Mounts, request)
        except NotFound:
            return ()
        return list(answer.mounts)

    async def remove_snapshot(self, snapshotter: str, key: str) -> None:
        request = snapshots_pb2.RemoveSnapshotRequest(snapshotter=snapshotter, key=key)
        with contextlib.suppress(NotFound):
            await self._client.call(self._client.snapshots.Remove, request)

    async def _record(self, plan: Plan) -> None:
        """Writes the container's record, replacing an earlier attempt's record."""
        container = containers_pb2.Container(
            id=plan.container_id,
            labels=dict(plan.labels),
            image=plan.image,
            runtime=containers_pb2.Container.Runtime(name=plan.runtime, options=_options(plan)),
            spec=any_pb2.Any(type_url=SPEC_TYPE, value=json.dumps(plan.spec, separators=(",", ":")).encode()),
            snapshotter=self._snapshotter,
            snapshot_key=plan.snapshot_key,
        )
        create = containers_pb2.CreateContainerRequest(container=container)
        try:
            await self._client.call(self._client.containers.Create, create)
        except AlreadyExists:
            earlier = await self.find(plan.container_id)
            update = containers_pb2.UpdateContainerRequest(container=container)
            update.update_mask.paths.extend(("labels", "image", "spec", "snapshotkey"))
            await self._client.call(self._client.containers.Update, update)
            if earlier is not None and earlier.snapshot_key not in ("", plan.snapshot_key, plan.kept and plan.kept.key):
                await self.remove_snapshot(earlier.snapshotter, earlier.snapshot_key)

    async def _snapshot(self, plan: Plan) -> Sequence[types_pb2.Mount]:
        """Returns the mounts of the container's snapshot, which is created unless it is the kept one."""
        kept = await self._mounts(plan.kept.snapshotter, plan.kept.key) if plan.kept else ()
        if kept and plan.kept and plan.kept.key == plan.snapshot_key:
            return kept
        request = snapshots_pb2.PrepareSnapshotRequest(
            snapshotter=self._snapshotter, key=plan.snapshot_key, parent=plan.chain_id
        )
        try:
            answer: Any = await self._client.call(self._client.snapshots.Prepare, request)
        except AlreadyExists:  # left by an interrupted start, so nothing ran on it
            await self.remove_snapshot(self._snapshotter, plan.snapshot_key)
            answer = await self._client.call(self._client.snapshots.Prepare, request)
        if not kept:
            return list(answer.mounts)
        options = dict(option.partition("=")[::2] for option in kept[0].options)
        return with_overlay_options(answer.mounts[0], upperdir=options["upperdir"], workdir=options["workdir"])

    async def _prepare(self, plan: Plan) -> Sequence[types_pb2.Mount]:
        """Seeds the container's volumes from its snapshot, and returns the mounts of its root file system."""
        mounts = await self._snapshot(plan)
        for seed in plan.seeds:
            await asyncio.to_thread(
                fill, seed, RootFilesystem(mounts), first_id=plan.users.first_id if plan.users else 0
            )
        if plan.upper is not None:
            mounts = await asyncio.to_thread(_limited, mounts, plan.upper)
        if plan.users is not None:
            mounts = await asyncio.to_thread(shifted, mounts, plan.users)
        return _labelled(mounts, plan.spec["linux"].get("mountLabel", ""))

    async def _create(self, request: tasks_pb2.CreateTaskRequest) -> None:
        """Creates the task, retrying while containerd cleans up an earlier one. Removes a stale bundle as a last
        resort."""
        for rounds_left in reversed(range(_CLEANUP_ROUNDS + 1)):
            try:
                await self._client.call(self._client.tasks.Create, request, timeout=TASK_TIMEOUT_S)
            except AlreadyExists:  # containerd is still cleaning up after a killed shim
                with contextlib.suppress(CloudlessError):
                    await self.delete_task(request.container_id)
                await asyncio.sleep(_CLEANUP_ROUND_S)
            except Internal as error:
                namespace, container_id = self._client.namespace, request.container_id
                if (bundle := bundles.stale(error.message, namespace=namespace, container_id=container_id)) is None:
                    raise
                if rounds_left == 1:
                    await asyncio.to_thread(bundles.remove, bundle, address=self._client.address)
                    log.warning("container.stale_bundle_removed", container=container_id)
                else:  # containerd may still be undoing a start that a killed agent had asked for
                    await asyncio.sleep(_CLEANUP_ROUND_S)
            else:
                return
        raise Unavailable(f"containerd is still cleaning up {request.container_id}", reason="TaskEnding")

    async def _give_up(self, plan: Plan) -> None:
        """Removes a container whose start failed, ignoring errors."""
        # containerd may be unreachable; the replica's next start or removal cleans up.
        with contextlib.suppress(CloudlessError):
            await self.remove(plan.container_id, kept=plan.kept)

    async def _signal(self, container_id: str, number: int, *, everyone: bool) -> None:
        """Signals the container's first process or all of them, and ignores a container that has ended."""
        request = tasks_pb2.KillRequest(container_id=container_id, signal=number, all=everyone)
        try:
            await self._client.call(self._client.tasks.Kill, request)
        except NotFound:  # already ended
            return
        except CloudlessError:
            if everyone and host_network.is_rootless():
                # runc finds all processes through the cgroup, which may be missing. The end of the first process
                # ends its PID namespace.
                await self._signal(container_id, number, everyone=False)
            elif not await self._ended(container_id):
                raise

    async def _exited(self, container_id: str, *, timeout_s: float) -> bool:
        """Waits for the task to exit, and returns False if it is still running after the timeout."""
        try:
            request = tasks_pb2.WaitRequest(container_id=container_id)
            await self._client.call(self._client.tasks.Wait, request, timeout=timeout_s)
        except NotFound:
            return True
        except DeadlineExceeded:
            return False
        except CloudlessError:
            # The task may have been deleted meanwhile, and its shim closed the connection.
            if not await self._ended(container_id):
                raise
        return True

    async def _ended(self, container_id: str) -> bool:
        """Returns whether the task has exited. Checked after a failed call, as an exiting shim causes many different
        errors."""
        task = await self.process(container_id)
        return task is None or task.status == process_pb2.STOPPED


def _limited(mounts: Sequence[types_pb2.Mount], directory: Path) -> Sequence[types_pb2.Mount]:
    """Returns the mounts with their upper directory in `directory`. Raises FailedPrecondition if they are not an
    overlay."""
    if len(mounts) != 1 or mounts[0].type != "overlay":
        raise FailedPrecondition("limits.storage requires the overlayfs snapshotter", reason="FeatureMissing")
    try:
        for name in ("upper", "work"):
            (directory / name).mkdir(mode=0o755, exist_ok=True)
    except OSError as error:  # the image's volumes count against the same limit
        raise FailedPrecondition(
            f"cannot create the writable layer: {error.strerror}",
            reason="StorageUnavailable",
            remedy="raise limits.storage",
        ) from None
    return with_overlay_options(mounts[0], upperdir=str(directory / "upper"), workdir=str(directory / "work"))


def _labelled(mounts: Sequence[types_pb2.Mount], label: str) -> Sequence[types_pb2.Mount]:
    """Returns the mounts with this SELinux label on all files (mount(8), `context`). It is quoted, because a label
    contains commas. A bind mount keeps the labels of its source."""
    if not label or len(mounts) != 1 or mounts[0].type != "overlay":
        return mounts
    return with_overlay_options(mounts[0], context=f'"{label}"')


def start_failure(message: str) -> CloudlessError:
    """Returns the error for a failed process start. Its class says whether the workload or the node is at fault."""
    text = _FAILURE_PREFIX.sub("", message).removesuffix(": unknown")
    if _WORKLOAD_AT_FAULT.search(text):
        return InvalidArgument(f"cannot start: {text}", reason=_start_failure_reason(text))
    if "rlimit" in text:
        what = f"cannot start: this node does not allow its ulimits: {text}"
        return FailedPrecondition(what, reason=START_FAILED, remedy="lower them, or raise the limits of containerd")
    return FailedPrecondition(f"cannot start: {text}", reason=START_FAILED)


def _start_failure_reason(text: str) -> str:
    if "exec format error" in text:
        return COMMAND_NOT_EXECUTABLE
    if not _PROGRAM.search(text):
        return START_FAILED
    if _NOT_EXECUTABLE.search(text):
        return COMMAND_NOT_EXECUTABLE
    return COMMAND_NOT_FOUND if _NOT_FOUND.search(text) else START_FAILED


def _options(plan: Plan) -> any_pb2.Any | None:
    """Returns the runc shim's options for the plan's binary and user namespace; None if the defaults apply."""
    if plan.runtime != RUNTIME or not (plan.binary or plan.users):
        return None
    # The shim gives the stdio pipes to this user. Pipes owned by the host's root cannot be opened as /dev/stdout from
    # inside a user namespace.
    root = plan.users.first_id if plan.users else 0
    options = runc_options_pb2.Options(binary_name=plan.binary, io_uid=root, io_gid=root)
    # Any.Pack() would add a type URL prefix that containerd does not recognize.
    return any_pb2.Any(type_url=_OPTIONS_TYPE, value=options.SerializeToString())
