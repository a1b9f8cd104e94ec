"""Volume manifests."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from cloudless.core.violations import Violation
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.volume.model import VolumeSpec, validate_volume


@dataclass(frozen=True, slots=True)
class VolumeManifest(Document):
    spec: VolumeSpec

    kind = registered("Volume")
    field_docs = {"metadata": "Name, namespace and labels of the volume.", "spec": "Size and location of the volume."}
    spec_docs = {
        VolumeSpec: {
            "size_bytes": (
                "Size, which can only be raised. When left out, the volume starts small and grows as it fills."
            ),
            "node": "Node to create the volume on at once; when left out, the node of the first replica that uses it.",
        },
    }

    def violations(self) -> Iterable[Violation]:
        return validate_volume(self.metadata, self.spec)
