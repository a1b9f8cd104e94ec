"""Lists and follows events."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.client._calls.rpcs import call
from cloudless.client._calls.steps import Emit, Feed, Steps, time_limit
from cloudless.core.model import Event
from cloudless.errors import Compacted, InvalidArgument

_LIMIT_MAX: Final = 5_000  # of the API
_WHOLE_ENTRY: Final = 2**31  # a sequence number after every event of a log entry


def query(default: str, namespace: str | None, all_namespaces: bool, type_prefix: str, resource: str) -> dict[str, Any]:
    """Returns the filter fields of an events request, using `default` if no namespace is given."""
    if namespace and all_namespaces:
        raise InvalidArgument("both namespace and all_namespaces are given", remedy="leave out one of them")
    namespace = "" if all_namespaces else namespace or default
    return {"namespace": namespace, "all_namespaces": all_namespaces, "type_prefix": type_prefix, "resource": resource}


def items(asked: Mapping[str, Any], limit: int) -> Steps[list[Event]]:
    response = yield call("ListEvents", limit=limit, **asked)
    return [from_proto(event, Event) for event in response.events]


def watch(asked: Mapping[str, Any], limit: int, timeout_s: float | None) -> Steps[None]:
    """Emits the last `limit` events and then each new one, catching up after interruptions."""
    left_ms = time_limit(timeout_s)
    listed = yield call("ListEvents", limit=limit or 1, **asked)
    place = (listed.revision, _WHOLE_ENTRY)  # the index and sequence number up to which everything was emitted
    for event in listed.events if limit else ():
        yield Emit(from_proto(event, Event))

    def request(_: int) -> Any:
        """Builds the watch request from the last event's position, and ignores the given revision."""
        within = None if place[1] == _WHOLE_ENTRY else place[1]
        return control_pb2.WatchEventsRequest(from_index=place[0], from_sequence=within, **asked)

    feed = Feed(
        "Event",
        "WatchEvents",
        request,
        left_ms=left_ms,
        revision=place[0],
        revision_of=lambda message: message.event.index,
    )
    while True:
        if (message := (yield from feed.next())) is not None:
            place = (message.event.index, message.event.sequence)
            yield Emit(from_proto(message.event, Event))
            continue
        # Old events are dropped first, so one from before the break shows that none since is missing.
        listed = yield call("ListEvents", limit=_LIMIT_MAX, **asked)
        missed = [event for event in listed.events if (event.index, event.sequence) > place]
        if len(missed) == len(listed.events):
            raise Compacted(
                "the watch was interrupted for so long that events may be missing", remedy="start a new watch"
            )
        for event in missed:
            yield Emit(from_proto(event, Event))
        place = (listed.revision, _WHOLE_ENTRY)
