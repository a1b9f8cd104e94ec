"""Implements put, get, list, watch and delete once for every resource kind.

A kind subclasses `KindHandlers`, sets its class attributes, and overrides the steps in which it differs. The names of
its RPCs, routes and response fields follow from its entry in `cloudless.resources.KINDS`.
"""

from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, ClassVar, Literal, Protocol

from google.protobuf.descriptor import ServiceDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from cloudless.api.v1 import control_pb2, spec_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.changes import protection
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing, watching
from cloudless.coordinator.rpc.records.collection import Collection, Derived, no_keys
from cloudless.coordinator.rpc.request_reading import expected_revision, read
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.errors import NotFound
from cloudless.resources import KINDS, Kind


class PutRequest(Protocol):
    metadata: spec_pb2.Metadata
    spec: Any
    expected_revision: int
    dry_run: bool

    def HasField(self, field_name: Literal["expected_revision"]) -> bool: ...  # noqa: N802
    def ByteSize(self) -> int: ...  # noqa: N802


class ListRequest(Protocol):
    options: control_pb2.ListOptions


class WatchRequest(ListRequest, Protocol):
    from_revision: int


class KindHandlers[R, S](BaseHandlers):  # R is the stored record, and S its spec
    service: ClassVar[ServiceDescriptor]
    table: Table[R]
    noun: ClassVar[str]  # the kind's name in error messages, such as "config map"
    spec_type: type[S]
    validate: Callable[[Metadata, S], Iterable[Violation]]  # a staticmethod
    put_command: Callable[[Metadata, S, int | None], Command]
    delete_command: Callable[..., Command]  # takes the namespace and the name

    dotted_names: ClassVar[bool] = False
    write_access: ClassVar[access.Rule | None] = None  # for put and delete; None: operator in the namespace
    more_put_routes: ClassVar[tuple[str, ...]] = ()
    derived: Derived = staticmethod(no_keys)  # for watches: the records whose status depends on changes of other kinds

    @classmethod
    def servicer(cls, *more: Method) -> Servicer:
        """Declares the five RPCs, and `more` for the subclass's own handlers."""
        kind = cls._kind()
        one, many, path = kind.name, kind.plural_name, f"/v1/{kind.plural}"
        may_put = cls.write_access or access.operate(access.in_metadata)
        may_delete = cls.write_access or access.operate(access.in_namespace)
        may_get, may_list = access.view(access.in_namespace), access.view_visible(access.in_options)
        methods = (
            Method(f"Put{one}", may_put, WRITE, f"PUT {path}/{{name}}", handler="put", http_also=cls.more_put_routes),
            Method(f"Get{one}", may_get, READ, f"GET {path}/{{name}}", handler="get"),
            Method(f"List{many}", may_list, READ, f"GET {path}", handler="list_page"),
            Method(f"Watch{many}", may_list, READ, f"GET {path}:watch", handler="watch"),
            Method(f"Delete{one}", may_delete, WRITE, f"DELETE {path}/{{name}}", handler="delete"),
        )
        return Servicer(cls.service, cls, (*methods, *more))

    @classmethod
    def _kind(cls) -> Kind:
        return next(kind for kind in KINDS if kind.singular == cls.table.kind)

    def __init__(self, backend: Backend) -> None:
        super().__init__(backend)
        self._collection = Collection.of(self.table, derived=self.derived)
        self.kind = self._kind()
        one, many = self.kind.name, self.kind.plural_name
        self._responses: dict[str, Callable[..., Message]] = {
            verb: GetMessageClass(self.service.methods_by_name[verb + name].output_type)
            for verb, name in (("Put", one), ("Get", one), ("List", many), ("Watch", many), ("Delete", one))
        }
        record = self.service.methods_by_name["Get" + one].output_type.fields_by_name[self.kind.singular]
        assert record.message_type is not None
        self._message_type = GetMessageClass(record.message_type)

    async def put(self, request: PutRequest, context: Any) -> Message:
        """Parses the request, merges it with stored settings, writes the record and returns the response."""
        metadata, spec = await read(request, self.parse)
        if self.kind.name in protection.KINDS and self._backend.staged is None:
            await self._backend.store.read_barrier()  # a schedule may just have been set through another coordinator
        metadata, spec = self._backend.merged(self.kind.name, metadata, spec)
        result, state = await self.write(request, metadata, spec)
        if self._backend.staged is not None:  # nobody reads the record, whose status may be expensive
            return self._responses["Put"](changed=result.changed)
        response: Message = await self.put_response(metadata, spec, result, state)
        return response

    async def get(self, request: access.Named, context: object) -> Message:
        state = self._backend.state
        return await self._response("Get", state, self.find(state, request))

    async def list_page(self, request: ListRequest, context: object) -> Message:
        """Returns one page of the records that match the request and that the caller may see."""
        snapshot, query = self._backend.store.snapshot, self._query(request)
        page = await self.compute(
            current().caller.share,
            lambda: listing.page(self._collection, snapshot, query, request.options, self.renderer(snapshot.state)),
        )
        return self._responses["List"](
            **{self.kind.plural: page.items}, next_page_token=page.next_page_token, revision=page.revision
        )

    async def watch(self, request: WatchRequest, context: object) -> AsyncIterator[Message]:
        query = self._query(request)
        events = watching.watch(self._backend.store, self._collection, query, from_revision=request.from_revision)
        async for event in events:
            if isinstance(event, watching.Present):
                yield await self._response("Watch", event.state, event.item, revision=event.revision)
            elif isinstance(event, watching.Synced) or self.is_listed(event.key[1]):
                yield self._responses["Watch"](**event.fields())

    async def delete(self, request: access.Named, context: Any) -> Message:
        # The apply function decides whether the record exists, so a retry gets the result of the first attempt.
        await self._backend.write(self.deletion(request))
        return self._responses["Delete"]()

    # The steps that a kind may override.

    def parse(self, request: PutRequest) -> tuple[Metadata, S]:
        """Converts and validates a put. Must be pure, because a large request is parsed in the work pool."""
        metadata = defaults.metadata_of(from_proto(request.metadata, Metadata))
        spec = from_proto(request.spec, self.spec_type)
        refuse_violations(self.validate(metadata, spec))
        return metadata, spec

    async def write(self, request: PutRequest, metadata: Metadata, spec: S) -> tuple[ApplyResult, State]:
        """Commits or dry-runs the put command, and returns its result with the resulting state."""
        command = self.put_command(metadata, spec, expected_revision(request))
        return await self._backend.write_or_dry_run(command, dry_run=request.dry_run)

    def deletion(self, request: access.Named) -> Command:
        return self.delete_command(*self.key(request))

    def key(self, request: access.Named) -> Key:
        """Returns the request's namespace and name. Raises InvalidArgument (InvalidSpec)."""
        metadata = Metadata(request.name, access.namespace_or_default(request.namespace))
        refuse_violations(validate_metadata(metadata, dotted=self.dotted_names))
        return metadata.namespace, metadata.name

    def not_found(self, namespace: str, name: str) -> NotFound:
        return listing.not_found(self.noun, name, namespace, reason=f"{self.kind.name}NotFound")

    def is_listed(self, name: str) -> bool:
        """Returns whether lists and watches include the record of this name."""
        return True

    def with_status(self, state: State, record: R) -> R:
        """Returns the record with the parts of its status that are computed when it is read."""
        return record

    def renderer(self, state: State) -> Callable[[R], Message]:
        """Converts the records of one state to messages. Override it to share work between the records of a page, or
        for a message with fields that the record lacks."""
        return lambda record: to_proto(self.with_status(state, record), self._message_type)

    async def compute[T](self, share: str, function: Callable[[], T]) -> T:
        """Runs the rendering of a record or a page. A kind whose status is expensive uses the work pool."""
        return function()

    # For the handlers of subclasses.

    def find(self, state: State, request: access.Named) -> R:
        """Returns the record that the request names, or raises `NotFound`."""
        key = self.key(request)
        if (record := state.table(self.table.record).get(key)) is None:
            raise self.not_found(*key)
        return record

    async def put_response(self, metadata: Metadata, spec: Any, result: ApplyResult, state: State) -> Any:
        """Returns the Put response with the stored record, or one rebuilt if it has been deleted since."""
        record = state.table(self.table.record).get((metadata.namespace, metadata.name))
        if record is None:  # another call has deleted it already
            record_type: Callable[..., R] = self.table.record
            record = record_type(metadata, spec, revision=result.revision)
        return await self._response("Put", state, record, changed=result.changed)

    async def _response(self, verb: str, state: State, record: R, **fields: object) -> Message:
        message = await self.compute(self.table.metadata(record).namespace, lambda: self.renderer(state)(record))
        return self._responses[verb](**{self.kind.singular: message}, **fields)

    def _query(self, request: ListRequest) -> listing.Query[R]:
        return listing.query(current(), request.options, where=lambda record: self.is_listed(self.table.key(record)[1]))
