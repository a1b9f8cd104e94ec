"""Does the work of the channels that a coordinator requests: logs, exec, ports, files, usage and images.

However a channel ends, the process of an exec that is not detached is terminated, and the file of an import is deleted.

Sending waits for the transport, which provides back-pressure: a slow reader slows the log read or the program's
output, and nothing is buffered here.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final, Protocol

import structlog

from cloudless.agent.channels import chunk_calls, cp, diagnostics, port_forward, processes, stats, volume_rounds
from cloudless.agent.channels.exec_relay import ExecRelay, discard_output
from cloudless.agent.channels.frames import Stream, receive, send, until_disconnected
from cloudless.agent.channels.image_blobs import NOT_SERVING, BlobServer
from cloudless.agent.channels.requests_in_flight import InFlight, averaged
from cloudless.agent.channels.snapshot_files import SnapshotFiles
from cloudless.agent.channels.volume_copies import VolumeCopies
from cloudless.agent.images import ahead, holds
from cloudless.agent.images.archive_import import receive_archive
from cloudless.agent.images.pins import pinning
from cloudless.agent.images.platform_check import checking
from cloudless.agent.images.reference import PullSecrets, reference_candidates
from cloudless.agent.logs import masking
from cloudless.agent.logs.reader import LogReader
from cloudless.agent.logs.recorder import LogRecorder
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.network.sleep.node import NodeSleep
from cloudless.agent.overlay.service import Overlay
from cloudless.agent.runtime_api import ExecRequest, Image, Runtime
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.api.v1.ingress_backends_pb2 import ReplicaListeners
from cloudless.api.v1.sleep_pb2 import RecentClient, TrafficOpen
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.rules.exec_user import context_as
from cloudless.core.spec import running_containers
from cloudless.errors import (
    CloudlessError,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    ResourceExhausted,
    Unavailable,
)
from cloudless.findings import Diagnosis
from cloudless.observe.replica_text import ReplicaMask

log = structlog.get_logger(__name__)

DETACHED_MAX: Final = 64
_ADOPTION_S: Final = 20.0  # how long a channel to a replica waits for adoption after an agent start
_TO_A_REPLICA: Final = frozenset({"logs", "exec", "port", "copy", "item_output"})
_OVER: Final = frozenset({None, ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED})


class Replicas(Protocol):
    """Describes the part of the supervisor that channels use."""

    ready: asyncio.Event  # set once the replicas that were found at the agent's start are known

    def assignment(self, replica_id: str) -> Assignment | None: ...
    def mounting(self, volume_uid: str) -> list[str]: ...
    def phase(self, replica_id: str) -> ReplicaPhase | None: ...
    def images(self) -> frozenset[str]: ...
    def address(self, replica_id: str) -> str: ...


@dataclass(eq=False)
class ChannelServer:
    """Runs the operation that each channel asks for. `spool` is a directory for archives. Without an `overlay` this
    node has no path to other nodes."""

    runtime: Runtime
    replicas: Replicas
    watcher: LogWatcher
    _: KW_ONLY
    spool: Path
    log_recorder: LogRecorder | None = None
    blobs: BlobServer | None = None
    in_flight: InFlight | None = None
    overlay: Overlay | None = None
    sleep: NodeSleep | None = None
    volumes: VolumeCopies | None = None
    admit_round: volume_rounds.Admit | None = None
    access_log: Callable[[pb.AccessLogOpen], AsyncGenerator[bytes]] | None = None
    item_output: Callable[[Assignment, pb.ItemOutputOpen], AsyncGenerator[bytes]] | None = None
    last_clients: Callable[[TrafficOpen], Awaitable[list[RecentClient]]] | None = None
    ingress_findings: Callable[[], list[Diagnosis]] = list
    receive_release: Callable[[pb.ReleaseOpen, Stream], Awaitable[None]] | None = None
    ask_held: holds.AskHeld | None = None
    chunk_call: Callable[[bytes], Awaitable[bytes]] | None = None
    snapshot_files: SnapshotFiles | None = None
    report_disk: Callable[[pb.DiskOpen, Stream], Awaitable[None]] | None = None

    def __post_init__(self) -> None:
        self._detached = TaskSet()  # commands that outlive their channel, until the agent stops
        self._entered = set[str]()  # replicas whose files a user may have written, by `exec` or `cp`

    async def close(self) -> None:
        await cancel_all(self._detached)

    async def operate(self, kind: str, order: pb.OpenChannel, stream: Stream) -> int | None:
        """Does the work of one channel, and returns the exit code of an exec."""
        self._note_entry(kind, order)
        if self.sleep is None or kind not in ("exec", "port", "copy"):
            return await self._operate(kind, order, stream)
        with self.sleep.in_use(getattr(order, kind).replica_id):
            return await self._operate(kind, order, stream)

    def _note_entry(self, kind: str, order: pb.OpenChannel) -> None:
        if kind == "exec" and not order.exec.options.signal:
            entered = [order.exec.replica_id]
        elif kind == "copy" and order.copy.upload and not order.copy.HasField("mirror"):
            uid = order.copy.volume_uid
            entered = self.replicas.mounting(uid) if uid else [order.copy.replica_id]
        else:
            return
        self._entered = {*filter(self.replicas.assignment, self._entered), *entered}

    async def _operate(self, kind: str, order: pb.OpenChannel, stream: Stream) -> int | None:
        """Dispatches the channel to the handler of its kind, and returns an exec's exit code or `None`."""
        if kind in _TO_A_REPLICA and not self.replicas.ready.is_set():
            # The session begins before adoption, and the coordinator still has the replicas' last status.
            await wait_for_event(self.replicas.ready, _ADOPTION_S)
        match kind:
            case "logs":
                await self._stream_logs(order.logs, stream)
            case "access_log" if self.access_log is not None:
                await until_disconnected(_send_log(self.access_log(order.access_log), stream), stream)
            case "item_output" if self.item_output is not None:
                if (assignment := self.replicas.assignment(order.item_output.replica_id)) is None:
                    raise self._absent(order.item_output.replica_id)
                await until_disconnected(_send_log(self.item_output(assignment, order.item_output), stream), stream)
            case "exec":
                return await self._exec(order.exec, stream)
            case "port":
                await self._port(order.port, stream)
            case "copy" if (order.copy.volume_uid or order.copy.of_node) and self.volumes is not None:
                await self.volumes.serve(order.copy, stream)
            case "copy":
                container = self._container(order.copy.replica_id, order.copy.container)
                await cp.copy(self.runtime, order.copy, container, stream)
            case "snapshot_files" if self.snapshot_files is not None:
                await self.snapshot_files.serve(order.snapshot_files, stream)
            case "volume_round" if self.admit_round is not None:
                await volume_rounds.serve(self.admit_round, order.volume_round, stream)
            case "idle" if self.sleep is not None:
                await send(stream, pb.ChannelRequest(idle_ms=await self.sleep.idle_ms(order.idle)))
            case "traffic" if self.sleep is not None and self.last_clients is not None:
                for client in (*await self.last_clients(order.traffic), *self.sleep.last_clients(order.traffic)):
                    await send(stream, pb.ChannelRequest(client=client))
            case "listeners" if order.listeners.count_connections:
                await self._count_connections(order.listeners.replica_id, stream)
            case "listeners":
                await self._listeners(order.listeners.replica_id, stream)
            case "usage":
                await self._send_usage(order.usage, stream)
            case "meet" if self.overlay is not None:
                self.overlay.meet(order.meet.node_id)
            case "path":
                await diagnostics.path(self.overlay, order.path.node_id, stream)
            case "ping":
                await diagnostics.ping(self.overlay, order.ping, stream)
            case "diagnose":
                await diagnostics.diagnose(self.overlay, order.diagnose, stream, more=self.ingress_findings())
            case "import_image":
                await self._import(order.import_image, stream)
            case "release" if self.receive_release is not None:
                await self.receive_release(order.release, stream)
            case "chunk_call" if self.chunk_call is not None:
                await chunk_calls.serve(self.chunk_call, stream)
            case "disk" if self.report_disk is not None:
                await self.report_disk(order.disk, stream)
            case "list_images":
                for image in await self.runtime.images():
                    await _send_image(stream, image)
            case "pull_image":
                await until_disconnected(self._pull(order.pull_image, stream), stream)
            case "resolve_image":
                await until_disconnected(self._resolve(order.resolve_image, stream), stream)
            case "prune_images":
                await self._prune(order.prune_images, stream)
            case "serve_blob":
                if self.blobs is None:
                    raise FailedPrecondition("this node does not serve images to other nodes", reason=NOT_SERVING)
                await self.blobs.serve(order.serve_blob, stream)
            case _:
                raise InvalidArgument("this agent does not support that channel type", reason="UnknownChannel")
        return None

    def _absent(self, replica_id: str) -> CloudlessError:
        """Returns the error for an unknown replica: NotFound, or Unavailable until adoption has finished."""
        if self.replicas.ready.is_set():
            return NotFound(f"replica {replica_id} is not on this node", reason="ReplicaNotFound")
        return Unavailable(
            f"the node's agent has not found replica {replica_id} since it started",
            reason="AgentStarting",
            remedy="retry; if this persists, check that the node's runtimes respond",
        )

    async def _listeners(self, replica_id: str, stream: Stream) -> None:
        """Sends the TCP ports on which a replica listens."""
        from cloudless.agent.channels.listeners import listeners_of

        found = await asyncio.to_thread(listeners_of, await self.runtime.processes(replica_id))
        await send(stream, pb.ChannelRequest(listeners=to_proto(found, ReplicaListeners)))

    async def _count_connections(self, replica_id: str, stream: Stream) -> None:
        from cloudless.agent.runtime.connections import accepted_by

        if (assignment := self.replicas.assignment(replica_id)) is None:
            raise self._absent(replica_id)
        count = 1 if replica_id in self._entered else await accepted_by(self.runtime, replica_id, assignment.spec)
        await send(stream, pb.ChannelRequest(listeners=ReplicaListeners(accepted_connections=count)))

    def _container(self, replica_id: str, container: str) -> str:
        """Returns the container's name, which defaults to the replica's first container. Raises NotFound."""
        assignment = self.replicas.assignment(replica_id)
        if assignment is None:
            raise self._absent(replica_id)
        names = [
            container_spec.name for container_spec in (*assignment.spec.containers, *assignment.spec.init_containers)
        ]
        if not container and names:
            return names[0]
        if container not in names:
            raise _no_container(replica_id, container, names)
        return container

    async def _stream_logs(self, asked: pb.LogsOpen, stream: Stream) -> None:
        path, patterns = await self._log_of(asked)
        reader = LogReader(
            path,
            self.watcher,
            tail_lines=max(-1, asked.tail_lines),
            since_ms=asked.since_ms,
            timestamps=asked.timestamps,
            previous=asked.previous,
            from_position=asked.from_position,
        )

        async def work() -> None:
            """Sends `ready`, and then the log's chunks, with the masked patterns redacted."""
            async with reader:
                await reader.open()
                await send(stream, pb.ChannelRequest(ready=pb.ChannelReady(log_position=reader.position)))
                chunks = reader.chunks(
                    follow=asked.follow, finished=lambda: self.replicas.phase(asked.replica_id) in _OVER
                )
                async with contextlib.aclosing(chunks):
                    async for data in chunks:
                        chunk = pb.LogChunk(data=data, position=reader.position, missed_bytes=reader.missed_bytes)
                        if patterns:
                            chunk.data = masking.redact_lines(data, patterns, stamped=asked.timestamps)
                        reader.missed_bytes = 0
                        await send(stream, pb.ChannelRequest(log=chunk))

        await until_disconnected(work(), stream)

    async def _log_of(self, asked: pb.LogsOpen) -> tuple[Path, Sequence[str]]:
        """Returns the log path of a current or removed replica, and the patterns to mask in it. Raises NotFound."""

        def present() -> tuple[Path, Sequence[str]]:
            """Returns the log path and the patterns to mask of a replica that is still assigned to this node."""
            path = self.runtime.log_path(asked.replica_id, self._container(asked.replica_id, asked.container))
            return path, masking.patterns_of(self.replicas.assignment(asked.replica_id))

        if self.log_recorder is None:
            return present()
        if self.replicas.assignment(asked.replica_id) is not None:
            with contextlib.suppress(NotFound):  # a sandbox and its files are removed just before the assignment
                if (found := present())[0].exists():
                    return found
        kept = await self.log_recorder.find(asked.replica_id)
        if kept is None:
            return present()
        if asked.namespace and kept.namespace != asked.namespace:
            raise NotFound(f"replica {asked.replica_id} is not on this node", reason="ReplicaNotFound")
        container = asked.container or next(iter(kept.containers), "")
        if container not in kept.containers:
            raise _no_container(asked.replica_id, container, kept.containers)
        return self.log_recorder.kept.path(asked.replica_id, container), kept.redact

    async def _exec(self, asked: pb.ExecOpen, stream: Stream) -> int:
        """Runs a command in a container, or only signals it. Returns the exit code, or 0 if it does not wait."""
        container = self._container(asked.replica_id, asked.container)
        options, assignment = asked.options, self.replicas.assignment(asked.replica_id)
        if assignment is None:
            raise self._absent(asked.replica_id)
        if options.signal:
            await self._signal(asked.replica_id, container, options.signal)
            return 0
        if not (asked.command or options.command or options.entrypoint):
            raise InvalidArgument("no command was given", reason="NoCommand")
        request = ExecRequest(
            asked.replica_id,
            container,
            tuple(asked.command or options.command),
            tty=asked.tty,
            stdin=asked.stdin,
            columns=asked.size.columns or 80,
            rows=asked.size.rows or 24,
            env=dict(options.env),
            security=context_as(assignment.spec, container, options.user) if options.user else None,
            working_dir=options.working_dir,
            entrypoint=options.entrypoint,
        )
        if options.detach and len(self._detached) >= DETACHED_MAX:
            what = f"this node is at its limit of {DETACHED_MAX} detached commands"
            raise ResourceExhausted(what, reason="TooManyChannels")
        session = await self.runtime.exec(request)
        log.info("exec.started", replica=asked.replica_id, container=container, tty=asked.tty)
        if options.detach:
            self._detached.spawn(discard_output(session))
            return 0
        try:
            await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
            return await ExecRelay(session, stream).run()
        finally:
            await asyncio.shield(session.close())

    async def _signal(self, replica_id: str, container: str, number: int) -> None:
        """Sends the signal to the container's main process, or raises an error if it is not running."""
        pid = (await self.runtime.files(replica_id, container)).pid
        with contextlib.suppress(ProcessLookupError):
            if pid > 0:
                return os.kill(pid, number)
        raise FailedPrecondition("the container is not running", reason="ContainerNotRunning")

    async def _port(self, asked: pb.PortOpen, stream: Stream) -> None:
        """Forwards the channel to a replica's TCP port."""
        if self.replicas.assignment(asked.replica_id) is None:
            raise self._absent(asked.replica_id)
        address = self.replicas.address(asked.replica_id)
        log.info("port.opened", replica=asked.replica_id, port=asked.port)
        await port_forward.forward(stream, replica_id=asked.replica_id, address=address, port=asked.port)

    async def _prune(self, asked: pb.PruneImagesOpen, stream: Stream) -> None:
        """Removes the unused images, or only the named ones, for which the coordinator has checked the holds."""
        keep = self.replicas.images().union(self.sleep.images() if self.sleep else ())
        if asked.references:
            named = {name for reference in asked.references for name in reference_candidates(reference)}
            keep |= {image.reference for image in await self.runtime.images()} - named
        elif self.ask_held:
            keep |= await holds.irreplaceable(self.runtime, self.ask_held)
        unused_for_ms = 0 if asked.references else max(0, asked.unused_for_ms)
        for image in await self.runtime.prune_images(keep, unused_for_ms=unused_for_ms):
            await _send_image(stream, image)

    async def _send_usage(self, asked: pb.UsageOpen, stream: Stream) -> None:
        containers = [
            (replica_id, container.name)
            for replica_id in asked.replica_ids
            if (assignment := self.replicas.assignment(replica_id)) is not None
            for container in running_containers(assignment.spec)
        ]

        async def work() -> None:
            """Measures and sends the requests in flight, if asked, and the containers' usage or image volumes."""
            if asked.requests and self.in_flight is not None:
                requests = await averaged(self.in_flight, interval_ms=asked.interval_ms)
                await send(stream, pb.ChannelRequest(requests=requests))
            if asked.image_volumes:
                answers = await stats.image_volumes(self.runtime, frozenset(asked.replica_ids))
            elif asked.processes:
                masks = {name: ReplicaMask(name, self.replicas.assignment(name)) for name in asked.replica_ids}
                answers = await processes.listed(self.runtime, masks)
            else:
                answers = await stats.measured(self.runtime, containers, interval_ms=asked.interval_ms)
            for usage in answers:
                await send(stream, pb.ChannelRequest(usage=usage))

        await until_disconnected(work(), stream)

    async def _import(self, asked: pb.ImportOpen, stream: Stream) -> None:
        """Receives an image archive, imports it, and sends the imported images."""
        await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
        async with receive_archive(_receive_chunks(stream), self.spool) as (archive, size):
            images = await self.runtime.import_image(archive, reference=asked.reference)
        log.info("image.imported", images=[image.reference for image in images], bytes=size)
        for image in images:
            await _send_image(stream, image)

    async def _resolve(self, asked: pb.ResolveImageOpen, stream: Stream) -> None:
        """Resolves a tag to its digest, or checks the platform of a given digest, and sends the image."""
        secrets = _pull_secrets(asked.pull_secrets)
        if asked.HasField("check_platform"):
            digest = asked.check_platform.digest
            await checking(self.runtime).check_platform(asked.reference, digest, cached=asked.cached, secrets=secrets)
        else:
            digest = await pinning(self.runtime).resolve_tag(asked.reference, cached=asked.cached, secrets=secrets)
        await _send_image(stream, Image(asked.reference, digest, 0))

    async def _pull(self, asked: pb.PullImageOpen, stream: Stream) -> None:
        """Pulls an image. Sends the latest progress as it changes, and finally the image."""
        newest: list[tuple[str, str]] = []
        changed = asyncio.Event()

        def tell(reason: str, message: str) -> None:
            """Records the latest progress and wakes the task that sends it."""
            newest[:] = [(reason, message)]
            changed.set()

        async def report() -> None:
            """Sends the latest progress whenever it changes, until cancelled."""
            while True:
                await changed.wait()
                changed.clear()
                reason, message = newest[0]
                await send(stream, pb.ChannelRequest(pulling=pb.PullProgress(reason=reason, message=message)))

        reporting = asyncio.ensure_future(report())
        try:
            if asked.HasField("container"):
                image = Image(
                    asked.reference, await ahead.fetch_ahead(self.runtime, ahead.sandbox_of(asked), tell=tell), 0
                )
            elif asked.digest:
                secrets = _pull_secrets(asked.pull_secrets)
                await pinning(self.runtime).pull_digest(asked.reference, asked.digest, tell=tell, secrets=secrets)
                image = Image(asked.reference, asked.digest, 0)
            else:
                image = await self.runtime.pull_image(asked.reference, tell=tell)
        finally:
            await cancel_all([reporting])
        await _send_image(stream, image)


def _no_container(replica_id: str, container: str, names: Sequence[str]) -> NotFound:
    return NotFound(
        f"replica {replica_id} has no container {container!r}",
        reason="ContainerNotFound",
        remedy=f"it has {', '.join(names)}",
    )


async def _receive_chunks(stream: Stream) -> AsyncIterator[bytes]:
    """Yields the bytes of each data frame until `data_end`, and raises on any other frame."""
    while True:
        message = await receive(stream)
        match message.WhichOneof("frame"):
            case "data":
                yield message.data
            case "data_end":
                return
            case _:
                raise InvalidArgument("unexpected frame: expected archive data", reason="UnexpectedFrame")


async def _send_log(chunks: AsyncGenerator[bytes], stream: Stream) -> None:
    async with contextlib.aclosing(chunks):
        async for data in chunks:
            await send(stream, pb.ChannelRequest(log=pb.LogChunk(data=data)))


def _pull_secrets(named: pb.PullSecretNames) -> PullSecrets | None:
    return PullSecrets(named.namespace, tuple(named.names)) if named.names else None


async def _send_image(stream: Stream, image: Image) -> None:
    await send(stream, pb.ChannelRequest(image=to_proto(image, pb.ImageInfo)))
