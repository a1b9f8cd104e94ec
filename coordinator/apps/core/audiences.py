"""Decides what a namespace remembers of its restricted hosts after a change, so that it outlives routes and apps."""

from collections.abc import Collection, Iterator
from itertools import islice
from typing import Any, Final

from cloudless.changes.bypasses import Difference
from cloudless.changes.change import Change, Key
from cloudless.changes.links import AUDIENCE, GUARDED, links_of
from cloudless.changes.surroundings import continued
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import DOMAIN
from cloudless.errors import ResourceExhausted
from cloudless.exposure.hosts import HostAudience, HostAudienceSpec, HostGuard
from cloudless.resources.app.model import App
from cloudless.resources.ingress.hosts import hosts_of

SCHEMA: Final = 19
_KINDS: Final = {
    verb + kind: kind for verb in ("Put", "Delete") for kind in ("Ingress", "Service", "Workload", "Volume", "Bucket")
}
_ANY_GUARD: Final = (GUARDED, "")
_RECORDS_MAX: Final = 50_000  # every coordinator holds all in memory
_BYPASSES_MAX: Final = 64  # of a guard; the user is asked again about one that is left out
_ENDED_MAX: Final = 200  # paths of one host that have no route


@quick_frozen
class SetHostAudience(Command):
    namespace: str = ""
    host: str = ""
    spec: HostAudienceSpec = HostAudienceSpec()
    expected_revision: int | None = None
    apps: tuple[str, ...] = ()


def concerned_by(command: Any, state: State) -> Key | None:
    """Returns the resource of a single write, if the write may change what a restricted host serves."""
    if (kind := _KINDS.get(type(command).__name__)) is None:
        return None
    named = getattr(command, "metadata", command)
    find = state.links.find
    is_guarded = find(AUDIENCE, named.namespace, _ANY_GUARD) or find("Ingress", named.namespace, _ANY_GUARD)
    is_guard = kind == "Ingress" and named is not command and _ANY_GUARD in links_of(kind, named, command.spec)
    return (kind, named.namespace, named.name) if is_guarded or is_guard else None


def to_remember(
    change: Change, state: State, *, forgotten: tuple[str, str, str] | None = None
) -> Iterator[SetHostAudience]:
    """Yields the writes that follow from an accepted change. `forgotten` is the namespace, the app and the host of a
    `domain remove`. Raises ResourceExhausted (TooManyAudiences)."""
    records = state.table(HostAudience)
    for namespace in sorted({key[1] for key in change.written} | ({forgotten[0]} if forgotten else set())):
        difference = Difference(change, namespace, forgotten[1:2] if forgotten else ())
        opened = {(new.guard.audience, new.known) for new in difference.opened()}
        hosts = {*difference.hosts, *(forgotten[2:] if forgotten else ())}
        for key in (key for key in change.written if key[:2] == ("Ingress", namespace)):
            hosts |= {host for host in difference.after.ways(key) if (namespace, host) in records}
        for host in sorted(hosts):
            guards = () if forgotten and host == forgotten[2] else _guards(change, difference, host, opened)
            stored = records.get((namespace, host), HostAudience())
            apps = sorted({guard.app for guard in difference.before.former.get(host, {}).values()})
            if guards and not stored.revision and len(records) >= _RECORDS_MAX:
                message, remedy = "the fabric remembers too many restricted hosts", "remove unused domains"
                raise ResourceExhausted(message, reason="TooManyAudiences", remedy=remedy)
            if guards != stored.spec.guards or apps:
                yield SetHostAudience(namespace, host, HostAudienceSpec(guards), stored.revision, tuple(apps))


def _guards(change: Change, difference: Difference, host: str, opened: Collection[object]) -> tuple[HostGuard, ...]:
    """Returns the guards that a host keeps after the change, for live and removed routes; none if none restricts."""
    earlier, routes = difference.before.guards(host), difference.after.routes(host)
    live = {
        path: continued(earlier.get(path), guard)
        for path, guard in difference.after.guards(host).items()
        if path in routes
    }
    # A volume that is created under the name of a deleted one is empty. Its snapshots may remain.
    deleted = [key[2] for key, new in change.written.items() if key[0] == "Volume" and new is None]
    gone = {f"{prefix}/{name}" for name in deleted for prefix in ("volume", "data")}
    ended = []
    for old in (guard for path, guard in earlier.items() if path not in live):
        guard = replace(old, serves=tuple(name for name in old.serves if name not in gone))
        if "/" in live and (root := earlier.get("/")) is not None and guard.by_hand == root.by_hand:
            audience = live["/"].audience if guard.audience == root.audience else guard.audience
            guard = replace(guard, by_hand=live["/"].by_hand, audience=audience)  # it shares the audience of its host
        has_data = any(name.startswith(("volume/", "data/", "bucket/")) for name in guard.serves)
        if has_data or not (guard.declared and guard.restricts):
            ended.append(guard)
    ended = sorted(ended, key=lambda guard: (not guard.restricts, guard.path))[:_ENDED_MAX]
    guards = sorted((*live.values(), *ended), key=lambda guard: guard.path)
    if not any(guard.restricts for guard in guards):
        return ()
    return tuple(_with_bypasses(change, difference, guard, opened) for guard in guards)


def _with_bypasses(change: Change, difference: Difference, guard: HostGuard, opened: Collection[object]) -> HostGuard:
    """Returns the guard with its known bypasses brought up to date. The planner has accepted each new bypass. One that
    nobody has agreed to is kept only while it exists, or while its app is away, so that the unchanged app can
    return."""
    known = [bypass for bypass in guard.bypasses if bypass.agreed]
    # Only a deployment can agree to older bypasses too. Any other consent is for what that change itself opens.
    intent = change.intent
    accepts_all = intent.accepts_reach and not (intent.is_commit or intent.is_rollback or intent.is_edit)
    for bypass in islice(difference.search.around(guard), _BYPASSES_MAX):
        if not any(other.covers(bypass.known) for other in known):
            is_agreed = accepts_all or (guard.audience, bypass.known) in opened
            known.append(replace(bypass.known, agreed=is_agreed))
    existed = [bypass.known for bypass in islice(difference.earlier.around(guard), _BYPASSES_MAX)]
    app, was_running = intent.app, any(map(difference.before.workloads, guard.serves))
    if intent.removes_app or not any(change.written.values()):
        away = [*guard.bypasses, *existed]
    elif app is not None and app.name == guard.app and not was_running:  # it has returned with all that it still has
        away = []
    else:
        away = [bypass for bypass in guard.bypasses if bypass not in existed]
    for earlier in away:
        if not any(other.covers(earlier) for other in known):
            known.append(earlier)
    kept = sorted(known[-_BYPASSES_MAX:], key=lambda one: (one.name, one.path, str(one.audience), one.volumes))
    return replace(guard, bypasses=tuple(kept))


def fates(change: Change, state: State, app: App) -> Iterator[str]:
    """Yields a sentence for each host of a deleted app that its files would not bring back as it was."""
    namespace, hosts = app.metadata.namespace, dict[str, bool]()
    for old, _ in change.replaced("Ingress"):
        for host in filter(None, hosts_of(old.spec)):
            hosts[host] = hosts.get(host, False) or DOMAIN in old.metadata.annotations
    for host, is_domain in sorted(hosts.items()):
        record = state.table(HostAudience).get((namespace, host), HostAudience())
        if guard := next((guard for guard in record.spec.guards if guard.by_hand), None):
            yield f"{host} stops answering, and stays restricted to {guard.audience} for any app that gets this name"
        elif is_domain:
            yield f"{host} stops answering, and the domain is removed"
