"""Reports the `VOLUME`s of Compose services that got no persistent volume. They are known only once a node starts the
image."""

from collections.abc import Collection

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.ctl.app import App


def warn_of_ephemeral(app: App, keys: Collection[tuple[str, str]]) -> None:
    """Warns of image volumes that stay ephemeral, from the coordinator's event, which holds until the workload changes
    again."""
    for namespace in sorted({namespace for namespace, _ in keys}):
        request = control_pb2.ListEventsRequest(namespace=namespace, type_prefix="workload.")
        events = rpc.ListEvents(app.client, request).events
        latest = {event.resource: event for event in events if event.type in ("workload.created", "workload.updated")}
        for name in sorted(name for scope, name in keys if scope == namespace):
            event = latest.get(f"workload/{namespace}/{name}")
            if event is not None and event.severity == types_pb2.SEVERITY_WARNING:
                app.note_once(f"warning: workload/{name}: {event.description}")
