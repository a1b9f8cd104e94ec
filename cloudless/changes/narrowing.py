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
    """Returns `new` with the annotation that says where it was restricted set, kept or removed."""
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
    """Returns whether the write admits fewer clients than before, or creates a restricted ingress."""
    configs = partial(before.all, "ProxyConfig", new.metadata.namespace)
    has = ways_of(new, before.get, configs)
    if stored is None:
        return new.kind == "Ingress" and any(way.audience.kind != ANYONE for way in has)
    places, had = {way.place: way.audience for way in has}, ways_of(stored, before.get, configs)
    return not all(old.audience.is_within(places.get(old.place, CLOSED)) for old in had)


def _only_adds(stored: Resource, new: Resource) -> bool:
    """Returns whether an ingress only gains protective settings, which survive a deployment anyway."""
    had, has = protection.settings(stored), protection.settings(new)
    return new.kind == "Ingress" and had.items() <= has.items() and protection.lasts(stored, new)


def undone(change: Change, way: Way, earlier: Way | None, behind: list[Resource]) -> str:
    """Returns a clause that says which edit a deployment undoes by widening this way, or an empty string."""
    intent = change.intent
    if intent.is_edit or not (intent.app is not None or intent.from_files):
        return ""
    stored = change.before.get(way.resource.key)
    marks = [
        resource.metadata.annotations.get(RESTRICTED_BY)
        for resource in (stored, earlier and earlier.resource)
        if resource
    ]
    marks += [_deleted_by(change, way, behind)] if stored is None else []
    # The console edits the files of the current revision. A deployment of some services may have replaced those.
    app = change.before.get(("App", way.resource.metadata.namespace, way.resource.app)) if intent.from_console else None
    is_continued = app is not None and app.spec.current.cause == CONSOLE
    return next((_UNDONE[mark] for mark in _UNDONE if mark in marks and (mark == EDIT or not is_continued)), "")


def _deleted_by(change: Change, way: Way, behind: list[Resource]) -> str:
    """Returns where the way's resource was deleted (EDIT or CONSOLE), or an empty string. What `compose down` or `rm`
    deleted went together with its workload, and is meant to return."""
    namespace, member = way.resource.metadata.namespace, (way.resource.kind, way.resource.metadata.name)
    app = change.before.get(("App", namespace, way.resource.app)) if way.resource.app else None
    if app is not None and (mark := _remembered_marks(app.metadata).get(str(way.resource))):
        return mark
    if app is None or not any(change.before.get(workload.key) for workload in behind):
        return ""
    for age, revision in enumerate(reversed(app.spec.history)):
        if any((entry.kind, entry.name) == member for entry in revision.members):
            return CONSOLE if age else EDIT
        if revision.cause != CONSOLE:
            break
    return ""


def to_remember(before: Stored, app: Resource) -> str:
    """Returns the annotation for an app that is taken down, or deployed in part: its resources with a mark, and those
    that were deleted by hand."""
    found, namespace = _remembered_marks(app.metadata), app.metadata.namespace
    members = [(member.kind, namespace, member.name) for member in app.spec.current.members]
    is_whole = all(before.get(key) for key in members if key[0] == "Workload")
    for key in (key for key in members if key[0] in ("Ingress", "Service")):
        stored = before.get(key)
        if mark := stored.metadata.annotations.get(RESTRICTED_BY) if stored else (EDIT if is_whole else ""):
            found[f"{key[0].lower()}/{key[2]}"] = mark
    for revision in reversed(app.spec.history[:-1] if app.spec.current.cause == CONSOLE else ()):
        dropped = (
            member
            for member in revision.members
            if member.kind == "Ingress" and (member.kind, namespace, member.name) not in members
        )
        found = {f"ingress/{member.name}": CONSOLE for member in dropped} | found
        if revision.cause != CONSOLE:
            break
    return ",".join(f"{name}={mark}" for name, mark in sorted(found.items())[:_REMEMBERED_MAX])


def _remembered_marks(app: Metadata) -> dict[str, str]:
    """Returns the marks in an app's `RESTRICTED_BY` annotation, by name."""
    pairs = (pair.partition("=") for pair in app.annotations.get(RESTRICTED_BY, "").split(","))
    return {name: mark for name, _, mark in pairs if mark}


def forgotten(change: Change) -> Iterator[Finding]:
    """Warns when a service is deleted by hand with a restriction of its port, which only its app's `down` remembers."""
    for old, new in change.replaced("Service") if change.intent.app is None else ():
        if new is None and old.app and RESTRICTED_BY in old.metadata.annotations:
            message = f"{old} is deleted with a restriction that your files may lack"
            yield old.finding(Reason.PROTECTION_REDUCED, message, "add it to them before you deploy them again")
