"""Implements SnapshotFileService. A node reads the repository, so that no coordinator calls a user's endpoint, or holds
a file list in memory."""

import asyncio
import re
from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from contextlib import aclosing, suppress
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.aio.flow import Receipts
from cloudless.api.v1 import session_pb2
from cloudless.api.v1 import snapshot_files_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import note_for_audit
from cloudless.coordinator.rpc.method import READ, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.sessions.channels import Channel
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, local_copy, ready_snapshot
from cloudless.coordinator.volumes.snapshots import key_holders, task_api
from cloudless.coordinator.volumes.snapshots.leases import LEASE_MS, LeaseVolumeRepository
from cloudless.core.model import NodeState
from cloudless.core.storage.volume_tasks import FILES_FEATURE
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, Internal, InvalidArgument, Unavailable
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot

PATH_BYTES_MAX: Final = 4096
_PAGE_BYTES_MAX: Final = 2 * 2**20
_LIST_S: Final = 120  # the list of the largest volume takes a while


def reader_of(state: State, snapshot: VolumeSnapshot) -> str:
    """Returns the id of a node that can read the snapshot. Raises FailedPrecondition (NoReader)."""
    namespace, name = snapshot.metadata.namespace, snapshot.metadata.name
    repository = state.table(VolumeRepository)[namespace, snapshot.status.repository]
    trusted = key_holders.readers(state, repository, snapshot.spec.volume)
    for node in (state.nodes[node_id] for node_id in trusted):
        if node.state is NodeState.READY and node.device.has_feature(FILES_FEATURE):
            return node.id
    raise FailedPrecondition(
        f"no node can read snapshot {name}: those that may have the data of volume {snapshot.spec.volume} are "
        "unreachable, or run an earlier release",
        reason="NoReader",
        remedy=f"choose a node for a clone instead: cloudlessctl volume clone {name} NAME --node NODE",
    )


async def data_of(channel: Channel) -> AsyncIterator[bytes]:
    """Yields the data of the channel's frames, and acknowledges it to the node."""
    receipts = Receipts()
    async for frame in frames(channel):
        if frame.data:
            yield frame.data
        if total := receipts.add(len(frame.data)):
            with suppress(Unavailable):  # the node may have ended, with its last frames still to be read
                await channel.send(session_pb2.ChannelResponse(received_bytes=total))


def _note_snapshot(request: pb.ListSnapshotFilesRequest | pb.ReadSnapshotPathRequest) -> None:
    """Records the request's snapshot as the resource in the audit entry."""
    note_for_audit(namespace=namespace_or_default(request.namespace), resource=f"volumesnapshot/{request.name[:254]}")


class SnapshotFiles(BaseHandlers):
    async def ListSnapshotFiles(
        self, request: pb.ListSnapshotFilesRequest, context: object
    ) -> pb.ListSnapshotFilesResponse:
        if not re.fullmatch("[0-9]{0,9}", request.page_token):
            raise InvalidArgument("the page token is not from this listing", reason="BadPageToken")
        _note_snapshot(request)
        return await self.list(request)

    async def list(self, request: pb.ListSnapshotFilesRequest) -> pb.ListSnapshotFilesResponse:
        """Has a node list one page of the snapshot's files; raises Internal if its answer is invalid."""
        page = b""
        try:
            async with aclosing(self._read(request, pb.SnapshotFilesOpen(list=request))) as pieces:
                async for data in pieces:
                    if len(page := page + data) > _PAGE_BYTES_MAX:
                        raise DecodeError
            response: pb.ListSnapshotFilesResponse = pb.ListSnapshotFilesResponse.FromString(page)
        except DecodeError:
            raise Internal("the node sent an invalid listing") from None
        return response

    async def ReadSnapshotPath(
        self, request: pb.ReadSnapshotPathRequest, context: object
    ) -> AsyncIterator[pb.ReadSnapshotPathResponse]:
        _note_snapshot(request)
        async with aclosing(self._read(request, pb.SnapshotFilesOpen(read=request))) as pieces:
            async for data in pieces:
                yield pb.ReadSnapshotPathResponse(data=data)

    async def _read(
        self, request: pb.ListSnapshotFilesRequest | pb.ReadSnapshotPathRequest, asked: pb.SnapshotFilesOpen
    ) -> AsyncGenerator[bytes]:
        """Streams a node's answer about a snapshot's files. The fabric's own copy is tried first, if it has one."""
        if len(request.path.encode()) > PATH_BYTES_MAX or "\0" in request.path:
            raise InvalidArgument(f"a path may have {PATH_BYTES_MAX} bytes, and no NUL", reason="BadPath")
        state = self._backend.state
        snapshot, has_sent = ready_snapshot(state, namespace_or_default(request.namespace), request.name[:254]), False
        is_near = snapshot.status.local is not None and state.is_ready(snapshot.status.node_id)
        for copy in (local_copy(snapshot), snapshot) if is_near else (snapshot,):
            try:
                async with aclosing(self._read_copy(copy, asked)) as pieces:
                    async for data in pieces:
                        has_sent = True
                        yield data
            except CloudlessError:
                if has_sent or copy is snapshot:
                    raise
            else:
                return

    async def _read_copy(self, snapshot: VolumeSnapshot, asked: pb.SnapshotFilesOpen) -> AsyncGenerator[bytes]:
        """Streams a node's answer from one repository, and renews the lease on that meanwhile."""
        backend, namespace, name = self._backend, snapshot.metadata.namespace, snapshot.metadata.name
        node_id, key = reader_of(backend.state, snapshot), (namespace, snapshot.status.repository)
        repository = backend.state.table(VolumeRepository)[key]
        asked.repository.CopyFrom(await task_api.opened(backend, repository, node_id))
        asked.snapshot.id, asked.snapshot.root = snapshot.status.id, snapshot.status.root
        await self._lease(key, node_id)
        try:
            async with await backend.hub.open_channel(
                node_id, session_pb2.OpenChannel(snapshot_files=asked)
            ) as channel:
                async for data in data_of(channel):
                    yield data
                    await self._lease(key, node_id)
        except Corrupt:
            ready_snapshot(backend.state, namespace, name)  # retention may have deleted it meanwhile
            raise

    async def _lease(self, key: tuple[str, str], node_id: str) -> None:
        """Takes or renews the node's lease to read a repository in the fabric's store."""
        repository, now_ms = self._backend.state.table(VolumeRepository).get(key), self._backend.store.now_ms()
        if repository is None or repository.destination is not None:
            return
        if repository.reader != node_id or not 0 <= now_ms - repository.leased_at_ms < LEASE_MS // 2:
            await self._backend.write(
                LeaseVolumeRepository(*REPOSITORIES.key(repository), node_id), suffix=f"/{key[1]}/{now_ms}"
            )


async def require_readable(backend: Backend, namespace: str, snapshots: Iterable[str]) -> None:
    """Lets a node read the file list of each snapshot, before an app is stopped to be restored from them. Raises
    FailedPrecondition (RestoreImpossible). A snapshot that no node can list passes, because older agents list none."""
    for name in snapshots:
        request = pb.ListSnapshotFilesRequest(namespace=namespace, name=name, path="/")
        try:
            async with asyncio.timeout(_LIST_S):
                await SnapshotFiles(backend).list(request)
        except TimeoutError:
            why = "its storage does not answer"
        except CloudlessError as error:
            why = "" if error.reason == "NoReader" else error.message
        else:
            why = ""
        if why:
            raise FailedPrecondition(
                f"snapshot {name} cannot be read, so nothing was changed: {why}",
                reason="RestoreImpossible",
                remedy="try again when its storage answers, or choose another with `cloudlessctl app restore-points`",
            )


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SnapshotFileService"],
    SnapshotFiles,
    (
        Method(
            "ListSnapshotFiles", operate(in_namespace), READ, "GET /v1/volumesnapshots/{name}/files", audit=Audit.CALLS
        ),
        Method(
            "ReadSnapshotPath",
            operate(in_namespace),
            READ,
            "GET /v1/volumesnapshots/{name}/content",
            audit=Audit.CALLS,
            http_content_type="application/octet-stream",
        ),
    ),
)
