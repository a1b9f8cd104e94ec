"""Refuses manifests that a coordinator is too old for. Protobuf would let it drop the new fields without an error."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.client._manifests import check_schemas
from cloudless.ctl.app import App

if TYPE_CHECKING:
    from cloudless.resources.document import Document


def check_coordinators(app: App, documents: Iterable[Document], *, consequence: str = "") -> None:
    """Raises FailedPrecondition (UpgradeNotFinished). Asks a coordinator only if a document needs a recent one."""
    demanding = [document for document in documents if document.required_schema()]
    if demanding:
        members = rpc.ListCoordinators(app.client, control_pb2.ListCoordinatorsRequest()).coordinators
        check_schemas(members, demanding, consequence=consequence, program="cloudlessctl")
