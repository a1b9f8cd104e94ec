"""An app's status, including its routes: an app that runs but whose site does not answer is degraded."""

from __future__ import annotations

from collections.abc import Iterable

from cloudless.coordinator.apps.core.members import Members, belongs, owned
from cloudless.coordinator.apps.core.status import app_status, apps_touched
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.backends import Backends, ingresses_affected
from cloudless.core.replacing import replace
from cloudless.resources.app.model import App, AppStatus


def status_with_routes(backends: Backends, app: App, resources: Members) -> AppStatus:
    status = app_status(backends.state, app, resources)
    if status.phase in ("Running", "Sleeping"):
        for (kind, _), record in owned(resources, app.metadata).items():
            if kind == "Ingress" and (outage := backends.outage(record)):
                return replace(status, phase="Degraded", message="; ".join(filter(None, (outage, status.message))))
    return status


def statuses_touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[tuple[str, str]]:
    changes = tuple(changes)
    routed = [each.metadata for each in ingresses_affected(before, after, changes)]
    owners = (
        key
        for key, app in (after.table(App).items() if routed else ())
        if any(each.namespace == key[0] and belongs(each, app.metadata) for each in routed)
    )
    return sorted({*apps_touched(before, after, changes), *owners})
