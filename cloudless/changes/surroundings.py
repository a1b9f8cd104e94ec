"""Follows each way in to what it reaches, and finds the guards of that: the restricted routes, present or remembered.

What is reached has a name such as `service/web`, `workload/web`, `bucket/files` or `volume/data`. `snapshot/data` is a
copy of that volume, and `data/data` is that volume behind any workload of the app, such as its database.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from functools import cache

from cloudless.changes import protection
from cloudless.changes.backends import behind, services_of
from cloudless.changes.change import Key, Resource, Stored
from cloudless.changes.links import AUDIENCE, GUARDED, HOST
from cloudless.changes.ways import ROUTE, Way, ways_of
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, DECLARED, RESTRICTED_BY
from cloudless.exposure.hosts import HostGuard


class Surroundings:
    """Answers queries about one namespace of one state. `apps` may hold deleted routes from an earlier release."""

    def __init__(self, state: Stored, namespace: str, apps: Iterable[str] = (), before: Stored | None = None) -> None:
        """Sets up cached lookups for the namespace, and builds guards from the apps' former routes."""
        self.state, self.namespace, self._before = state, namespace, before or state
        self._configs = cache(lambda: list(state.all("ProxyConfig", namespace)))
        self.ways, self.routes, self.guards = cache(self._ways), cache(self._routes), cache(self._guards)
        self.reached, self.workloads = cache(self._reached), cache(self._workloads)
        self.former = defaultdict[str, dict[str, HostGuard]](dict)
        for app in filter(None, (self.get(f"app/{name}") for name in sorted(apps) if name)):
            volumes = {f"volume/{member.name}" for member in app.spec.current.members if member.kind == "Volume"}
            for route in app.spec.former_routes:
                metadata = Metadata(route.name, namespace, {APP: app.metadata.name}, {DECLARED: ""})
                for way in ways_of(Resource("Ingress", metadata, route.spec), state.get):
                    self.former[way.host][way.path] = self._guard(way, volumes)

    def get(self, thing: str) -> Resource | None:
        """Returns the namespace's resource that `kind/name` refers to, or None."""
        kind, _, name = thing.partition("/")
        return self.state.get((kind.title(), self.namespace, name))

    def _linked(self, kind: str, links: Iterable[tuple[str, str]]) -> list[Resource]:
        """Returns the resources of a kind that have any of the links, sorted by key."""
        found = {
            resource.key: resource for link in set(links) for resource in self.state.linked(kind, self.namespace, link)
        }
        return [found[key] for key in sorted(found)]

    def _ways(self, key: Key) -> dict[str, list[Way]]:
        """Returns the ways in that a resource opens, grouped by host."""
        by_host = defaultdict[str, list[Way]](list)
        for way in ways_of(self.state.get(key), self.state.get, self._configs):
            by_host[way.host].append(way)
        return by_host

    def _routes(self, host: str) -> dict[str, list[Way]]:
        """Returns the ways in of all ingresses for a host, grouped by path."""
        by_path = defaultdict[str, list[Way]](list)
        for ingress in self._linked("Ingress", [(HOST, host)]):
            for way in self.ways(ingress.key).get(host, ()):
                by_path[way.path].append(way)
        return dict(by_path)

    def above(self, host: str, path: str) -> list[Way]:
        """Returns the routes of a host whose path is the start of this one, the longest first."""
        return [way for end in range(len(path), 0, -1) for way in self.routes(host).get(path[:end], ())]

    def _workloads(self, backend: str) -> list[Resource]:
        """Returns the workloads behind a `service/NAME` or `workload/NAME` backend."""
        if (found := self.get(backend) if backend.startswith(("service/", "workload/")) else None) is None:
            return []
        return [found] if found.kind == "Workload" else list(behind(self.state, found))

    def _with_siblings(self, workloads: list[Resource]) -> list[Resource]:
        """Returns the workloads together with all others of their apps or Compose projects."""
        owners = [
            (APP, workload.app) if workload.app else (COMPOSE_PROJECT, workload.project) for workload in workloads
        ]
        return [*workloads, *self._linked("Workload", (owner for owner in owners if owner[1]))]

    def _volumes(self, workloads: Iterable[Resource]) -> set[str]:
        """Returns the volumes that the workloads mount, and as `snapshot/NAME` the originals of restored ones."""
        names, found = set[str](), set[str]()
        for workload in workloads:
            for volume in (volume for volume in workload.spec.volumes if volume.persistent):
                own = (f"{volume.name}-{workload.metadata.name}-{n}" for n in range(workload.spec.replicas or 1))
                names.update([volume.persistent.name] if volume.persistent.name else own)
        for first in names:
            found.add(f"volume/{first}")
            name = first
            while (name := self._origin(name)) and f"snapshot/{name}" not in found:
                found.add(f"snapshot/{name}")
        return found

    def _origin(self, name: str) -> str:
        """Returns the volume that this one was cloned or restored from, or an empty string."""
        stored, volume = self._before.get(("Volume", self.namespace, name)), self.get(f"volume/{name}")
        if origin := (volume and volume.origin) or (stored and stored.origin):
            return origin
        source = volume.spec.source.snapshot if volume and volume.spec.source else ""
        snapshot = self.state.get(("VolumeSnapshot", self.namespace, source)) if source else None
        return snapshot.spec.volume if snapshot else ""

    def _reached(self, backend: str) -> frozenset[str]:
        """Returns the names of all that a backend leads to: itself, its workloads, their volumes and the app's data."""
        workloads = self.workloads(backend)
        data = (f"data/{name.partition('/')[2]}" for name in self._volumes(self._with_siblings(workloads)))
        return frozenset((backend, *map(str, workloads), *self._volumes(workloads), *data))

    def owner(self, way: Way) -> str:
        """Returns the app or Compose project of the workload behind a way, or else of the way's resource."""
        first = next(iter(self.workloads(way.backend)), way.resource)
        return first.app or first.project

    def _guard(self, way: Way, more: Iterable[str] = ()) -> HostGuard:
        """Returns the guard of a route: its address, audience and owner, and the resources that it serves."""
        ingress, serves, app = way.resource, {*self.reached(way.backend), *more}, self.owner(way)
        serves |= {name.replace("volume", "snapshot", 1) for name in serves if name.startswith("volume/")}
        by_hand = protection.by_hand(ingress)
        is_beside = by_hand or RESTRICTED_BY in ingress.metadata.annotations or app != (ingress.app or ingress.project)
        fields = way.host, way.path, way.audience, by_hand, not is_beside, app, ingress.metadata.name
        return HostGuard(*fields, tuple(sorted(serves)))

    def _guards(self, host: str) -> dict[str, HostGuard]:
        """Returns a guard for each path that the host has or had. Of routes with one path, a restricted one counts."""
        record = self.state.get((AUDIENCE, self.namespace, host))
        found = self.former.get(host, {}) | {guard.path: guard for guard in (record.spec.guards if record else ())}
        for path, ways in self.routes(host).items():
            guards = [self._guard(way) for way in ways if way.backend]
            if guard := max(guards, key=lambda guard: guard.restricts, default=None):
                found[path] = continued(found.get(path), guard)
        return found

    def near(self, keys: Collection[Key]) -> set[str]:
        """Returns what these resources lead to, with whatever else leads to the same data."""
        things = {f"{key[0].lower()}/{key[2]}" for key in keys if key[0] in ("Service", "Workload", "Volume", "Bucket")}
        for key in (key for key in keys if key[0] == "Ingress"):
            things |= {way.backend for ways in self.ways(key).values() for way in ways if way.backend}
        return self.sharing(things.union(*map(self.reached, things)))

    def sharing(self, things: Collection[str]) -> set[str]:
        """Returns these things, with the workloads and services that lead to them."""
        volumes = {name.partition("/")[2] for name in things if name.startswith(("volume/", "data/"))}
        workloads = [found for name in things if name.startswith("workload/") and (found := self.get(name))]
        workloads = self._with_siblings([*workloads, *self._linked("Workload", (("Volume", name) for name in volumes))])
        services = (service for workload in workloads for service in services_of(self.state, workload))
        return {*things, *map(str, workloads), *map(str, services)}

    def has_guards(self) -> bool:
        return bool(self.former) or has_stored_guards(self.state, self.namespace)

    def guarded_hosts(self, things: Iterable[str]) -> set[str]:
        """Returns the former hosts, and those whose present or remembered routes guard these resources."""
        links = [(GUARDED, name) for name in things]
        live = (host for ingress in self._linked("Ingress", links) for host in self.ways(ingress.key))
        return {*self.former, *live, *(record.metadata.name for record in self._linked(AUDIENCE, links))}

    def ways_to(self, things: Iterable[str]) -> Iterator[Way]:
        """Yields the routes, and the ways that need no credential, that lead to the `kind/name` targets."""
        links = [(kind.title(), name) for kind, _, name in (thing.partition("/") for thing in sorted(things))]
        keys = [(kind, self.namespace, name) for kind, name in links if kind in ("Service", "Workload", "Bucket")]
        for key in (*(ingress.key for ingress in self._linked("Ingress", links)), *keys):
            for ways in self.ways(key).values():
                yield from (way for way in ways if way.backend and (way.type == ROUTE or not way.audience.credential))


def has_stored_guards(state: Stored, namespace: str) -> bool:
    """Returns whether the namespace has an audience record or an ingress that is indexed as guarded."""
    return any(any(state.linked(kind, namespace, (GUARDED, ""))) for kind in (AUDIENCE, "Ingress"))


def continued(earlier: HostGuard | None, guard: HostGuard) -> HostGuard:
    """Returns `guard` with the data that its path served earlier, and with the workloads too if it has none now."""
    if earlier is None or not earlier.restricts:
        return guard
    has_workload = any(name.startswith("workload/") for name in guard.serves)
    kept = (name for name in earlier.serves if not (has_workload and name.startswith(("service/", "workload/"))))
    return replace(guard, serves=tuple(sorted({*guard.serves, *kept})), bypasses=earlier.bypasses)
