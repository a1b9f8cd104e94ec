"""Checks that every way into a restricted service, or to the data that it served, is at least as restricted.

A way that is not is a bypass. The user may agree to one, and files that state both the guard and the bypass have.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import cache
from typing import NamedTuple

from cloudless.changes.change import Change
from cloudless.changes.surroundings import Surroundings, continued
from cloudless.changes.ways import PORT, ROUTE, Way
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.exposure.audience import of_ingress
from cloudless.exposure.hosts import HostGuard, KnownBypass
from cloudless.wording import listed


class Bypass(NamedTuple):
    guard: HostGuard
    way: Way
    known: KnownBypass  # as a guard remembers it


class Search:
    """Finds the bypasses among the ways to some things. Many hosts may have alike guards, which share the work."""

    def __init__(self, place: Surroundings, things: Collection[str]) -> None:
        self.place, self._wider = place, cache(self._wider_than)
        ways = cache(lambda: list(place.ways_to(things)))
        self._outside = cache(lambda audience: [way for way in ways() if not way.audience.is_within(audience)])

    def _wider_than(self, guard: HostGuard) -> list[tuple[Way, KnownBypass]]:
        """Returns the ways that admit more clients than the guard to something that it serves."""
        found = []
        for way in self._outside(guard.audience):
            shared = self.place.reached(way.backend).intersection(guard.serves)
            if self.place.owner(way) == guard.app:  # a public shop and its private back office have one database
                shared = frozenset(name for name in shared if not name.startswith("data/"))
            is_direct = any(name.startswith(("service/", "workload/", "bucket/")) for name in shared)
            is_apart = not (way.strips or way.path.startswith(guard.path) or guard.path.startswith(way.path))
            if shared and not (is_direct and is_apart):
                volumes = () if is_direct else tuple(sorted({name.partition("/")[2] for name in shared}))
                name = f"port {way.target.partition(':')[2]}" if way.type == PORT else way.host or way.address
                found.append((way, KnownBypass(name, way.path, way.audience, volumes)))
        return found

    def around(self, guard: HostGuard) -> Iterator[Bypass]:
        """Yields the bypasses of a guard. A route is none if another of its host takes the guard's requests."""
        alike = HostGuard(path=guard.path, audience=guard.audience, app=guard.app, serves=guard.serves)
        for way, known in self._wider(alike) if guard.restricts else ():
            others = self.place.above(way.host, guard.path) if way.type == ROUTE and not known.volumes else ()
            if not any(
                len(other.path) > len(way.path) or (other.path == way.path and other.audience.is_within(guard.audience))
                for other in others
                if guard.path.startswith(way.path)
            ):
                yield Bypass(guard, way, known)

    def describe(self, bypass: Bypass) -> str:
        """Returns a message that says what a bypass opens to whom, and which guard admits fewer."""
        guard, way, known = bypass
        names = [workload.metadata.labels.get(COMPOSE_SERVICE) for workload in self.place.workloads(way.backend)]
        what = f"service {names[0]}" if names and names[0] else way.backend
        what = f"the data of volume {listed(known.volumes)}" if known.volumes else what
        admits = "admits" if guard.path in self.place.routes(guard.host) else "admitted"
        return f"{way.address} opens {what} to {way.audience}, although {guard.address} {admits} only {guard.audience}"

    def breaches(self, guard: HostGuard) -> Iterator[Bypass]:
        """Yields the bypasses that lack a kind of restriction, and to which nobody has agreed."""
        for bypass in self.around(guard):
            is_stated = guard.declared and self.place.owner(bypass.way) == guard.app
            is_agreed = is_stated or any(other.agreed and other.covers(bypass.known) for other in guard.bypasses)
            if bypass.way.audience.drops_a_restriction(guard.audience) and not is_agreed:
                yield bypass


class Difference:
    """Compares the surroundings of a change in one namespace, before and after it."""

    def __init__(self, change: Change, namespace: str, apps: Collection[str] = ()) -> None:
        keys = [key for key in change.written if key[1] == namespace]
        found = (resource for key in keys for resource in (change.before.get(key), change.after(key)) if resource)
        apps = {*apps, *(resource.metadata.name if resource.kind == "App" else resource.app for resource in found)}
        self._is_edit = change.intent.is_edit
        self.before = Surroundings(change.before, namespace, apps)
        self.after = Surroundings(change.result, namespace, before=change.before)
        has_guards = self.before.has_guards() or self.after.has_guards()
        things = self.before.near(keys) | self.after.near(keys) if has_guards else set()
        self.hosts = sorted(self.before.guarded_hosts(things) | self.after.guarded_hosts(things))
        self.earlier, self.search = Search(self.before, things), Search(self.after, things)

    def opened(self) -> Iterator[Bypass]:
        """Yields the new bypasses. A new guard had nothing to lose, and neither had one of an app that is restored."""
        seen = set()
        for old in (guard for host in self.hosts for guard in self.before.guards(host).values()):
            guard = old
            if old.path in self.after.routes(old.host) and (new := self.after.guards(old.host).get(old.path)):
                # A route that stays gets the audience that it is given, but no file lifts one that was set by hand.
                is_lifted = old.by_hand is not None and not new.audience.is_within(of_ingress(old.by_hand))
                is_given = old.path in self.before.routes(old.host) and (self._is_edit or not is_lifted)
                guard = continued(old, new if is_given else replace(old, serves=new.serves))
            alike = replace(guard, host="", ingress="")
            is_awaited = all(name.startswith("service/") and not self.before.get(name) for name in old.serves)
            if alike in seen or (is_awaited and self.before.get(f"app/{old.app}")):
                continue
            seen.add(alike)
            found = list(self.search.around(guard))
            known: dict[str, list[KnownBypass]] = {}
            for other in (*guard.bypasses, *(bypass.known for bypass in self.earlier.around(guard))) if found else ():
                known.setdefault(other.name, []).append(other)
            yield from (
                new for new in found if not any(prior.covers(new.known) for prior in known.get(new.known.name, ()))
            )
