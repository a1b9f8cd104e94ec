"""Defines the manifest of the VolumeSnapshot kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec, validate_snapshot


@dataclass(frozen=True, slots=True)
class VolumeSnapshotManifest(Document):
    spec: VolumeSnapshotSpec

    kind = registered("VolumeSnapshot")
    validate = validate_snapshot
    field_docs = {"metadata": "Name, namespace and labels of the snapshot.", "spec": "What the snapshot is taken of."}
    spec_docs = {
        VolumeSnapshotSpec: {
            "volume": "Name of a volume in the same namespace. The snapshot is taken once, when the volume is ready."
        },
    }
