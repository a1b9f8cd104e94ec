"""Judges the routes of a revision: those that answered before it must still answer."""

from collections.abc import Collection

from cloudless.changes.backends import routes_answer, services_around
from cloudless.changes.change import Key
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.network.ingress.backends import Backends
from cloudless.resources.ingress.model import Ingress


def watched(before: State, namespace: str, written: Collection[Key], suspects: Collection[str]) -> tuple[str, ...]:
    """Returns the ingresses that answered before the change, and lead to something that it writes. The `suspects` count
    although they did not, because the previous revision may be the cause."""
    state, names = StoredState(before), {name for kind, _, name in written if kind == "Ingress"}
    for _, _, service in services_around(state, written):
        names.update(before.links.find("Ingress", namespace, ("Service", service)))
    existing = (name for name in sorted(names) if (namespace, name) in before.table(Ingress))
    return tuple(name for name in existing if name in suspects or not outage(before, namespace, [name]))


def dead_end(state: State, namespace: str, names: Collection[str]) -> str:
    """Returns why the resources show that one of these ingresses cannot answer; empty if they do not."""
    breaches = routes_answer(StoredState(state), [("Ingress", namespace, name) for name in names])
    return next((str(breach.finding) for breach in breaches), "")


def outage(state: State, namespace: str, names: Collection[str]) -> str:
    """Returns why the proxies get no answer for one of these ingresses; empty if they do."""
    backends = Backends(state)
    ingresses = filter(None, (state.table(Ingress).get((namespace, name)) for name in names))
    return next(filter(None, (backends.outage(ingress, None) for ingress in ingresses)), "")
