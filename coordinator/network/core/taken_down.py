"""Finds the app that explains a missing service: one whose user has taken that service down."""

from __future__ import annotations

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


def app_that_is_down(state: State, ingress: Metadata, service: str) -> str:
    """Returns the name of the app, or "". It is the ingress's own, or one whose name begins that of the service."""
    words = service.split("-")
    for name in (ingress.labels.get(APP, ""), *("-".join(words[:end]) for end in range(len(words), 0, -1))):
        app = state.table(App).get((ingress.namespace, name))
        if app is not None and service in taken_down(app, partial(exists, state, ingress.namespace)):
            return name
    return ""
