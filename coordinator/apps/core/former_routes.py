"""Records the deleted routes of an app in a fabric of log schema 18, whose entries must keep their effect.

From schema 19 on, `audiences` remembers hosts, and takes these records over.
"""

from typing import Final

from cloudless.changes import protection
from cloudless.changes.change import Resource
from cloudless.coordinator.apps.core.history import TABLE
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.transition import Transition
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App, AppRoute
from cloudless.resources.ingress.model import Ingress, IngressSpec

_FORMER_MAX: Final = 50  # of an app


def remember_route(t: Transition, ingress: Ingress) -> None:
    """Records a deleted ingress among its app's former routes. An open route is recorded too while its app has a
    restricted one, or it would return with that restriction."""
    namespace, name = ingress.metadata.namespace, ingress.metadata.name
    app = t.state.table(App).get((namespace, ingress.metadata.labels.get(APP, "")))
    if app is None or versions.level(t.state) != REVISIONS_SCHEMA:
        return
    stored = _resource(ingress)
    bare = stored._replace(spec=IngressSpec(ingress.spec.rules, ingress.spec.default_backend))
    route = AppRoute(
        name, protection.copied(protection.undeclared(stored), source=stored, target=bare).spec, app.current.number
    )
    former = (*(earlier for earlier in app.former_routes if earlier.name != name), route)
    own = (
        _resource(other)
        for key, other in t.state.table(Ingress).items()
        if key[0] == namespace
        and protection.is_restricted(other.spec)
        and other.metadata.labels.get(APP) == app.metadata.name
    )
    restricted = [earlier for earlier in former if protection.is_restricted(earlier.spec)]
    if not (restricted or any(map(protection.undeclared, own))):
        former = ()
    if len(former) > _FORMER_MAX:  # to forget an open one widens nothing
        dropped = next((earlier for earlier in former if earlier not in restricted), former[0])
        former = tuple(earlier for earlier in former if earlier is not dropped)
    if former != app.former_routes:
        t.put(TABLE, replace(app, former_routes=former))


def _resource(ingress: Ingress) -> Resource:
    return Resource("Ingress", ingress.metadata, ingress.spec)
