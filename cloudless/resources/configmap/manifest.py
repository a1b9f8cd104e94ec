"""Defines ConfigMap manifests."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.configmap.model import ConfigMapSpec, validate_config_map
from cloudless.resources.document import Document


@dataclass(frozen=True, slots=True)
class ConfigMapManifest(Document):
    spec: ConfigMapSpec

    kind = registered("ConfigMap")
    validate = validate_config_map
    field_docs = {"metadata": "Name, namespace and labels of the config map.", "spec": "The values, at most 1 MiB."}
    spec_docs = {
        ConfigMapSpec: {
            "data": "Text values by key.",
            "binary_data": "Binary values by key, in base64.",
            "immutable": "Whether the values can no longer be changed.",
        },
    }
