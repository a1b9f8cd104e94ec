"""Defines how events are listed and shown."""

from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.describe import fields
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

EVENTS_MAX: Final = 1000


def _list_events(app: App, query: Query) -> tuple[list[types_pb2.Event], int]:
    """Fetches events up to a limit, and returns them with the revision."""
    request = control_pb2.ListEventsRequest(
        namespace=query.namespace, all_namespaces=query.all_namespaces, limit=EVENTS_MAX
    )
    answer = rpc.ListEvents(app.client, request)
    return list(answer.events), answer.revision


def event_name(event: types_pb2.Event) -> str:
    """Returns the event's identifier, `index.sequence`."""
    return f"{event.index}.{event.sequence}"


def _get_event(app: App, name: str) -> object:
    """Returns the event of any namespace whose name is or starts with `name`."""
    events, _ = _list_events(app, Query(all_namespaces=True))
    return by_prefix(events, event_name, name, "event")


EVENT_COLUMNS: Final = (
    Column("AGE", lambda e, at: age(e.time_ms, at.now_ms)),
    Column("SEVERITY", lambda e, _: field_word(e, "severity")),
    Column("TYPE", lambda e, _: e.type),
    Column("RESOURCE", lambda e, _: e.resource),
    Column("DESCRIPTION", lambda e, _: e.description),
    Column("ACTOR", lambda e, _: e.actor, wide=True),
    Column("INDEX", lambda e, _: event_name(e), wide=True),
    Column("REQUEST", lambda e, _: e.request_id, wide=True),
)

EVENT: Final = Resource(
    kinds.EVENT,
    EVENT_COLUMNS,
    _list_events,
    _get_event,
    event_name,
    lambda _app, event: fields(plain(event)),
    namespace=lambda e: e.namespace,
    has_labels=False,
)
