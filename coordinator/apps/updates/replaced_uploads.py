"""Finds the volumes in which a new generation would replace an uploaded file that nothing could bring back.

The files of a small Compose bind mount reach their volume when a container starts (`copyFrom`). The node never
replaces one that the application has changed. `cloudlessctl` copies them earlier, after a snapshot of its own.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.archive.digests import upload_digest
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.workloads.core.preparation import WAITING, Upload, uploads_at_stake
from cloudless.coordinator.workloads.core.start_obstacles import Fetched
from cloudless.coordinator.workloads.image_fetching import fetch_images
from cloudless.core.model import WorkloadRecord
from cloudless.core.references import config_map_sources, secret_sources
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import ConfigMapVolume, SecretVolume
from cloudless.errors import CloudlessError
from cloudless.resources.configmap.model import ConfigMap

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend
    from cloudless.coordinator.sessions.hub import SessionHub

_ANSWER_S: Final = 30.0


async def ask_nodes(backend: Backend, state: State, record: WorkloadRecord, tell: Callable[[str], None]) -> Fetched:
    """The answer that the present step of the workload's preparation needs."""
    if record.preparation is not None and record.preparation.step == WAITING:
        return await _compare(backend.hub, Envelope.of(backend.keyring), state, record)
    return await fetch_images(backend.hub, state, record, tell)


async def _compare(hub: SessionHub, envelope: Envelope, state: State, record: WorkloadRecord) -> Fetched:
    """A volume counts as affected if its node cannot tell."""
    replaced = []
    for upload in uploads_at_stake(state, record):
        volume = upload.volume
        try:
            digests = dict(_digests(state, envelope, upload))
            async with asyncio.timeout(_ANSWER_S):
                is_affected = bool(digests) and await _would_replace(hub, upload, record.metadata.name, digests)
        except TimeoutError:
            is_affected = True
        except CloudlessError as error:
            if error.code == "unavailable":
                return Fetched(
                    unanswered=f"waits to compare the files of volume {volume.metadata.name}: {error.message}"
                )
            is_affected = True
        replaced += [volume.metadata.name] * is_affected
    return Fetched(replaced=tuple(replaced))


async def _would_replace(hub: SessionHub, upload: Upload, workload: str, digests: Mapping[str, str]) -> bool:
    volume, comparison = upload.volume, pb.FileComparison(workload=workload, digests=digests)
    # An agent that cannot compare sends this path instead, so it names one file.
    asked = pb.CopyOpen(path=f"/{min(digests)}", volume=volume.metadata.name, volume_uid=volume.status.uid)
    asked.compare.CopyFrom(comparison)
    async with await hub.open_channel(volume.status.node_id, pb.OpenChannel(copy=asked)) as channel:
        async for frame in frames(channel):
            if frame.HasField("copied"):
                return not frame.copied.HasField("compared") or not upload.paths.isdisjoint(
                    frame.copied.compared.replaced
                )
    return True


def _digests(state: State, envelope: Envelope, upload: Upload) -> Iterator[tuple[str, str]]:
    """Of all its files, because those of one database are replaced only together. Raises CloudlessError."""
    namespace, files = upload.volume.metadata.namespace, upload.files
    found: list[tuple[ConfigMapVolume | SecretVolume, Mapping[str, bytes]]] = []
    for source in config_map_sources(files):
        if (stored := state.table(ConfigMap).get((namespace, source.name))) is not None:
            texts = {key: text.encode() for key, text in stored.spec.data.items()}
            found.append((source, texts | {k: base64.b64decode(v) for k, v in stored.spec.binary_data.items()}))
    for secret in secret_sources(files):
        if (sealed := state.table(SecretRecord).get((namespace, secret.name))) is not None:
            found.append((secret, envelope.open(sealed)))
    for each, values in found:
        yield from ((one.path, upload_digest(values[one.key], one.mode)) for one in each.items if one.key in values)
