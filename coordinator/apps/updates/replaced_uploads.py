"""Finds the volumes in which a new generation would replace an uploaded file that nothing could bring back.

The files of a small Compose bind mount reach their volume when a container starts (`copyFrom`). The node never
replaces one that the application has changed. `cloudlessctl` copies them earlier, after a snapshot of its own.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.persistent.files_api import compare, stored_files
from cloudless.coordinator.workloads.core.preparation import WAITING, uploads_at_stake
from cloudless.coordinator.workloads.core.start_obstacles import Fetched
from cloudless.coordinator.workloads.image_fetching import fetch_images
from cloudless.core.model import WorkloadRecord
from cloudless.deploy.mounted_files import comparison
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend
    from cloudless.coordinator.sessions.hub import SessionHub

_ANSWER_S: Final = 30.0


async def ask_nodes(backend: Backend, state: State, record: WorkloadRecord, tell: Callable[[str], None]) -> Fetched:
    """Has the nodes pull the workload's images, or compare its uploaded files, as its preparation's step needs."""
    if record.preparation is not None and record.preparation.step == WAITING:
        return await _compare(backend.hub, Envelope.of(backend.keyring), state, record)
    return await fetch_images(backend.hub, state, record, tell)


async def _compare(hub: SessionHub, envelope: Envelope, state: State, record: WorkloadRecord) -> Fetched:
    """Asks the nodes in which volumes an uploaded file would be replaced. A volume counts if its node cannot tell."""
    replaced, lookup = [], partial(stored_files, state, envelope, record.metadata.namespace)
    for upload in uploads_at_stake(state, record):
        volume = upload.volume
        try:
            # All its files are compared, because those of one database are replaced only together.
            files = comparison(record.metadata.name, upload.files, lookup)
            report = await compare(hub, volume, files, timeout_s=_ANSWER_S) if files.digests else pb.ComparedFiles()
            is_affected = not upload.paths.isdisjoint(report.replaced)
        except CloudlessError as error:
            if error.code == "unavailable":
                return Fetched(
                    unanswered=f"waits to compare the files of volume {volume.metadata.name}: {error.message}"
                )
            is_affected = True
        if is_affected:
            replaced.append(volume.metadata.name)
    return Fetched(replaced=tuple(replaced))
