"""Defines the manifest of the ServiceAccount kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.serviceaccount.model import ServiceAccountSpec, validate_service_account


@dataclass(frozen=True, slots=True)
class ServiceAccountManifest(Document):
    spec: ServiceAccountSpec

    kind = registered("ServiceAccount")
    validate = validate_service_account
    field_docs = {
        "metadata": "Name, namespace and labels of the service account.",
        "spec": "What replicas with this account may do.",
    }
    spec_docs = {
        ServiceAccountSpec: {"role": "viewer or operator, in the account's namespace; no access when left out."},
    }
