"""Gives a new route the restrictions that were set by hand on its host, whichever app or client brings it."""

from __future__ import annotations

from cloudless.changes import protection
from cloudless.changes.change import Resource, Stored
from cloudless.changes.surroundings import Surroundings, has_stored_guards
from cloudless.changes.ways import ways_of
from cloudless.core.syntax.labels import DECLARED, DOMAIN


def inheriting(before: Stored, wanted: Resource) -> Resource:
    """Returns the ingress with the restrictions that were set by hand on its new routes' hosts. A route of an app's
    files that has a new host continues the present one to its service."""
    namespace, spec = wanted.metadata.namespace, wanted.spec
    if spec.console or spec.git_webhook or not (wanted.app or has_stored_guards(before, namespace)):
        return wanted
    if not (place := Surroundings(before, namespace, [wanted.app])).has_guards():
        return wanted
    stated, had = wanted, {(way.host, way.path) for ways in place.ways(wanted.key).values() for way in ways}
    for way in (way for way in ways_of(wanted, before.get) if (way.host, way.path) not in had):
        guards, owner = list(place.guards(way.host).values()), wanted.app or wanted.project
        for host in sorted(place.guarded_hosts([way.backend])) if owner and not guards else ():
            routes = (route for route in place.above(host, way.path) if route.backend == way.backend)
            if (route := next(routes, None)) and DOMAIN not in route.resource.metadata.annotations:
                guards += [guard for guard in [place.guards(host)[route.path]] if guard.by_hand and guard.app == owner]
        nearest = max(
            (guard for guard in guards if way.path.startswith(guard.path)), key=lambda g: len(g.path), default=None
        )
        if nearest is not None and nearest.by_hand is not None:
            earlier = wanted._replace(spec=nearest.by_hand)
            missing = [name for name in protection.settings(earlier) if name not in protection.settings(wanted)]
            wanted = protection.keeping(earlier, wanted, missing)
            if DECLARED not in wanted.metadata.annotations:
                wanted = protection.created(wanted, stated=stated)
    return wanted
