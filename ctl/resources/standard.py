"""Builds the `Resource` of a kind from its standard RPCs and its table columns.

The kind's record has `metadata`, `spec`, `revision`, `created_at_ms` and `updated_at_ms`. A kind that differs from
these defaults overrides fields of the result with `dataclasses.replace`.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources.describe import fields
from cloudless.ctl.resources.resource import Column, Resource, default_namespace
from cloudless.ctl.resources.stub import Stub
from cloudless.deploy.versions import to_manifest as to_manifest

NAME_COLUMN: Final = Column("NAME", lambda item, _: item.metadata.name)
AGE_COLUMN: Final = Column("AGE", lambda item, at: age(item.created_at_ms, at.now_ms))


def standard(
    stub: Stub,
    columns: tuple[Column, ...],
    *,
    describe: Callable[[App, Any], Iterator[str]] | None = None,
    status: Callable[[Any], dict[str, Any]] | None = None,
) -> Resource:
    """Builds a kind's Resource. `describe` defaults to the manifest's fields. `status` returns the `status` of `-o
    json` and `-o yaml`."""
    kind = stub.kind

    def data(item: Any) -> dict[str, Any]:
        return with_revision(to_manifest(kind, item), item) | ({"status": status(item)} if status else {})

    return Resource(
        kind,
        columns,
        items=stub.items,
        get=lambda app, name: stub.get(app, default_namespace(app, kind), name),
        name=lambda item: item.metadata.name,
        namespace=lambda item: item.metadata.namespace,
        describe=describe or (lambda _app, item: fields(data(item))),
        data=data,
        watch=stub.watch(),
        stub=stub,
        delete=stub.delete,
        to_manifest=partial(to_manifest, kind),
    )


def with_revision(manifest: dict[str, Any], item: Any) -> dict[str, Any]:
    """Returns the manifest with the record's revision and timestamps in its metadata."""
    times = {"createdAt": instant(item.created_at_ms), "updatedAt": instant(item.updated_at_ms)}
    return manifest | {"metadata": manifest["metadata"] | {"revision": item.revision, **times}}
