"""Renders the stored and the applied version of a resource as manifests, for a diff."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from cloudless.core.syntax.labels import APP, DECLARED

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.deploy.fabric import Fabric
    from cloudless.resources import Kind
    from cloudless.resources.document import Document


def to_manifest(kind: Kind, item: Message) -> dict[str, Any]:
    """Returns a stored record's metadata and spec as a manifest dictionary."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.manifest import documents
    from cloudless.resources.document import field_types

    cls = documents.CLASSES[kind.name]
    values = {name: from_proto(getattr(item, name), field_types(cls)[name]) for name in ("metadata", "spec")}
    return _encoded(cls("", 0, **values))


def as_stored(fabric: Fabric, document: Document) -> dict[str, object]:
    """Returns the manifest that applying the document would store."""
    from cloudless.changes.change import Intent
    from cloudless.core.spec import Metadata
    from cloudless.deploy import preview

    name = document.metadata.labels.get(APP)
    intent = Intent(app=Metadata(name, document.metadata.namespace) if name else None, from_files=True)
    after = preview.as_stored(preview.Listed(fabric), document, intent)
    return _encoded(replace(cast(Any, document), metadata=after.metadata, spec=after.spec))


def _encoded(document: Document) -> dict[str, object]:
    """Encodes a document as a manifest, without the annotation that the coordinator derives."""
    from cloudless.manifest import encode

    annotations = {key: value for key, value in document.metadata.annotations.items() if key != DECLARED}
    return encode.document(replace(document, metadata=replace(document.metadata, annotations=annotations)))
