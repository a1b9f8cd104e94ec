"""Fetches and formats the recent events that `describe` shows for a resource."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import rows

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

EVENTS_SHOWN: Final = 20


def recent_events(app: App, namespace: str, resource: str, limit: int = EVENTS_SHOWN) -> list[types_pb2.Event]:
    """Fetches up to `limit` events of the resource; an empty namespace searches all namespaces."""
    request = control_pb2.ListEventsRequest(
        namespace=namespace, all_namespaces=not namespace, resource=resource, limit=limit
    )
    return list(rpc.ListEvents(app.client, request).events)


def event_lines(events: Sequence[types_pb2.Event], now_ms: int) -> list[str]:
    cells = [[age(event.time_ms, now_ms), event.type, event.description] for event in events]
    return rows(["AGE", "TYPE", "DESCRIPTION"], cells)
