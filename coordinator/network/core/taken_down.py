"""Finds the app that explains a missing service: one whose user has taken that service down."""

from functools import partial

from cloudless.coordinator.core.state import State
from cloudless.core.service import Service
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App
from cloudless.resources.app.taken_down import taken_down


def exists(state: State, namespace: str, kind: str, name: str) -> bool:
    """Returns whether this Workload or Service exists, and is not being deleted."""
    if kind == "Service":
        return (namespace, name) in state.table(Service)
    record = state.workloads.get((namespace, name))
    return record is not None and not record.deleting


def missing_part(state: State, namespace: str, service: str) -> tuple[str, str] | None:
    """Returns the kind and name of the Service, or else of its workload, if that does not exist."""
    if (record := state.table(Service).get((namespace, service))) is None:
        return "Service", service
    workload = record.spec.workload
    return ("Workload", workload) if workload and not exists(state, namespace, "Workload", workload) else None


def app_that_is_down(state: State, ingress: Metadata, service: str) -> tuple[App, str] | None:
    """Returns the app whose user took this service down, and the removed part's name without the app's prefix; or None.

    The app is the ingress's own, or one whose name begins that of the part.
    """
    if (missing := missing_part(state, ingress.namespace, service)) is None:
        return None
    _, part = missing
    words = part.split("-")
    for name in (ingress.labels.get(APP, ""), *("-".join(words[:end]) for end in range(len(words), 0, -1))):
        app = state.table(App).get((ingress.namespace, name))
        if app is not None and part in taken_down(app, partial(exists, state, ingress.namespace)):
            return app, part.removeprefix(f"{name}-") if app.current.source_type == "compose" else part
    return None
