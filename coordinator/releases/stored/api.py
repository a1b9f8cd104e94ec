"""Serves ReleaseService."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from cloudless.api.v1 import release_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.losses import lost_releases
from cloudless.coordinator.releases.core.upgrade import Upgrade, upgrade_of
from cloudless.coordinator.releases.stored.admission import admit
from cloudless.coordinator.releases.stored.state import PutRelease, refuse_other
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN, CLUSTER_VIEWER, MEMBER
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.method import LOCAL, READ, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.channels import start_message
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.errors import DeadlineExceeded, InvalidArgument, Unavailable

_SILENCE_S: Final = 120.0  # a stalled upload must not block the next one

UploadStream = GrpcMessageStream[pb.UploadReleaseResponse, pb.UploadReleaseRequest]


class Releases:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._uploading = asyncio.Lock()

    async def ListReleases(self, request: pb.ListReleasesRequest, context: object) -> pb.ListReleasesResponse:
        """Returns the stored releases, the current one's id, and those whose files are lost."""
        state = self._backend.state
        releases, current = (to_proto(release, pb.Release) for release in catalog.listed(state)), catalog.current(state)
        lost = await asyncio.to_thread(lost_releases, state, self._backend.config.id, self._backend.releases.missing)
        return pb.ListReleasesResponse(releases=releases, current=current.id if current else "", lost=lost)

    async def UploadRelease(self, stream: UploadStream, context: object) -> None:
        """Verifies and stores an uploaded release, one upload at a time, and prunes surplus releases."""
        backend, start = self._backend, await start_message(stream, "UploadRelease")
        release = await asyncio.to_thread(admit, root=start.root, targets=start.targets)
        refuse_other(backend.state.table(Release).get(("", release.id)), release)
        if self._uploading.locked():
            what = "this coordinator is receiving another upload"
            raise Unavailable(what, reason="ReleaseBusy", remedy="retry when it has finished")
        async with self._uploading:
            await self._receive(release, stream)
            target = (upgrade_of(backend.state) or Upgrade()).release
            surplus = catalog.surplus(backend.state, adding=release.id, in_use=[target])
            await backend.write(PutRelease(release, start.current, surplus))
            await asyncio.to_thread(backend.releases.prune, catalog.listed(backend.state))
        stored = catalog.find(backend.state, release.id)
        await stream.send(pb.UploadReleaseResponse(release=to_proto(stored, pb.Release)))

    async def _receive(self, release: Release, stream: UploadStream) -> None:
        """Tells the client which files are missing, and stores them from the stream."""
        files = self._backend.releases
        await asyncio.to_thread(files.prune, [release, *catalog.listed(self._backend.state)])
        await asyncio.to_thread(files.discard_damaged, release)
        missing = await asyncio.to_thread(files.missing, release)
        await asyncio.to_thread(files.check_room, sum(file.size_bytes - offset for file, offset in missing))
        wanted = (pb.MissingReleaseFile(name=file.name, offset=offset) for file, offset in missing)
        await stream.send(pb.UploadReleaseResponse(missing=wanted))
        pieces = _pieces(stream)
        for file, offset in missing:
            await files.write(release, file, offset, pieces)

    async def DownloadRelease(
        self, request: pb.DownloadReleaseRequest, context: object
    ) -> AsyncIterator[pb.DownloadReleaseResponse]:
        """Streams one file of a release from the requested offset."""
        async for data in self._read(request):
            yield pb.DownloadReleaseResponse(data=data)

    async def CopyRelease(
        self, request: pb.CopyReleaseRequest, context: object
    ) -> AsyncIterator[pb.CopyReleaseResponse]:
        """Streams one file of a release from the requested offset, for a copy."""
        async for data in self._read(request):
            yield pb.CopyReleaseResponse(data=data)

    def _read(self, request: pb.DownloadReleaseRequest | pb.CopyReleaseRequest) -> AsyncIterator[bytes]:
        release = catalog.find(self._backend.state, required(request.release, "release"))
        return self._backend.releases.read(release, required(request.file, "file"), offset=request.offset)


async def _pieces(stream: UploadStream) -> AsyncIterator[bytes]:
    """Yields the data of an upload's messages. Raises DeadlineExceeded if it stalls."""
    while True:
        try:
            async with asyncio.timeout(_SILENCE_S):
                message = await stream.receive()
        except TimeoutError:
            raise DeadlineExceeded(f"the upload stalled for {_SILENCE_S:g} s", remedy="retry; it resumes") from None
        if message is None:
            return
        if not message.data:
            raise InvalidArgument("after `start`, UploadRelease takes only `data`", reason="BadMessage")
        yield message.data


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["ReleaseService"],
        Releases,
        (
            Method("ListReleases", CLUSTER_VIEWER, READ, "GET /v1/releases"),
            Method("UploadRelease", CLUSTER_ADMIN, READ, None, audit=Audit.CALLS),
            Method(
                "DownloadRelease",
                CLUSTER_ADMIN,
                READ,
                "GET /v1/releases/{release}/files/{file}",
                http_content_type="application/octet-stream",
            ),
            Method("CopyRelease", MEMBER, LOCAL, None),
        ),
    ),
)
