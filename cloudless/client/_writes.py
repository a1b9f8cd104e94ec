"""Creates and updates resources, from manifests or domain objects."""

from __future__ import annotations

import dataclasses
import warnings
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from cloudless.api import rpc
from cloudless.client._calls.steps import Call, Steps
from cloudless.client._collection import Collection
from cloudless.client._results import Applied, Manifests
from cloudless.deploy.fabric import Fabric, check_schemas
from cloudless.deploy.requests import put_request, workload_batches
from cloudless.errors import InvalidArgument, from_code
from cloudless.resources import WORKLOAD

if TYPE_CHECKING:
    from cloudless.resources.document import Document

T = TypeVar("T")

_PROGRAM = "client library"


def apply(send: Callable[[Call], Any], manifests: Sequence[Manifests], namespace: str, **options: Any) -> list[Applied]:
    """Applies the manifests with notes as Python warnings, and returns how each resource changed."""
    from cloudless.client import _apply  # the parser is slow to load

    def show(text: str) -> None:
        warnings.warn(text.partition(": ")[2], stacklevel=1)

    return _apply.apply(Fabric(send=send, show=show, namespace=namespace, program=_PROGRAM), manifests, **options)


def put(collection: Collection[T], resource: T, *, allow_wider: bool = False) -> Steps[T]:
    """Creates or updates the resource, guarded by its revision if it has one, and returns it as stored."""
    from cloudless.manifest.documents import CLASSES

    kind = collection.kind
    given: Any = resource
    if not isinstance(resource, collection.cls):
        raise InvalidArgument(f"expected a {collection.cls.__name__}, got a {type(resource).__name__}")
    if not hasattr(given, "spec"):
        raise InvalidArgument(f"a {collection.cls.__name__} object does not hold its contents", remedy="use apply()")
    metadata = dataclasses.replace(given.metadata, namespace=collection.namespace_of(given.metadata.namespace))
    cls: Any = CLASSES[kind.name]
    document = cls("this request", 0, metadata, given.spec)
    if kind is WORKLOAD and not given.revision:  # only the batch call both creates and updates
        yield from _check_schemas(document)
        batch = next(workload_batches([document], dry_run=False))
        batch.allow_wider = allow_wider
        (done,) = (yield from rpc.ApplyWorkloads.steps(batch)).outcomes
        if done.error_code:
            message = f"workload/{done.name}: {done.error_message}"
            raise from_code(done.error_code, message, reason=done.error_reason, remedy=done.error_remedy)
        return (yield from collection.get(metadata.name, metadata.namespace))
    return (yield from put_document(collection, document, revision=given.revision, allow_wider=allow_wider))


def put_document(
    collection: Collection[T], document: Document, *, revision: int = 0, allow_wider: bool = False
) -> Steps[T]:
    """Checks schemas, writes the document with its kind's Put or Update RPC, and returns the resource."""
    yield from _check_schemas(document)
    verb = "Update" if document.kind is WORKLOAD else "Put"
    request = put_request(document, verb=verb)
    if revision:
        request.expected_revision = revision
    if allow_wider and hasattr(request, "allow_wider"):
        request.allow_wider = True
    response = yield getattr(rpc, f"{verb}{document.kind.name}").call(request)
    return collection.decode(getattr(response, document.kind.singular))


def _check_schemas(document: Document) -> Steps[None]:
    """Raises if the coordinators' schema is too old for the document."""
    if document.required_schema():
        members = (yield from rpc.ListCoordinators.steps(rpc.ListCoordinators.request())).coordinators
        check_schemas(members, document, program=_PROGRAM)
