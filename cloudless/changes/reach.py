"""Finds the changes that let more clients reach a route, a port, a bucket or a secret.

What the user's own edit opens is stated. What opens as a side effect is refused without their consent.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from functools import cache, partial
from itertools import chain
from typing import Final

from cloudless.changes import narrowing, ways
from cloudless.changes.change import Change, Resource
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.owners import has_app
from cloudless.changes.protection import undeclared
from cloudless.changes.routes import routes_of
from cloudless.changes.way_index import ByHost, ByTarget
from cloudless.changes.ways import ROUTE, Way, ways_of
from cloudless.core.syntax.labels import DECLARED
from cloudless.exposure.audience import ACCESS_KEY, ANYONE, NOBODY
from cloudless.wording import listed

CONSENT: Final = "--allow-wider"
ROLLBACK: Final = "the rollback"


def findings(change: Change) -> Iterator[Finding]:
    for namespace in sorted({key[1] for key in change.written if key[0] in ways.KINDS}):
        yield from _Comparison(change, namespace).findings()
    for old, new in change.replaced("Ingress"):
        is_forgotten = new is None and DECLARED in old.metadata.annotations and not has_app(change.before, old)
        if is_forgotten and not any(change.puts("Ingress")) and (lost := undeclared(old)):
            message = f"{old} is deleted with its {listed(lost)}, which its files do not set"
            yield old.finding(Reason.PROTECTION_REDUCED, message, "add that to the files before you apply them again")
    yield from narrowing.forgotten(change)
    for old, new in change.replaced("Secret"):
        if new is not None and old.spec and not new.spec and not change.intent.is_edit:
            message = f"{old} loses its audiences, so every workload of its namespace may read it"
            if change.intent.is_rollback:
                yield side_effect(change, old, message, ROLLBACK)
            else:
                yield old.finding(Reason.REACH_WIDENED, message, f"to restrict it again, set them: {listed(old.spec)}")
    if change.intent.is_rollback:
        yield from _earlier_passwords(change)
        yield from _inside_the_fabric(change)


def side_effect(change: Change, resource: Resource, message: str, cause: str, remedy: str = "") -> Finding:
    """A refusal, or with consent a warning."""
    if cause == ROLLBACK:
        message = f"after the rollback, {message}"
        remedy = "to roll back without that, add --keep-closed" if change.intent.app else ""
    else:
        message = f"{message}; {cause}"
    if change.intent.accepts_reach:
        return resource.finding(Reason.REACH_WIDENED, message)
    remedy = "; ".join(filter(None, (remedy, f"if you want that, add {CONSENT}")))
    return resource.finding(Reason.REACH_WIDENED, message, remedy, Level.REFUSAL)


class _Comparison:
    """Of the ways into one namespace."""

    def __init__(self, change: Change, namespace: str) -> None:
        self._change, self._namespace = change, namespace
        stored = cache(lambda: list(change.before.all("ProxyConfig", namespace)))
        self._before = partial(ways_of, find=change.before.get, configs=stored)
        self._after = partial(ways_of, find=change.after, configs=partial(change.all_after, "ProxyConfig", namespace))
        keys = [key for key in change.written if key[0] in ways.KINDS and key[1] == namespace]
        # A bucket's setting also changes the routes that lead to it.
        buckets = {f"bucket/{key[2]}" for key in keys if key[0] == "Bucket" and change.before.get(key)}
        keys += [each.key for each in self._others_to(buckets)]
        self._old = [way for key in keys for way in self._before(change.before.get(key))]
        self._new = [way for key in keys for way in self._after(change.after(key))]

    def findings(self) -> Iterator[Finding]:
        had, staying = {(each.place, each.audience) for each in self._old}, {each.place for each in self._new}
        if opened := [e for e in self._new if (e.place, e.audience) not in had and e.audience.kind != NOBODY]:
            by_host = ByHost(chain(self._old, *map(self._before, self._others_beside(opened))))
            others = self._others_to({each.target.removeprefix("service/") for each in opened if each.type == ROUTE})
            by_target = ByTarget(chain(self._old, chain.from_iterable(map(self._before, others))))
            for way in opened:
                yield from self._of_opened(way, by_host, by_target)
        if ended := [each for each in self._old if each.type == ROUTE and each.place not in staying]:
            by_host = ByHost(chain(self._new, *map(self._after, self._others_beside(ended))))
            for way in ended:
                yield from self._of_ended(way, by_host)

    def _others(self) -> Iterator[Resource]:
        """The ingresses that are not written. There may be thousands, so few of them get their ways worked out."""
        stored, written = self._change.before.all("Ingress", self._namespace), self._change.written
        return (each for each in stored if each.key not in written)

    def _others_beside(self, changed: Iterable[Way]) -> Iterator[Resource]:
        hosts = {each.host for each in changed if each.type == ROUTE}
        for other in self._others() if hosts else ():
            if not hosts.isdisjoint([each.host for each in other.spec.rules] or [""]):
                yield other

    def _others_to(self, targets: Collection[str]) -> Iterator[Resource]:
        for other in self._others() if targets else ():
            if any(each.target in targets for each in routes_of(other.spec)):
                yield other

    def _of_opened(self, way: Way, by_host: ByHost, by_target: ByTarget) -> Iterator[Finding]:
        on_host = by_host.above(way)
        here = [each for each in on_host if each.place == way.place]
        if any(way.audience.is_within(each.audience) for each in here):
            return
        if way.type == ways.BUCKET and way.audience.credential == ACCESS_KEY:
            return
        above = here or by_host.nearest(way)
        narrower = [each for each in above if not way.audience.is_within(each.audience)]
        # A port may move, but a server may show something else under each host.
        is_wider = bool(narrower) or not any(
            each.target == way.target and way.audience.is_within(each.audience) for each in on_host
        )
        earlier = next(iter(narrower), None)
        if earlier is None and not any(way.audience.is_within(each.audience) for each in by_target.above(way)):
            earlier = next(by_target.above(way), None)
        message = f"{way.resource} opens {way.address} to {way.audience}"
        if earlier is not None and earlier.audience.kind != NOBODY:
            is_moved = earlier.type == ROUTE and earlier.address != way.address
            message += (
                f", while {earlier.address} admitted only {earlier.audience}"
                if is_moved
                else f", and not only to {earlier.audience}"
            )
        if is_wider and (finding := self._unasked(way, earlier, message)):
            yield finding
        elif (
            earlier is not None
            and way.audience.drops_a_restriction(earlier.audience)
            and (above or way.audience.kind == ANYONE)
        ):
            yield way.resource.finding(Reason.REACH_WIDENED, message, "if you did not mean that, restrict it again")
        else:
            yield way.resource.finding(Reason.REACH_OPENED, message, level=Level.NOTE)

    def _of_ended(self, way: Way, by_host: ByHost) -> Iterator[Finding]:
        """Its requests go to the route with the next shorter path."""
        for heir in by_host.nearest(way):
            if heir.target == way.target and not heir.audience.is_within(way.audience):
                message = (
                    f"{heir.resource} gets the requests of {way.resource} for {way.address}, and opens them to "
                    f"{heir.audience}, and not only to {way.audience}"
                )
                remedy = f"restrict {heir.resource}, or restore the route"
                yield self._unasked(way, way, message) or way.resource.finding(Reason.REACH_WIDENED, message, remedy)

    def _unasked(self, way: Way, earlier: Way | None, message: str) -> Finding | None:
        change = self._change
        if change.intent.is_rollback:
            return side_effect(change, way.resource, message, ROLLBACK)
        if undone := narrowing.undone(change, way, earlier):
            return side_effect(change, way.resource, message, undone, "to keep it closed, change your files too")
        if earlier is not None and (idle := _unselected(change, way)):
            cause = f"you did not select {idle}"
            return side_effect(change, way.resource, message, cause, "select all services")
        return None


def _unselected(change: Change, way: Way) -> str:
    """The workload behind a way, if a deployment of some services leaves it out."""
    kind, _, name = way.target.partition(":")[0].partition("/")
    namespace, unselected = way.resource.metadata.namespace, change.intent.unselected
    service = change.after(("Service", namespace, name)) if kind == "service" and unselected else None
    is_left_out = service is not None and ("Workload", namespace, service.spec.workload) in unselected
    return f"workload/{service.spec.workload}" if service is not None and is_left_out else ""


def password_users(ingresses: Iterable[Resource], secret: str) -> list[str]:
    return [str(each) for each in ingresses if each.spec.basic_auth and each.spec.basic_auth.secret == secret]


def _earlier_passwords(change: Change) -> Iterator[Finding]:
    for secret in filter(None, map(change.after, change.intent.rewritten)):
        if users := password_users(change.all_after("Ingress", secret.metadata.namespace), secret.metadata.name):
            yield side_effect(change, secret, f"the earlier passwords of {secret} open {listed(users)}", ROLLBACK)


def _inside_the_fabric(change: Change) -> Iterator[Finding]:
    for new in change.puts("Service"):
        old = change.before.get(new.key)
        had = old.spec.allow_from if old else ()
        if "*" not in had and (gained := [each for each in new.spec.allow_from if each not in had]):
            yield side_effect(change, new, f"{new} admits namespace {listed(gained)}", ROLLBACK)
    for old, successor in change.replaced("NetworkPolicy"):
        others = change.all_after("NetworkPolicy", old.metadata.namespace) if successor is None else ()
        if successor is None and all(each.spec.selector != old.spec.selector for each in others):
            yield side_effect(change, old, f"{old} no longer restricts connections", ROLLBACK)
