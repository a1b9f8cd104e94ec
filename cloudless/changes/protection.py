"""Keeps the settings that protect data or restrict access, and reports the changes that leave data less protected.

As in `kubectl apply`, the merge is three-way. An annotation records which of these settings a resource's source states.
The source can remove those, and no others.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import reduce
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from cloudless.changes.change import Change, Intent, Resource
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_SERVICE, DECLARED, DOMAIN
from cloudless.resources import registered
from cloudless.resources.document import document_class
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.resources.ingress.model import IngressSpec

# The attribute of each setting, by its path in a manifest's spec.
_SNAPSHOTS: Final = {
    "snapshots.schedule": "snapshots.schedule",
    "snapshots.timeZone": "snapshots.time_zone",
    "snapshots.keep": "snapshots.keep",
    "snapshots.keepFor": "snapshots.keep_for_ms",
    "snapshots.destination": "snapshots.destination",
}
LOGINS: Final = {"basicAuth": "basic_auth", "forwardAuth": "forward_auth", "login": "login"}
_SETTINGS: Final[Mapping[str, Mapping[str, str]]] = {
    "Volume": _SNAPSHOTS
    | {"snapshots.hook": "snapshots.hook", "snapshots.maxPause": "snapshots.max_pause_ms"}
    | {"standby": "standby", "failover": "failover", "onDrain": "on_drain", "protection": "protection"},
    "Bucket": _SNAPSHOTS | {"versioning": "versioning"},
    "Ingress": LOGINS | {"allowFrom": "allow_from", "denyFrom": "deny_from", "private": "private"},
}
_ORIGINS: Final = frozenset({"allowFrom", "private"})
KINDS: Final = tuple(_SETTINGS)
_RESTRICTIONS: Final = attrgetter(*_SETTINGS["Ingress"].values())
_EFFECTS: Final = {
    "snapshots.schedule": "its own snapshot schedule ends",
    "snapshots.destination": "its snapshots are no longer stored off-site",
    "snapshots.hook": "no hook runs before its snapshots",
    "standby": "its standby is deleted",
    "failover": "it no longer fails over",
}


def settings(resource: Resource | None) -> dict[str, Any]:
    """Returns the protective settings that the resource has set, by their paths in a manifest."""
    if resource is None:
        return {}
    values = (
        (name, reduce(lambda part, field: part and getattr(part, field), path.split("."), resource.spec))
        for name, path in _SETTINGS.get(resource.kind, {}).items()
    )
    return {name: value for name, value in values if value}


def is_restricted(ingress_spec: object) -> bool:
    """Returns whether an ingress has any access restriction. It is much faster than `settings`."""
    return any(_RESTRICTIONS(ingress_spec))


def _declared(resource: Resource | None) -> set[str]:
    """Returns the names of the settings that the resource's `DECLARED` annotation lists."""
    return set(resource.metadata.annotations.get(DECLARED, "").split(",")) - {""} if resource else set()


def undeclared(resource: Resource) -> list[str]:
    """Returns the names of the resource's settings that its source is not known to state."""
    return [name for name in settings(resource) if name not in _declared(resource)]


def by_hand(ingress: Resource) -> IngressSpec | None:
    """Returns a spec with only the restrictions that no file states, or None. Of a route of an earlier release that
    is not known."""
    annotations = ingress.metadata.annotations
    if not is_restricted(ingress.spec) or not (DECLARED in annotations or DOMAIN in annotations):
        return None
    names = settings(ingress) if DOMAIN in annotations else undeclared(ingress)
    return copied(names, source=ingress, target=ingress._replace(spec=type(ingress.spec)())).spec if names else None


def _declaring(resource: Resource, names: Collection[str]) -> Resource:
    """Returns the resource with its annotation of declared settings set to `names`."""
    annotations = {key: value for key, value in resource.metadata.annotations.items() if key != DECLARED}
    annotations |= {DECLARED: ",".join(sorted(names))} if settings(resource) else {}
    return resource._replace(metadata=replace(resource.metadata, annotations=annotations))


def _copy_setting(name: str, *, source: Resource, target: Resource) -> Resource:
    field, _, inner = _SETTINGS[source.kind][name].partition(".")
    value = getattr(source.spec, field)
    if inner:
        value = replace(getattr(target.spec, field) or type(value)(), **{inner: getattr(value, inner)})
    return target._replace(spec=replace(target.spec, **{field: value}))


def copied(names: Collection[str], *, source: Resource, target: Resource) -> Resource:
    """Returns `target` with the named settings taken from `source`."""
    return reduce(lambda result, name: _copy_setting(name, source=source, target=result), names, target)


def _as_stored(resource: Resource) -> Any:
    """Returns the resource as a document with its defaults filled in."""
    cls: Any = document_class(registered(resource.kind))
    return cls("", 0, resource.metadata, resource.spec).with_defaults()


def _is_valid(resource: Resource) -> bool:
    """Returns whether the resource passes its kind's validation, or the kind has none."""
    validate = document_class(registered(resource.kind)).validate
    return validate is None or not any(validate(resource.metadata, resource.spec))


def keeping(stored: Resource, wanted: Resource, names: Collection[str]) -> Resource:
    """Returns `wanted` with the named settings of `stored`, except those that cannot stand beside the wanted ones, such
    as a retention without a schedule."""
    # `allowFrom` and `private` admit the clients of both, so to keep one would widen the other where it is new.
    if (settings(wanted).keys() - settings(stored).keys()) & _ORIGINS:
        names = [name for name in names if name not in _ORIGINS]
    whole = copied(names, source=stored, target=wanted)
    if not names or _is_valid(whole):
        return whole
    for name in names:
        wanted = tried if _is_valid(tried := _copy_setting(name, source=stored, target=wanted)) else wanted
    return wanted


def created(new: Resource, *, stated: Resource | None) -> Resource:
    """Returns a new resource annotated with the settings that its files state. `stated` is the resource as they have
    it, or None if the write does not come from them."""
    return _declaring(new, settings(stated)) if new.kind in _SETTINGS else new


def merged(stored: Resource, wanted: Resource, intent: Intent, *, is_source: bool) -> Resource:
    """Returns `wanted` with the stored settings that the write may not remove. `is_source`: the write comes from the
    resource's own files, and not from an edit beside them."""
    if wanted.kind not in _SETTINGS:
        return wanted
    if wanted.kind == "Ingress" and not intent.is_rollback:
        wanted = _with_proxy(stored, wanted)
    had, stated, declared = settings(stored), settings(wanted), _declared(stored)
    if DECLARED not in stored.metadata.annotations and _as_stored(wanted) == _as_stored(stored):
        return wanted  # an unchanged manifest changes nothing after an upgrade
    if intent.is_rollback:  # a volume keeps its data, and so its present protection
        kept = [name for name in had if name not in stated or wanted.kind != "Ingress"]
    else:
        kept = [name for name in had if name not in stated and not (intent.is_edit or (is_source and name in declared))]
    result = keeping(stored, wanted, [name for name in kept if not _has_moved(name, stored, wanted)])
    if intent.is_edit and DECLARED in wanted.metadata.annotations:  # an edit may adopt a setting of the source
        declared &= _declared(wanted)
    return _declaring(result, stated if is_source else declared & settings(result).keys())


def _with_proxy(stored: Resource, wanted: Resource) -> Resource:
    """Returns `wanted` with the stored route's proxy, which a client of an earlier release would drop."""
    if stored.spec.proxy is None or wanted.spec.proxy is not None or COMPOSE_SERVICE not in wanted.metadata.labels:
        return wanted
    kept = wanted._replace(spec=replace(wanted.spec, proxy=stored.spec.proxy))
    return kept if _is_valid(kept) else wanted


def _has_moved(name: str, stored: Resource, wanted: Resource) -> bool:
    """Returns whether a route's setting from an earlier release has another place now, and would count twice."""
    if wanted.kind != "Ingress":
        return False
    if name == "allowFrom":
        return bool(stored.spec.allow_from == wanted.spec.devices_from)
    is_first = stored.spec.proxy is None and wanted.spec.proxy is not None and bool(wanted.spec.proxy.config)
    return name == "basicAuth" and is_first and stored.spec.basic_auth.secret == stored.metadata.name


def lasts(old: Resource, new: Resource) -> bool:
    """Returns whether applying the unchanged source again leaves this edit in place."""
    had, has = settings(old), settings(new)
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
    """Yields findings for reduced protection, and notes for settings kept although the source omits them."""
    intent = change.intent
    for old, new in change.replaced(*KINDS):
        if old.kind != "Ingress" and new is not None and (effects := list(_reductions(old, new))):
            remedy, level = "if you did not mean that, restore the setting", Level.WARNING
            if _EFFECTS["snapshots.destination"] in effects and not (intent.accepts_loss or intent.is_edit):
                edit = f"cloudlessctl -n {old.metadata.namespace} edit {old}"
                remedy, level = f"restore the destination; or first remove it with `{edit}`", Level.REFUSAL
            yield old.finding(Reason.PROTECTION_REDUCED, f"{old} loses protection: {listed(effects)}", remedy, level)
        is_deployed = intent.app is not None or not (intent.is_edit or old.app)
        is_recorded = new is not None and DECLARED in new.metadata.annotations and (new != old or intent.is_rollback)
        is_deployed &= DOMAIN not in old.metadata.annotations  # a domain is in no files
        if is_deployed and is_recorded and (kept := (settings(new).keys() & settings(old).keys()) - _declared(new)):
            message = f"{old} keeps {listed(sorted(kept))}, which this version of its source does not set"
            remedy = f"to change that: cloudlessctl -n {old.metadata.namespace} edit {old}"
            yield old.finding(Reason.PROTECTION_KEPT, message, remedy, Level.NOTE)
    for new in change.puts("Ingress"):
        is_deployed = intent.app is not None or not (intent.is_edit or new.app)
        if is_deployed and change.before.get(new.key) is None and undeclared(new):
            from cloudless.exposure.audience import of_ingress

            host = next((rule.host for rule in new.spec.rules), "") or str(new)
            message = f"{host} admits only {of_ingress(new.spec)}, as was set earlier beside the files"
            command = f"domain add {new.app} {host} --anyone" if new.app else f"edit {new}"
            remedy = f"to open it: cloudlessctl -n {new.metadata.namespace} {command}"
            yield new.finding(Reason.PROTECTION_KEPT, message, remedy, Level.NOTE)
    for old, new in change.replaced("App"):
        yield from _of_app(old, new) if new is not None else ()


def _of_app(old: Resource, new: Resource) -> Iterator[Finding]:
    """Yields warnings if an app's update policy protects less, or it no longer follows its repository."""
    from cloudless.resources.app.updates import KEEP, AppUpdatePolicy

    remedy = "if you did not mean that, restore the setting"
    had, has = (app.spec.spec.updates or AppUpdatePolicy() for app in (old, new))
    effects = ["a failed update no longer restores its data"] if had.restore_data and not has.restore_data else []
    if (has.keep or KEEP) < (had.keep or KEEP):
        effects.append("fewer snapshots are kept")
    excluded = (name for name in has.exclude_volumes if name not in had.exclude_volumes)
    effects += (f"volume {name} gets no snapshot before a new image" for name in excluded)
    if effects:
        yield old.finding(Reason.PROTECTION_REDUCED, f"{old} loses protection: {listed(effects)}", remedy)
    if old.spec.spec.git and not new.spec.spec.git:
        yield old.finding(Reason.SOURCE_DROPPED, f"{old} no longer follows its repository", remedy)


def _reductions(old: Resource, new: Resource) -> Iterator[str]:
    """Yields a phrase for each way in which a volume or bucket is less protected than before."""
    from cloudless.resources.volume.policy import KEEP

    had, has = settings(old), settings(new)
    yield from (effect for name, effect in _EFFECTS.items() if name in had and name not in has)
    if "snapshots.schedule" in had and "snapshots.schedule" in has:
        limits = (("snapshots.keep", KEEP), ("snapshots.keepFor", float("inf")))
        if any(has.get(name, default) < had.get(name, default) for name, default in limits):
            yield "fewer of its snapshots are kept"
    if has.get("protection") == "none" != had.get("protection"):
        yield "its default standby and snapshots are deleted"
    if had.get("versioning") == "enabled" and has.get("versioning") == "suspended":
        yield "new versions of its objects replace the old ones"
    if old.kind == "Bucket" and (copies := _as_stored(new).spec.replication_factor) < old.spec.replication_factor:
        yield f"its objects get {copies} copies instead of {old.spec.replication_factor}"
