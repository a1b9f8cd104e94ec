"""EventService of `FakeControl`."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from collections.abc import Iterator
from typing import Any

from cloudless.api.v1 import control_pb2
from cloudless.testing.fake_control.handlers import Handlers


class EventHandlers(Handlers):
    def _event_shown(self, request: Any, event: Any) -> bool:
        if not request.all_namespaces and event.namespace != (request.namespace or "default"):
            return False
        resource = request.resource
        named = resource in ("", event.resource) or (resource.endswith("/") and event.resource.startswith(resource))
        return bool(named and event.type.startswith(request.type_prefix))

    def _ListEvents(self, request: Any) -> Any:
        rows = [event for event in self._c.events if self._event_shown(request, event)]
        return control_pb2.ListEventsResponse(events=rows[-(request.limit or 500) :], revision=self._c.revision)

    def WatchEvents(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("WatchEvents", request, context)
        position = 0
        watching = control.watching(context)
        while True:
            with control.lock:
                while position >= len(control.events) and watching():
                    control.lock.wait(0.05)
                if not watching():
                    return
                rows, position = control.events[position:], len(control.events)
            for event in rows:
                within = request.HasField("from_sequence") and event.index == request.from_index
                newer = event.index > request.from_index or (within and event.sequence > request.from_sequence)
                if newer and self._event_shown(request, event):
                    yield control_pb2.WatchEventsResponse(event=event)
