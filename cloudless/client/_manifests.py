"""The parts of applying manifests that the CLI shares: batches of workloads, and the check for old coordinators."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.resources.document import Document

BATCH_MAX: Final = 500
BATCH_BYTES_MAX: Final = 3 * 2**20  # below the transport's 4 MiB


def workload_batches(documents: Sequence[Any], *, dry_run: bool, erase_data: bool = False) -> Iterator[Any]:
    """The requests that apply the workloads, in order."""
    from cloudless.api.v1 import convert

    batch = control_pb2.ApplyWorkloadsRequest(dry_run=dry_run, erase_data=erase_data)
    size = 0
    for document in documents:
        message = control_pb2.WorkloadManifest()
        convert.fill(document.metadata, message.metadata)
        convert.fill(document.spec, message.spec)
        bytes_more = message.ByteSize()
        if batch.workloads and (len(batch.workloads) >= BATCH_MAX or size + bytes_more > BATCH_BYTES_MAX):
            yield batch
            batch, size = control_pb2.ApplyWorkloadsRequest(dry_run=dry_run, erase_data=erase_data), 0
        batch.workloads.append(message)
        size += bytes_more
    if batch.workloads:
        yield batch


def check_schemas(members: Iterable[Any], documents: Sequence[Document], *, consequence: str, program: str) -> None:
    """Raises FailedPrecondition (UpgradeNotFinished) if a coordinator would silently drop a field of a document."""
    document = max(documents, key=lambda each: each.required_schema())
    for member in members:
        if 0 < member.schema < document.required_schema():
            raise FailedPrecondition(
                f"coordinator {member.id} runs version {member.version or 'unknown'}, which is too old for "
                f"{document.kind.singular}/{document.metadata.name} in {document.file}{consequence}",
                reason="UpgradeNotFinished",
                remedy=f"upgrade the coordinators first, or use the {program} of their version",
            )
