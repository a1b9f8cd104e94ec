"""Remembers that a way in was closed or restricted beside the user's files, so that those files do not undo it.

An annotation says where it was done. The next deployment of the files removes it: by then they agree, or the user has
consented. While an app is down, it has that annotation for all its resources.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from cloudless.changes import protection
from cloudless.changes.change import CONSOLE, Change, Intent, Resource, Stored
from cloudless.changes.finding import Finding, Reason
from cloudless.changes.ways import Way, ways_of
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import RESTRICTED_BY
from cloudless.exposure.audience import ANYONE, CLOSED

EDIT: Final = "edit"
_REMEMBERED_MAX: Final = 200
_UNDONE: Final = {EDIT: "that undoes an edit", CONSOLE: "that undoes a change that was made in the console"}


def marked(before: Stored, stored: Resource | None, new: Resource, intent: Intent, *, is_source: bool) -> Resource:
    mark = stored.metadata.annotations.get(RESTRICTED_BY, "") if stored else ""
    if intent.from_console:
        mark = CONSOLE if mark or _narrows(before, stored, new) else ""
    elif not is_source:
        mark = EDIT if stored and not _only_adds(stored, new) and _narrows(before, stored, new) else mark
    elif not intent.is_rollback:
        mark = ""
    if mark == new.metadata.annotations.get(RESTRICTED_BY, ""):
        return new
    others = {key: value for key, value in new.metadata.annotations.items() if key != RESTRICTED_BY}
    return new._replace(metadata=replace(new.metadata, annotations=others | ({RESTRICTED_BY: mark} if mark else {})))


def _narrows(before: Stored, stored: Resource | None, new: Resource) -> bool:
    configs = partial(before.all, "ProxyConfig", new.metadata.namespace)
    has = ways_of(new, before.get, configs)
    if stored is None:
        return new.kind == "Ingress" and any(each.audience.kind != ANYONE for each in has)
    places, had = {way.place: way.audience for way in has}, ways_of(stored, before.get, configs)
    return not all(old.audience.is_within(places.get(old.place, CLOSED)) for old in had)


def _only_adds(stored: Resource, new: Resource) -> bool:
    """Such a setting survives a deployment anyway."""
    had, has = protection.settings(stored), protection.settings(new)
    return new.kind == "Ingress" and had.items() <= has.items() and protection.lasts(stored, new)


def undone(change: Change, way: Way, earlier: Way | None, behind: list[Resource]) -> str:
    """How a deployment that widens this way undoes what somebody did elsewhere; empty if it does not."""
    intent = change.intent
    if intent.is_edit or not (intent.app is not None or intent.from_files):
        return ""
    stored = change.before.get(way.resource.key)
    marks = [each.metadata.annotations.get(RESTRICTED_BY) for each in (stored, earlier and earlier.resource) if each]
    marks += [_deleted_by(change, way, behind)] if stored is None else []
    # The console edits the files of the current revision. A deployment of some services may have replaced those.
    app = change.before.get(("App", way.resource.metadata.namespace, way.resource.app)) if intent.from_console else None
    is_continued = app is not None and app.spec.current.cause == CONSOLE
    return next((_UNDONE[each] for each in _UNDONE if each in marks and (each == EDIT or not is_continued)), "")


def _deleted_by(change: Change, way: Way, behind: list[Resource]) -> str:
    """What `compose down` or `rm` deleted went together with its workload, and is meant to return."""
    namespace, member = way.resource.metadata.namespace, (way.resource.kind, way.resource.metadata.name)
    app = change.before.get(("App", namespace, way.resource.app)) if way.resource.app else None
    if app is not None and (mark := _at_down(app.metadata).get(str(way.resource))):
        return mark
    if app is None or not any(change.before.get(workload.key) for workload in behind):
        return ""
    for age, revision in enumerate(reversed(app.spec.history)):
        if any((each.kind, each.name) == member for each in revision.members):
            return CONSOLE if age else EDIT
        if revision.cause != CONSOLE:
            break
    return ""


def to_remember(before: Stored, app: Resource) -> str:
    """The annotation of an app that is taken down, or deployed in part: its resources with a mark, and those that
    were deleted by hand."""
    found, namespace = _at_down(app.metadata), app.metadata.namespace
    members = [(each.kind, namespace, each.name) for each in app.spec.current.members]
    is_whole = all(before.get(key) for key in members if key[0] == "Workload")
    for key in (key for key in members if key[0] in ("Ingress", "Service")):
        stored = before.get(key)
        if mark := stored.metadata.annotations.get(RESTRICTED_BY) if stored else EDIT * is_whole:
            found[f"{key[0].lower()}/{key[2]}"] = mark
    for revision in reversed(app.spec.history[:-1] if app.spec.current.cause == CONSOLE else ()):
        dropped = (e for e in revision.members if e.kind == "Ingress" and (e.kind, namespace, e.name) not in members)
        found = {f"ingress/{each.name}": CONSOLE for each in dropped} | found
        if revision.cause != CONSOLE:
            break
    return ",".join(f"{name}={mark}" for name, mark in sorted(found.items())[:_REMEMBERED_MAX])


def _at_down(app: Metadata) -> dict[str, str]:
    pairs = (each.partition("=") for each in app.annotations.get(RESTRICTED_BY, "").split(","))
    return {name: mark for name, _, mark in pairs if mark}


def forgotten(change: Change) -> Iterator[Finding]:
    """Warns when a service is deleted by hand with a restriction of its port, which only its app's `down` remembers."""
    for old, new in change.replaced("Service") if change.intent.app is None else ():
        if new is None and old.app and RESTRICTED_BY in old.metadata.annotations:
            message = f"{old} is deleted with a restriction that your files may lack"
            yield old.finding(Reason.PROTECTION_REDUCED, message, "add it to them before you deploy them again")
