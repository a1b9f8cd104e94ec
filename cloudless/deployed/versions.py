"""The stored and the applied version of a resource as manifests, for a diff."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from cloudless.core.syntax.labels import APP

if TYPE_CHECKING:
    from cloudless.manifest import Manifest
    from cloudless.resources import Kind
    from cloudless.resources.document import Document


def to_manifest(kind: Kind, item: Any) -> dict[str, Any]:
    from cloudless.api.v1.convert import from_proto
    from cloudless.manifest import documents, encode
    from cloudless.resources.document import field_types

    cls = documents.CLASSES[kind.name]
    values = {name: from_proto(getattr(item, name), field_types(cls)[name]) for name in ("metadata", "spec")}
    return encode.document(cls("", 0, **values))


def as_stored(document: Document, stored: Any | None) -> dict[str, Any]:
    """The manifest that applying the document over the record `stored` would store."""
    from cloudless.manifest import Manifest, encode

    if stored is not None and document.kind.name == "Volume" and APP in stored.metadata.labels:
        # A Compose volume with `name:` belongs to the app that used it first.
        labels = {**document.metadata.labels, APP: stored.metadata.labels[APP]}
        document = replace(document, metadata=replace(document.metadata, labels=labels))
    after = _workload(document, stored) if isinstance(document, Manifest) else document.with_defaults()
    return encode.document(after)


def _workload(document: Manifest, stored: Any | None) -> Manifest:
    """The workload with its defaults. A stored workload keeps the defaults that it was created with."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core import stored_defaults
    from cloudless.core.rules import defaults
    from cloudless.core.spec import Metadata, WorkloadSpec
    from cloudless.core.translated.registry_logins import with_logins

    metadata, spec = defaults.apply(document.metadata, document.spec)
    if stored is not None:
        before, its_metadata = from_proto(stored.spec, WorkloadSpec), from_proto(stored.metadata, Metadata)
        spec = with_logins(metadata, spec, {each.name for each in before.image_pull_secrets}.__contains__)
        spec = stored_defaults.kept(metadata, spec, asked=document.spec, stored=before, stored_metadata=its_metadata)
    return replace(document, metadata=metadata, spec=spec)
