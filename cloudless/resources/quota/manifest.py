"""Defines the manifest of the Quota kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.quota.model import RESOURCES, QuotaSpec, validate_quota


@dataclass(frozen=True, slots=True)
class QuotaManifest(Document):
    spec: QuotaSpec

    kind = registered("Quota")
    validate = validate_quota
    field_docs = {"metadata": "Name, namespace and labels of the quota.", "spec": "Limits for the whole namespace."}
    spec_docs = {QuotaSpec: {"hard": f"The most that the namespace may use of each of: {', '.join(RESOURCES)}."}}
