"""Implements get, list, watch and delete for any kind, from the names and fields of its standard RPCs."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from cloudless.api.v1.convert import from_proto
from cloudless.client._calls.resuming import list_options
from cloudless.client._calls.rpcs import Rpc, call, rpcs
from cloudless.client._calls.steps import Emit, Feed, Steps, all_pages, time_limit
from cloudless.client._results import Change
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.resources import KINDS, NODE, WORKLOAD, Kind

T = TypeVar("T")

REPLICA = Kind("Replica", "replicas")


def kind_of(cls: type) -> Kind:
    """Returns the kind whose get RPC returns this domain class."""
    for kind in (*KINDS, WORKLOAD):
        record = rpcs()[f"Get{kind.name}"].descriptor.output_type.fields_by_name[kind.singular].message_type
        if record.name == getattr(cls, "__name__", "") and hasattr(cls, "__dataclass_fields__"):
            return kind
    raise InvalidArgument(
        f"{cls!r} is not the domain class of a resource kind",
        remedy="pass a class such as cloudless.resources.configmap.model.ConfigMap",
    )


@dataclass(frozen=True)
class Collection(Generic[T]):
    """Provides the operations on the resources of one kind. `namespace` is the client's default."""

    kind: Kind
    cls: type[T]
    namespace: str

    def namespace_of(self, namespace: str | None) -> str:
        """Returns the namespace of a single resource: the given one, else the default, or "" for a fabric-wide one."""
        return namespace or ("" if self.kind.namespace_optional else self.namespace)

    def decode(self, record: Any) -> T:
        return from_proto(record.node if self.kind is NODE else record, self.cls)

    def get(self, name: str, namespace: str | None = None) -> Steps[T]:
        response = yield call(f"Get{self.kind.name}", **self._named(name, namespace))
        return self.decode(getattr(response, self.kind.singular))

    def delete(self, name: str, namespace: str | None) -> Steps[None]:
        yield call(f"Delete{self.kind.name}", **self._named(name, namespace))

    def items(self, namespace: str | None, all_namespaces: bool, selector: str, **fields: Any) -> Steps[list[T]]:
        rpc = rpcs()[f"List{self.kind.plural_name}"]
        request = self._query(rpc, namespace, all_namespaces, selector, **fields)
        records = yield from all_pages(rpc.service, rpc.name, request, self.kind.plural)
        return [self.decode(record) for record in records]

    def feed(
        self,
        namespace: str | None,
        all_namespaces: bool,
        selector: str,
        left_ms: Callable[[], int] | None,
        **fields: Any,
    ) -> Feed:
        """Returns a resumable watch of the kind, and raises FailedPrecondition if it has no watch RPC."""
        rpc = rpcs().get(f"Watch{self.kind.plural_name}")
        if rpc is None:
            raise FailedPrecondition(f"{self.kind.plural} cannot be watched", reason="NoWatch", remedy="list them")

        def request(revision: int) -> Any:
            return self._query(rpc, namespace, all_namespaces, selector, from_revision=revision, **fields)

        return Feed(rpc.service, rpc.name, request, left_ms=left_ms)

    def watch(
        self, namespace: str | None, all_namespaces: bool, selector: str, timeout_s: float | None, **fields: Any
    ) -> Steps[None]:
        """Emits a `Change` for each change of the resources. It remembers what it has reported, so that it can drop
        repeats, and can report the deletions that happened while it could not resume."""
        feed = self.feed(namespace, all_namespaces, selector, time_limit(timeout_s), **fields)
        known: dict[Hashable, T] = {}
        unconfirmed: dict[Hashable, None] = {}  # known, and not yet in the list that started over
        while True:
            message = yield from feed.next()
            if message is None:
                unconfirmed = dict.fromkeys(known)
            elif message.HasField(self.kind.singular):
                item: Any = self.decode(getattr(message, self.kind.singular))
                key = item.id if self._has_ids else (item.metadata.namespace, item.metadata.name)
                unconfirmed.pop(key, None)
                before, known[key] = known.get(key), item
                if item != before:
                    yield Emit(Change("added" if before is None else "modified", item))
            elif message.synced:
                for gone in unconfirmed:
                    yield Emit(Change("deleted", known.pop(gone)))
                unconfirmed = {}
            else:
                key = message.deleted_id if self._has_ids else (message.deleted_namespace, message.deleted_name)
                if key in known:
                    yield Emit(Change("deleted", known.pop(key)))

    @property
    def _has_ids(self) -> bool:
        return self.kind in (NODE, REPLICA)

    def _named(self, name: str, namespace: str | None) -> dict[str, str]:
        """Returns the request fields that identify one resource."""
        scope = {"namespace": self.namespace_of(namespace)} if self.kind.namespaced else {}
        return {"id" if self._has_ids else "name": name, **scope}

    def _query(
        self, rpc: Rpc[object, object], namespace: str | None, all_namespaces: bool, selector: str, **fields: object
    ) -> Any:
        """Returns the RPC's request with the namespace and label selector set."""
        if namespace and all_namespaces:
            raise InvalidArgument("both namespace and all_namespaces are given", remedy="leave out one of them")
        request = rpc.request(**fields)
        options = list_options(request)
        options.label_selector = selector
        if self.kind.namespaced:
            options.all_namespaces = all_namespaces
            options.namespace = "" if all_namespaces else namespace or self.namespace
        return request
