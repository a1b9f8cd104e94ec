"""Keeps the settings that protect data or restrict access, and reports the changes that weaken them.

As in `kubectl apply`, the merge is three-way. An annotation records which of these settings a resource's source states.
The source can remove those, and no others.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import reduce
from ipaddress import ip_network
from typing import Any, Final

from cloudless.changes.change import Change, Intent, Resource
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import DECLARED
from cloudless.resources import registered
from cloudless.resources.document import document_class
from cloudless.wording import listed

# The attribute of each setting, by its path in a manifest's spec.
_SNAPSHOTS: Final = {
    "snapshots.schedule": "snapshots.schedule",
    "snapshots.timeZone": "snapshots.time_zone",
    "snapshots.keep": "snapshots.keep",
    "snapshots.keepFor": "snapshots.keep_for_ms",
    "snapshots.destination": "snapshots.destination",
}
_LOGINS: Final = {"basicAuth": "basic_auth", "forwardAuth": "forward_auth", "login": "login"}
_SETTINGS: Final[Mapping[str, Mapping[str, str]]] = {
    "Volume": _SNAPSHOTS
    | {"snapshots.hook": "snapshots.hook", "snapshots.maxPause": "snapshots.max_pause_ms"}
    | {"standby": "standby", "failover": "failover", "onDrain": "on_drain"},
    "Bucket": _SNAPSHOTS | {"versioning": "versioning"},
    "Ingress": _LOGINS | {"allowFrom": "allow_from", "denyFrom": "deny_from", "private": "private"},
}
KINDS: Final = tuple(_SETTINGS)
_EFFECTS: Final = {
    "snapshots.schedule": "its own snapshot schedule ends",
    "snapshots.destination": "its snapshots are no longer stored off-site",
    "snapshots.hook": "no hook runs before its snapshots",
    "standby": "its standby is deleted",
    "failover": "it no longer fails over",
}


def _settings(resource: Resource | None) -> dict[str, Any]:
    """Those that are set."""
    if resource is None:
        return {}
    values = (
        (name, reduce(lambda part, field: part and getattr(part, field), path.split("."), resource.spec))
        for name, path in _SETTINGS.get(resource.kind, {}).items()
    )
    return {name: value for name, value in values if value}


def _declared(resource: Resource | None) -> set[str]:
    return set(resource.metadata.annotations.get(DECLARED, "").split(",")) - {""} if resource else set()


def _declaring(resource: Resource, names: Collection[str]) -> Resource:
    annotations = {key: value for key, value in resource.metadata.annotations.items() if key != DECLARED}
    annotations |= {DECLARED: ",".join(sorted(names))} if _settings(resource) else {}
    return resource._replace(metadata=replace(resource.metadata, annotations=annotations))


def _copied(name: str, *, source: Resource, target: Resource) -> Resource:
    field, _, inner = _SETTINGS[source.kind][name].partition(".")
    value = getattr(source.spec, field)
    if inner:
        value = replace(getattr(target.spec, field) or type(value)(), **{inner: getattr(value, inner)})
    return target._replace(spec=replace(target.spec, **{field: value}))


def _as_stored(resource: Resource) -> Any:
    cls: Any = document_class(registered(resource.kind))
    return cls("", 0, resource.metadata, resource.spec).with_defaults()


def _is_valid(resource: Resource) -> bool:
    validate = document_class(registered(resource.kind)).validate
    return validate is None or not any(validate(resource.metadata, resource.spec))


def _keeping(stored: Resource, wanted: Resource, names: Collection[str]) -> Resource:
    """Leaves out a setting that cannot stand beside the wanted ones, such as a retention without a schedule."""
    whole = reduce(lambda target, name: _copied(name, source=stored, target=target), names, wanted)
    if not names or _is_valid(whole):
        return whole
    for name in names:
        wanted = tried if _is_valid(tried := _copied(name, source=stored, target=wanted)) else wanted
    return wanted


def merged(stored: Resource | None, wanted: Resource, intent: Intent, *, is_source: bool) -> Resource:
    """`is_source`: the write comes from the resource's own files, and not from an edit beside them."""
    if wanted.kind not in _SETTINGS:
        return wanted
    had, stated, declared = _settings(stored), _settings(wanted), _declared(stored)
    if stored is None:
        return _declaring(wanted, stated if is_source else ())
    if DECLARED not in stored.metadata.annotations and _as_stored(wanted) == _as_stored(stored):
        return wanted  # an unchanged manifest changes nothing after an upgrade
    if intent.is_rollback:  # a volume keeps its data, and so its present protection
        kept = [name for name in had if name not in stated or wanted.kind != "Ingress"]
    else:
        kept = [name for name in had if name not in stated and not (intent.is_edit or (is_source and name in declared))]
    result = _keeping(stored, wanted, kept)
    return _declaring(result, stated if is_source else declared & _settings(result).keys())


def lasts(old: Resource, new: Resource) -> bool:
    """Whether applying the unchanged source again leaves this edit in place."""
    had, has = _settings(old), _settings(new)
    if any(had.get(name) != has.get(name) for name in _declared(old)):
        return False
    if old.kind == "Volume":  # it neither shrinks nor moves back
        return True
    fields = {path.partition(".")[0] for path in _SETTINGS.get(old.kind, {}).values()}
    rest = (
        replace(_as_stored(new).spec, **{field: getattr(old.spec, field) for field in fields}) if fields else new.spec
    )
    return bool(rest == old.spec)


def findings(change: Change) -> Iterator[Finding]:
    intent = change.intent
    for old, new in change.replaced(*KINDS):
        if old.kind == "Ingress":
            yield from _opened(change, old, new)
        elif new is not None and (effects := list(_reductions(old, new))):
            remedy = "if you did not mean that, restore the setting"
            yield old.finding(Reason.PROTECTION_REDUCED, f"{old} loses protection: {listed(effects)}", remedy)
        is_deployed = intent.app is not None or not (intent.is_edit or old.app)
        is_recorded = new is not None and DECLARED in new.metadata.annotations
        if is_deployed and is_recorded and (kept := (_settings(new).keys() & _settings(old).keys()) - _declared(new)):
            message = f"{old} keeps {listed(sorted(kept))}, which this version of its source does not set"
            remedy = f"to change that: cloudlessctl -n {old.metadata.namespace} edit {old}"
            yield old.finding(Reason.PROTECTION_KEPT, message, remedy, Level.NOTE)
    for old, new in change.replaced("Secret"):
        if new is not None and old.spec and not new.spec and not intent.is_edit:
            message = f"{old} loses its audiences, so every workload of its namespace may read it"
            yield old.finding(Reason.REACH_WIDENED, message, f"to restrict it again, set them: {listed(old.spec)}")
    if intent.is_rollback:
        yield from _published_again(change)


def _reductions(old: Resource, new: Resource) -> Iterator[str]:
    from cloudless.resources.volume.policy import KEEP

    had, has = _settings(old), _settings(new)
    yield from (effect for name, effect in _EFFECTS.items() if name in had and name not in has)
    if "snapshots.schedule" in had and "snapshots.schedule" in has:
        limits = (("snapshots.keep", KEEP), ("snapshots.keepFor", float("inf")))
        if any(has.get(name, default) < had.get(name, default) for name, default in limits):
            yield "fewer of its snapshots are kept"
    if had.get("versioning") == "enabled" and has.get("versioning") == "suspended":
        yield "new versions of its objects replace the old ones"
    if old.kind == "Bucket" and (copies := _as_stored(new).spec.replication_factor) < old.spec.replication_factor:
        yield f"its objects get {copies} copies instead of {old.spec.replication_factor}"


def _lifted(old: Resource, new: Resource) -> list[str]:
    had, has = _settings(old), _settings(new)
    has_login = any(name in has for name in _LOGINS)
    return [name for name in had if name not in has and not (name in _LOGINS and has_login)]


def _opened(change: Change, old: Resource, new: Resource | None) -> Iterator[Finding]:
    if not _settings(old):
        return
    if new is not None and (lifted := _lifted(old, new)):
        message = f"{old} loses {listed(lifted)}, so more clients can reach it"
        yield old.finding(Reason.REACH_WIDENED, message, "if you did not mean that, restore the setting")
    staying = {(rule.host, rule.path) for rule in new.spec.rules} if new else set()
    for rule in (each for each in old.spec.rules if (each.host, each.path) not in staying):
        heirs = [
            (len(each.path), other)
            for other in change.all_after("Ingress", old.metadata.namespace)
            for each in other.spec.rules
            if (each.host, each.service) == (rule.host, rule.service) and (rule.path or "/").startswith(each.path)
        ]
        if heirs and (lifted := _lifted(old, heir := max(heirs, key=lambda each: each[0])[1])):
            message = f"{heir} gets the requests of {old} for {rule.host}{rule.path}, and lacks its {listed(lifted)}"
            yield old.finding(Reason.REACH_WIDENED, message, f"add that to {heir}, or restore the route")


def _exposure(resource: Resource | None) -> set[str]:
    if resource is None:
        return set()
    spec = resource.spec
    if resource.kind == "Ingress":
        return {f"the route {rule.host}{rule.path}" for rule in spec.rules}
    if resource.kind == "Bucket":
        return {f"publicAccess {spec.public_access}"} if spec.public_access not in ("", "blocked") else set()
    published = (each for each in spec.ports if each.is_published)
    ports = {f"port {each.node_port or each.port} on {each.node_address or 'all addresses'}" for each in published}
    return ports | {f"access from namespace {each}" for each in spec.allow_from}


def _is_within(network: str, others: Collection[str]) -> bool:
    inner: Any = ip_network(network, strict=False)
    outer = (ip_network(each, strict=False) for each in others)
    return any(each.version == inner.version and inner.subnet_of(each) for each in outer)


def _published_again(change: Change) -> Iterator[Finding]:
    """The user of a rollback has no file before them, so they are told what it opens."""
    remedy = "if you closed it on purpose, deploy the current files with the earlier image instead"
    for new in change.puts("Service", "Ingress", "Bucket"):
        old = change.before.get(new.key)
        opened = _exposure(new) - _exposure(old)
        if allowed := _settings(old).get("allowFrom"):
            opened |= {f"access from {each}" for each in new.spec.allow_from if not _is_within(each, allowed)}
        if opened:
            yield new.finding(Reason.REACH_WIDENED, f"the rollback opens {listed(sorted(opened))} of {new}", remedy)
    for old, successor in change.replaced("NetworkPolicy"):
        if successor is None:
            yield old.finding(Reason.REACH_WIDENED, f"the rollback deletes {old}, which restricts connections", remedy)
