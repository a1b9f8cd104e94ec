"""Defines the manifest of the Service kind."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Self

from cloudless.core.rules import service as service_rules
from cloudless.core.service import ServiceSpec
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.service.docs import SERVICE_DOCS


@dataclass(frozen=True, slots=True)
class ServiceManifest(Document):
    spec: ServiceSpec

    kind = registered("Service")
    validate = service_rules.validate_service
    field_docs = {
        "metadata": "Names the service; its DNS name is NAME.NAMESPACE.svc.cloudless.",
        "spec": "The service's backends and ports.",
    }
    spec_docs = SERVICE_DOCS

    def with_defaults(self) -> Self:
        return replace(self, spec=service_rules.with_defaults(self.spec))
