"""Calls the standard RPCs of a kind, found by their names.

For a kind `Thing`, the gRPC service has `GetThing` and `DeleteThing` (`namespace`, `name`), `PutThing` (`metadata`,
`spec`, `dry_run`, `expected_revision`), `ListThings`, and optionally `WatchThings`. Each takes a `<method>Request`.
Responses hold the record in the field `thing`, or a page of records in `things`.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from cloudless.api import rpc
from cloudless.api.methods import Paged, Rpc, Streaming, Unary
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.resources import Kind

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2
    from cloudless.resources.document import Document


@dataclass(frozen=True)
class Query:
    """Holds the filter of a list. `namespace` is empty with `all_namespaces`."""

    namespace: str = ""
    all_namespaces: bool = False
    selector: str = ""

    def options(self) -> Any:
        return control_pb2.ListOptions(
            namespace=self.namespace, all_namespaces=self.all_namespaces, label_selector=self.selector
        )


class Watch(NamedTuple):
    """Defines a watch RPC. `request` takes a query and the revision to start from. `item` is the response field with
    the changed record, and `deleted` returns the name of a deleted one."""

    method: Streaming[Any, Any]
    request: Callable[[Query, int], Any]
    item: str
    deleted: Callable[[Any], str]


def fill_spec(document: Any, message: Any) -> None:
    """Copies a document's `metadata` and `spec` into a message."""
    from cloudless.api.v1 import convert

    convert.fill(document.metadata, message.metadata)
    convert.fill(document.spec, message.spec)


@dataclass(frozen=True)
class Stub:
    """Calls one kind's RPCs. Every method raises CloudlessError if the coordinator refuses the call."""

    kind: Kind
    put_verb: str = "Put"

    def items(self, app: App, query: Query) -> tuple[list[Any], int]:
        """Returns all matching records, and the revision to watch from."""
        method: Paged[Any, Any, Any] = getattr(rpc, f"List{self.kind.plural_name}")
        return method.pages(app.client, self._query(method, query))

    def get(self, app: App, namespace: str, name: str) -> Any:
        method = self._method("Get")
        return getattr(method(app.client, self._named(method, namespace, name)), self.kind.singular)

    def put(
        self,
        app: App,
        document: Document,
        *,
        dry_run: bool = False,
        expected_revision: int | None = None,
        allow_wider: bool = False,
    ) -> Any:
        """Writes a document, and returns the response. Raises Conflict if the record's revision is not
        `expected_revision`."""
        from cloudless.deploy.requests import put_request

        method, request = self._method(self.put_verb), put_request(document, verb=self.put_verb)
        if dry_run:
            request.dry_run = True
        if allow_wider and hasattr(request, "allow_wider"):
            request.allow_wider = True
        if expected_revision is not None:
            request.expected_revision = expected_revision
        return method(app.client, request)

    def put_metadata(self, app: App, item: Any, metadata: spec_pb2.Metadata) -> None:
        """Replaces a record's metadata. Raises Conflict if the record has changed since it was read."""
        method = self._method(self.put_verb)
        request = method.request(metadata=metadata, spec=item.spec, expected_revision=item.revision)
        method(app.client, request)

    def delete(self, app: App, namespace: str, name: str, erase_data: bool = False) -> None:
        method = self._method("Delete")
        request = self._named(method, namespace, name)
        if erase_data and hasattr(request, "erase_data"):
            request.erase_data = True
        method(app.client, request)

    def watch(self) -> Watch | None:
        """Returns the `Watch` that describes the kind's watch RPC, or None if it has none."""
        method = getattr(rpc, f"Watch{self.kind.plural_name}", None)
        if method is None:
            return None
        return Watch(
            method,
            lambda query, revision: self._query(method, query, from_revision=revision),
            self.kind.singular,
            lambda message: message.deleted_name,
        )

    def _method(self, verb: str) -> Unary[object, object]:
        method: Unary[Any, Any] = getattr(rpc, f"{verb}{self.kind.name}")
        return method

    def _named(self, method: Rpc[Any, Any], namespace: str, name: str) -> Any:
        """Builds a request that names one resource."""
        return method.request(name=name, **({"namespace": namespace} if self.kind.namespaced else {}))

    def _query(self, method: Rpc[Any, Any], query: Query, **fields: Any) -> object:
        """Builds a list or watch request, which takes its filter either as `options` or as fields of its own."""
        request = method.request(**fields)
        target = request.options if "options" in request.DESCRIPTOR.fields_by_name else request
        for field, value in query.options().ListFields():
            setattr(target, field.name, value)
        return request
