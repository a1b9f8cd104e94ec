"""Derives an app's status with its routes: an app that runs but whose site does not answer is degraded."""

from collections.abc import Iterable

from cloudless.coordinator.apps.core.members import Namespace, owned
from cloudless.coordinator.apps.core.status import app_status, apps_touched
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.backends import Backends, namespaces_affected
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App, AppStatus
from cloudless.resources.volume.model import PersistentVolume


def status_with_routes(backends: Backends, app: App, resources: Namespace) -> AppStatus:
    """Returns the app's status, changed to Degraded if it runs or sleeps and a route has an outage."""
    status = app_status(backends.state, app, resources)
    if status.phase in ("Running", "Sleeping"):
        own = owned(resources, app.metadata)
        services = {name for kind, name in own if kind == "Service"}
        routes = resources.linked([("Service", name) for name in services], ["Ingress"])
        for name, record in sorted((own | routes).items()):
            # Of an ingress that is not its own, only the routes to its services count.
            if name[0] == "Ingress" and (outage := backends.outage(record, None if name in own else services)):
                return replace(status, phase="Degraded", message="; ".join(filter(None, (outage, status.message))))
    return status


def statuses_touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[tuple[str, str]]:
    """Returns the apps whose status may have changed with these changes, including those of routes and volumes."""
    changes = tuple(changes)
    namespaces = namespaces_affected(before, after, changes)
    routed = (key for key in (after.table(App) if namespaces else ()) if key[0] in namespaces)
    volumes = (
        after.table(PersistentVolume).get((change.namespace, change.key))
        for change in changes
        if change.kind == "volume"
    )
    owners = {(volume.metadata.namespace, volume.metadata.labels.get(APP, "")) for volume in volumes if volume}
    return sorted({*apps_touched(before, after, changes), *routed, *(key for key in owners if key in after.table(App))})
