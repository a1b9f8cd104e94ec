"""Finds the changes that let more clients reach a route, a port, a bucket or a secret.

What the user's own edit opens is stated. What opens as a side effect is refused without their consent.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain
from typing import Final

from cloudless.changes import narrowing, ways
from cloudless.changes.bypasses import Bypass, Difference
from cloudless.changes.change import Change, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.links import AUDIENCE
from cloudless.changes.ways import ROUTE, Way
from cloudless.core.syntax.labels import DOMAIN
from cloudless.exposure.audience import ACCESS_KEY, NOBODY
from cloudless.wording import listed

CONSENT: Final = "--allow-wider"
ROLLBACK: Final = "the rollback"


def findings(change: Change) -> Iterator[Finding]:
    """Yields findings where the change widens access to a route, a port, a bucket or a secret."""
    for namespace in sorted({key[1] for key in change.written if key[0] in ways.KINDS}):
        yield from _Comparison(change, namespace).findings()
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
    """Returns the finding for access that widens as a side effect: a refusal, or with consent a warning."""
    if cause == ROLLBACK:
        message = f"after the rollback, {message}"
        remedy = "to roll back without that, add --keep-closed" if change.intent.app else ""
    elif cause:
        message = f"{message}; {cause}"
    if change.intent.accepts_reach:
        return resource.finding(Reason.REACH_WIDENED, message)
    remedy = "; ".join(filter(None, (remedy, f"if you want that, add {CONSENT}")))
    return resource.finding(Reason.REACH_WIDENED, message, remedy, Level.REFUSAL)


class _Comparison:
    """Compares the ways into one namespace before and after a change."""

    def __init__(self, change: Change, namespace: str) -> None:
        """Collects the ways in that the written resources of the namespace open, before and after."""
        self._change, self._difference = change, Difference(change, namespace)
        self._before, self._after = self._difference.before, self._difference.after
        keys = [key for key in change.written if key[0] in ways.KINDS and key[1] == namespace]
        # A bucket's setting also changes the routes that lead to it.
        for link in [("Bucket", key[2]) for key in keys if key[0] == "Bucket"]:
            keys += [other.key for other in change.before.linked("Ingress", namespace, link) if other.key not in keys]
        self._old = {way.place: way for key in keys for way in chain(*self._before.ways(key).values())}
        self._new = [way for key in keys for way in chain(*self._after.ways(key).values())]
        self._by_target = {way.target: way for way in self._old.values() if way.type != ROUTE}

    def findings(self) -> Iterator[Finding]:
        """Yields the findings for each way in after the change, then one for each other new bypass."""
        # Of the guards that one way bypasses, one that needs consent comes last, and so counts.
        opened = sorted(self._difference.opened(), key=lambda bypass: not self._is_stated(bypass))
        bypasses = {(bypass.way.resource.key, bypass.way.place): bypass for bypass in opened}
        for way in self._new:
            yield from self._of_way(way, bypasses.pop((way.resource.key, way.place), None))
        yield from map(self._finding_for_bypass, bypasses.values())

    def _of_way(self, way: Way, bypass: Bypass | None) -> Iterator[Finding]:
        """Yields the finding for a way, compared with the one that had its clients: the same one, a shorter path, or a
        port that has moved."""
        above = self._before.above(way.host, way.path) if way.type == ROUTE else []
        same = self._old.get(way.place) or next((other for other in above if other.place == way.place), None)
        earlier = same or next(iter(above), None) or self._by_target.get(way.target)
        is_within = earlier is not None and way.audience.is_within(earlier.audience)
        is_closed = way.audience.kind == NOBODY or (way.type == ways.BUCKET and way.audience.credential == ACCESS_KEY)
        if is_closed or (same and is_within):
            yield from [self._finding_for_bypass(bypass)] if bypass else ()
            return
        is_unnamed = way.type == ROUTE and (way.resource.project or DOMAIN in way.resource.metadata.annotations)
        message = f"{'this change' if is_unnamed else way.resource} opens {way.address} to {way.audience}"
        if earlier is not None and not is_within and earlier.audience.kind != NOBODY:
            message += f", and not only to {earlier.audience}"
        is_wider = earlier is None or not is_within or earlier.target != way.target
        if is_wider and (finding := self._unasked(way, None if is_within else earlier, message)):
            yield finding
        elif bypass is not None:
            yield self._finding_for_bypass(bypass)
        elif earlier is not None and way.audience.drops_a_restriction(earlier.audience):
            remedy = "if you did not mean that, restrict it again"
            yield replace(way.resource.finding(Reason.REACH_WIDENED, message, remedy), breaks_property=True)
        elif way.type == ROUTE and self._is_taken_over(way.host):
            message += "; the restriction that this host had in another namespace does not apply here"
            yield replace(way.resource.finding(Reason.REACH_WIDENED, message), breaks_property=True)
        else:
            yield way.resource.finding(Reason.REACH_OPENED, message, level=Level.NOTE)

    def _is_taken_over(self, host: str) -> bool:
        """Returns whether the host is new here and had a restriction in another namespace. The other audience is not
        compared, because the outcome would reveal it."""
        holders = self._change.before.get((AUDIENCE, "", host)) if host else None
        return bool(holders and self._before.namespace not in holders.metadata.labels and not self._before.routes(host))

    def _unasked(self, way: Way, earlier: Way | None, message: str) -> Finding | None:
        """Returns a finding if the way widens through a rollback, an undone edit or an unselected service."""
        change, behind = self._change, self._after.workloads(way.backend)
        if change.intent.is_rollback:
            return side_effect(change, way.resource, message, ROLLBACK)
        if undone := narrowing.undone(change, way, earlier, behind):
            return side_effect(change, way.resource, message, undone, "to keep it closed, change your files too")
        if earlier is not None and (
            idle := [str(workload) for workload in behind if workload.key in change.intent.unselected]
        ):
            return side_effect(change, way.resource, message, f"you did not select {idle[0]}", "select all services")
        return None

    def _finding_for_bypass(self, bypass: Bypass) -> Finding:
        """Returns the finding for a bypassed guard: a plain one if it is stated, else a side effect."""
        change, message, cause = self._change, self._difference.search.describe(bypass), self._cause(bypass)
        if change.intent.is_rollback:
            finding = side_effect(change, cause, message, ROLLBACK)
        elif self._is_stated(bypass):
            finding = cause.finding(Reason.REACH_WIDENED, message, "if you did not mean that, close or restrict it")
        else:
            guard, remedy = bypass.guard, "publish no port" if bypass.way.type == ways.PORT else "restrict it too"
            if not self._after.routes(guard.host):
                remedy += (
                    f", or end that restriction with `cloudlessctl domain remove {guard.app or 'APP'} {guard.host}`"
                )
            finding = side_effect(change, cause, message, "", remedy)
        return replace(finding, breaks_property=True)

    def _cause(self, bypass: Bypass) -> Resource:
        """Returns the resource whose change has opened it, which a rollback can leave as it is."""
        guard, way, _ = bypass
        behind = filter(None, (self._after.get(way.backend), *self._after.workloads(way.backend)))
        ended = self._before.get(f"ingress/{guard.ingress}")
        if ended is not None and way.host == guard.host and guard.path not in self._after.routes(guard.host):
            return ended
        stored = ((new, self._before.get(str(new))) for new in (way.resource, *behind))
        return next((new for new, old in stored if old is None or old.spec != new.spec), way.resource)

    def _is_stated(self, bypass: Bypass) -> bool:
        """Returns whether the user has written both the guard and the way around it."""
        (guard, way, _), change, intent = bypass, self._change, self._change.intent
        is_same_app = self._after.owner(way) == guard.app
        if not any(change.written.values()) or intent.removes_app:  # the user deletes the guard by its name
            return True
        if intent.is_edit:  # as `domain add --anyone` does
            old = self._old.get(way.place)
            is_set = way.resource.key in change.written and (old is None or old.audience != way.audience)
            return way.type == ROUTE and is_set and (is_same_app or way.host == guard.host)
        if not (guard.declared and is_same_app):
            return False
        if intent.app is not None:  # the files of a deleted app are not those of its namesake
            return intent.app.name == guard.app and self._before.get(f"app/{guard.app}") is not None
        # Only a client sees whole files. The coordinator gets their resources one by one.
        is_in_files = ("Ingress", way.resource.metadata.namespace, guard.ingress) in change.written
        return is_in_files if intent.from_files else not (guard.app and self._before.get(f"app/{guard.app}"))


def password_users(state: Stored, namespace: str, secret: str) -> list[str]:
    """Returns the names of the ingresses that use a secret for basic authentication."""
    ingresses = state.linked("Ingress", namespace, ("Secret", secret))
    return [
        str(ingress) for ingress in ingresses if ingress.spec.basic_auth and ingress.spec.basic_auth.secret == secret
    ]


def _earlier_passwords(change: Change) -> Iterator[Finding]:
    """Yields a finding for each secret whose rollback lets earlier passwords open a route."""
    for secret in filter(None, map(change.after, change.intent.rewritten)):
        if users := password_users(change.result, secret.metadata.namespace, secret.metadata.name):
            yield side_effect(change, secret, f"the earlier passwords of {secret} open {listed(users)}", ROLLBACK)


def _inside_the_fabric(change: Change) -> Iterator[Finding]:
    """Yields findings for a rollback that lets more namespaces reach a service, or deletes a network policy."""
    for new in change.puts("Service"):
        old = change.before.get(new.key)
        had = old.spec.allow_from if old else ()
        if "*" not in had and (gained := [namespace for namespace in new.spec.allow_from if namespace not in had]):
            yield side_effect(change, new, f"{new} admits namespace {listed(gained)}", ROLLBACK)
    for old, successor in change.replaced("NetworkPolicy"):
        others = change.result.all("NetworkPolicy", old.metadata.namespace) if successor is None else ()
        if successor is None and all(policy.spec.selector != old.spec.selector for policy in others):
            yield side_effect(change, old, f"{old} no longer restricts connections", ROLLBACK)
