"""Carries the restrictions that were set by hand from one route of an app to its successor.

The name of a Compose route follows from its host and path, and `compose down` deletes it, so a merge by name would
open it. An app therefore remembers the routes that it has lost.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from cloudless.changes import protection
from cloudless.changes.change import Resource, Stored
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import DECLARED, DOMAIN

FORMER_MAX: Final = 50  # of an app


class Route(NamedTuple):
    host: str
    path: str
    target: str  # a service or a bucket

    def covers(self, other: Route) -> bool:
        """Whatever their hosts."""
        return self.target == other.target and self.has_path_of(other)

    def has_path_of(self, other: Route) -> bool:
        return (other.path or "/").startswith(self.path)


def routes_of(spec: Any) -> Iterator[Route]:
    for each in spec.rules:
        yield Route(each.host, each.path, f"bucket/{each.bucket.name}" if each.bucket else each.service)
    if spec.default_backend:
        yield Route("", "", spec.default_backend.service)


def to_remember(ingress: Resource) -> Any:
    """Its routes, with only the restrictions that its source would not bring back."""
    bare = type(ingress.spec)(rules=ingress.spec.rules, default_backend=ingress.spec.default_backend)
    return protection.copied(protection.undeclared(ingress), source=ingress, target=ingress._replace(spec=bare)).spec


def inheriting(before: Stored, wanted: Resource) -> Resource:
    """A new ingress, with the restrictions that were set by hand on the routes that it takes the place of."""
    if not (wanted.app or wanted.project):
        return wanted
    earlier = list(_earlier(before, wanted))
    if not any(protection.is_restricted(each.spec) for each, _ in earlier):
        return wanted
    for route in routes_of(wanted.spec):
        if (predecessor := _predecessor(route, earlier)) is not None:
            stated = protection.settings(wanted)
            wanted = protection.keeping(predecessor, wanted, [e for e in _by_hand(predecessor) if e not in stated])
    return wanted


def _earlier(before: Stored, wanted: Resource) -> Iterator[tuple[Resource, bool]]:
    """The present routes and then the former ones, newest first. With each, whether a new host may replace it."""
    namespace = wanted.metadata.namespace
    present = {
        each.metadata.name: each
        for each in before.all("Ingress", namespace)
        if (each.project == wanted.project if wanted.project else each.app == wanted.app)
    }
    yield from ((present[name], True) for name in sorted(present))
    if wanted.app:
        domains = (each for each in before.all("Ingress", namespace) if DOMAIN in each.metadata.annotations)
        yield from ((each, False) for each in domains if each.app == wanted.app)
    if not wanted.app or (app := before.get(("App", namespace, wanted.app))) is None:
        return
    for each in (each for each in reversed(app.spec.former_routes) if each.name not in present):
        metadata = replace(wanted.metadata, name=each.name, annotations={DECLARED: ""})
        yield Resource("Ingress", metadata, each.spec), each.revision == app.spec.current.number


def _predecessor(route: Route, earlier: Iterable[tuple[Resource, bool]]) -> Resource | None:
    """The one that got these requests, whose service may have had another name. For a new host it cannot be known, so
    a restricted one to the same target is preferred."""
    ranked = (
        ((is_same := each.host == route.host, len(each.path), not is_same and bool(_by_hand(ingress))), ingress)
        for ingress, is_recent in earlier
        for each in routes_of(ingress.spec)
        if (each.has_path_of(route) if each.host == route.host else is_recent and each.covers(route))
    )
    return max(ranked, key=lambda each: each[0], default=((), None))[1]


def _by_hand(ingress: Resource) -> list[str]:
    """Of a route of an earlier release that is not known, and the files may mean a new route to be open."""
    is_known = protection.is_restricted(ingress.spec) and DECLARED in ingress.metadata.annotations
    return protection.undeclared(ingress) if is_known else []
