"""Refuses manifests that a coordinator is too old for. Protobuf would let it drop the new fields without an error."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.resources.document import Document


def check_coordinators(app: App, documents: Iterable[Document], *, consequence: str = "") -> None:
    """Raises FailedPrecondition (UpgradeNotFinished). Asks a coordinator only if a document needs a recent one."""
    needed, document = max(((each.schema(), each) for each in documents), key=lambda pair: pair[0], default=(0, None))
    if not needed or document is None:
        return
    for member in app.client.call("Cluster", "ListCoordinators", control_pb2.ListCoordinatorsRequest()).coordinators:
        if 0 < member.schema < needed:
            raise FailedPrecondition(
                f"coordinator {member.id} runs version {member.version or 'unknown'}, which is too old for "
                f"{document.kind.singular}/{document.metadata.name} in {document.file}{consequence}",
                reason="UpgradeNotFinished",
                remedy="upgrade the coordinators first, or use the cloudlessctl of their version",
            )
