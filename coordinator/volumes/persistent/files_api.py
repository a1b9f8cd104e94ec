"""Implements VolumeFilesService."""

import asyncio
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import session_pb2
from cloudless.api.v1 import volume_files_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.method import READ, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.core.secret import SecretRecord
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.resources.configmap.model import ConfigMap
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external

if TYPE_CHECKING:
    from cloudless.coordinator.sessions.hub import SessionHub

ANSWER_S: Final = 4.0  # a deployment waits for it


def has_copies(volume: PersistentVolume) -> bool:
    """Returns whether files may have been copied into the volume."""
    return volume.status.phase is VolumePhase.READY and not (volume.deleting or is_external(volume.spec))


async def compare(
    hub: SessionHub, volume: PersistentVolume, files: session_pb2.FileComparison, *, timeout_s: float = ANSWER_S
) -> session_pb2.ComparedFiles:
    """Asks the volume's node to compare these files with its own, and returns its report. The node gets the texts only
    of the files that the application has changed too. Raises CloudlessError."""
    asked = session_pb2.FileComparison()
    asked.CopyFrom(files)
    asked.ClearField("texts")
    report = await _ask(hub, volume, asked, timeout_s)
    asked.texts.update({name: files.texts[name] for name in report.kept if name in files.texts})
    return await _ask(hub, volume, asked, timeout_s) if asked.texts else report


async def _ask(
    hub: SessionHub, volume: PersistentVolume, files: session_pb2.FileComparison, timeout_s: float
) -> session_pb2.ComparedFiles:
    node_id = volume.status.node_id
    # An agent that cannot compare sends this path instead, so it names one file.
    path = f"/{min(files.digests, default='none')}"
    asked = session_pb2.CopyOpen(path=path, volume=volume.metadata.name, volume_uid=volume.status.uid, compare=files)
    try:
        async with asyncio.timeout(timeout_s):
            async with await hub.open_channel(node_id, session_pb2.OpenChannel(copy=asked)) as channel:
                async for frame in frames(channel):
                    if frame.copied.HasField("compared"):
                        report: session_pb2.ComparedFiles = frame.copied.compared
                        if not report.knows_news:
                            report.newly_kept[:] = report.kept
                        return report
    except TimeoutError:
        raise FailedPrecondition(f"node {node_id} does not answer", reason="NotCompared") from None
    raise FailedPrecondition(f"node {node_id} runs an earlier release; upgrade it", reason="NotCompared")


def stored_files(state: State, envelope: Envelope, namespace: str, kind: str, name: str) -> object:
    """Returns a secret's values or a config map's spec, or None, as `deploy.mounted_files.Lookup`. Raises
    CloudlessError."""
    if kind == "Secret":
        sealed = state.table(SecretRecord).get((namespace, name))
        return sealed and envelope.open(sealed)
    config_map = state.table(ConfigMap).get((namespace, name))
    return config_map and config_map.spec


class VolumeFiles(BaseHandlers):
    async def CompareVolumeFiles(
        self, request: pb.CompareVolumeFilesRequest, context: object
    ) -> pb.CompareVolumeFilesResponse:
        """Has the volume's node compare the files; the answer is empty if it is missing or has no copies."""
        volume = self._backend.state.table(PersistentVolume).get(
            (namespace_or_default(request.namespace), request.name)
        )
        if volume is None or not has_copies(volume):
            return pb.CompareVolumeFilesResponse()
        try:
            return pb.CompareVolumeFilesResponse(compared=await compare(self._backend.hub, volume, request.files))
        except Unavailable as error:  # the client would retry for as long as the node is away
            raise FailedPrecondition(error.message, reason="NotCompared") from None


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["VolumeFilesService"],
    VolumeFiles,
    (
        Method(
            "CompareVolumeFiles",
            operate(in_namespace),
            READ,
            "POST /v1/volumes/{name}/files:compare",
            audit=Audit.CALLS,
        ),
    ),
)
