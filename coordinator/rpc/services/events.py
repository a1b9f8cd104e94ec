"""Implements EventService, which lists and watches the events in the state. A watch can resume after any index."""

from collections.abc import AsyncIterator, Callable
from contextlib import closing
from typing import Any, Final

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import in_filter, namespace_or_default, view_visible
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import Call, current
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.rpc.records.listing import PAGE_BYTES_MAX
from cloudless.core.model import Event, Role
from cloudless.errors import Compacted, InvalidArgument

LIMIT_DEFAULT: Final = 500
LIMIT_MAX: Final = 5000
_ALL_OF_ENTRY: Final = 2**31

Matches = Callable[[Event], bool]


class Events(BaseHandlers):
    async def ListEvents(self, request: pb.ListEventsRequest, context: object) -> pb.ListEventsResponse:
        """Returns the newest matching events within the count and size limits, oldest first."""
        if not 0 <= request.limit <= LIMIT_MAX:
            raise InvalidArgument(f"limit must be 0 to {LIMIT_MAX}", reason="BadLimit")
        limit = request.limit or LIMIT_DEFAULT
        matches = _filter(current(), request)
        snapshot = self._backend.store.snapshot
        newest: list[types_pb2.Event] = []
        size_bytes = 0
        for event in snapshot.state.events.newest_first():
            if matches(event):
                message = to_proto(event, types_pb2.Event)
                size_bytes += message.ByteSize()
                if len(newest) == limit or size_bytes > PAGE_BYTES_MAX:
                    break
                newest.append(message)
        return pb.ListEventsResponse(events=reversed(newest), revision=snapshot.index)

    async def WatchEvents(self, request: pb.WatchEventsRequest, context: Any) -> AsyncIterator[pb.WatchEventsResponse]:
        """Streams events from now on (index 0), after a list's revision, or after the last event seen (index and
        sequence). A watch can resume on any coordinator. Raises Compacted if later events may have been dropped."""
        if request.from_index < 0:
            raise InvalidArgument("from_index must not be negative", reason="BadRevision")
        matches = _filter(current(), request)
        snapshot = self._backend.store.snapshot
        past: list[Event] = []
        if request.from_index:
            sequence = request.from_sequence if request.HasField("from_sequence") else _ALL_OF_ENTRY
            past = _after(snapshot.state, (request.from_index, sequence))
        with closing(self._backend.store.watch(max(snapshot.index, request.from_index))) as batches:
            # Signals to a waiting client that it will miss no event from now on.
            await context.send_initial_metadata(())
            for event in past:
                if matches(event):
                    yield _message(event)
            async for batch in batches:
                for event in batch.events:
                    if matches(event):
                        yield _message(event)


def _after(state: State, seen: tuple[int, int]) -> list[Event]:
    """Returns the kept events after `seen` (index, sequence), oldest first. Raises Compacted if some may have been
    dropped."""
    found: list[Event] = []
    for event in state.events.newest_first():
        if (event.index, event.sequence) <= seen:
            return found[::-1]
        found.append(event)
    if len(state.events) >= state.events.limit:
        raise Compacted(
            f"events after index {seen[0]} are no longer all kept",
            reason="EventsCompacted",
            remedy="list the events that are kept and watch from the list's revision",
        )
    return found[::-1]


def _message(event: Event) -> pb.WatchEventsResponse:
    return pb.WatchEventsResponse(event=to_proto(event, types_pb2.Event))


def _filter(call: Call, request: pb.ListEventsRequest | pb.WatchEventsRequest) -> Matches:
    """Filters by namespace, type prefix and resource. Cluster-wide events need the viewer role in every namespace."""
    namespace = None if request.all_namespaces else namespace_or_default(request.namespace)
    prefix, resource = request.type_prefix, request.resource

    def matches(event: Event) -> bool:
        if namespace is None:
            if not call.caller.may(Role.VIEWER, event.namespace or EVERYWHERE):
                return False
        elif event.namespace != namespace:
            return False
        if not event.type.startswith(prefix):
            return False
        if resource.endswith("/"):
            return event.resource.startswith(resource)
        return not resource or event.resource == resource

    return matches


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["EventService"],
    Events,
    (
        Method("ListEvents", view_visible(in_filter), READ, "GET /v1/events"),
        Method("WatchEvents", view_visible(in_filter), READ, "GET /v1/events:watch"),
    ),
)
