"""Keeps apps, Compose projects and other resources from replacing each other.

Two projects may each have a service `db`, so a label records the owner. Two directories may have one name, so the
workloads and volumes of a project that is named after its directory also record that directory.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.changes import protection
from cloudless.changes.change import Change, Intent, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_DIRECTORY, COMPOSE_PROJECT, COMPOSE_SERVICE, COMPOSE_UNNAMED
from cloudless.core.translated.compose_names import repository
from cloudless.core.translated.config_digest import KUBERNETES_KIND

# What an app can own, in the order in which conflicts are reported.
KINDS: Final = (
    *("Workload", "Volume", "Service", "Ingress", "Secret", "ConfigMap", "NetworkPolicy"),
    *("Bucket", "ServiceAccount", "DisruptionBudget", "Autoscaler", "Workflow", "ProxyConfig"),
)
PASTED_DIRECTORY: Final = "/console"  # stands for the directory of every text that is pasted into the console
_RENAME: Final = "give yours another name or namespace"


def belongs(resource: Metadata, app: Metadata) -> bool:
    """Returns whether the app owns the resource. An app also owns what `apply -f` created for its Compose project."""
    if APP in resource.labels:
        return resource.labels[APP] == app.name
    return COMPOSE_PROJECT in app.labels and resource.labels.get(COMPOSE_PROJECT) == app.labels[COMPOSE_PROJECT]


def is_owned(resource: Metadata) -> bool:
    """Returns whether the resource has the label of an app or of a Compose project."""
    return APP in resource.labels or COMPOSE_PROJECT in resource.labels


def has_app(before: Stored, resource: Resource) -> bool:
    """Returns whether the app in the resource's label exists. A volume keeps the label of a deleted app."""
    return bool(resource.app) and before.get(("App", resource.metadata.namespace, resource.app)) is not None


def merged(before: Stored, stored: Resource, wanted: Resource, intent: Intent) -> Resource:
    """Returns `wanted` with the stored owner labels if it names no owner, as when a program changes a project's
    password. But a manifest or a workload with the name of a project's resource is probably unrelated to it, and
    `findings` refuses it."""
    if intent.app is not None or intent.take_over or intent.is_edit:
        return wanted
    names = [APP] if has_app(before, stored) else []
    if not (wanted.project or intent.from_files or wanted.kind == "Workload"):
        names += [COMPOSE_PROJECT, COMPOSE_SERVICE]
    kept = {name: stored.metadata.labels[name] for name in names if name in stored.metadata.labels}
    if not kept:
        return wanted
    return wanted._replace(metadata=replace(wanted.metadata, labels={**kept, **wanted.metadata.labels}))


def findings(change: Change) -> Iterator[Finding]:
    """Yields findings about ownership conflicts, and about changes to an app's members from outside."""
    yield from conflicts(change)
    yield from other_kinds(change)
    for old, new in change.replaced(*KINDS):
        if change.intent.app is None and has_app(change.before, old):
            yield from _outside_app(change, old, new)


def conflicts(change: Change, *, deleting: bool = False) -> Iterator[Finding]:
    """Yields a finding for each written resource that has another owner. Reads only metadata, unless
    `are_two_directories` is given. `deleting`: they are the manifests of a deletion."""
    intent, check = change.intent, _Ownership(change)
    for new in sorted(change.puts(*KINDS), key=lambda resource: KINDS.index(resource.kind)):
        if (old := change.before.get(new.key)) is None or (conflict := check.conflict(old, new)) is None:
            continue
        if old.kind == "Volume" and old.spec.source is not None and not (deleting or is_owned(old.metadata)):
            continue  # it was restored or cloned under this name, for the app that uses the name next
        owner, remedy = conflict
        is_beside = not new.project and old.project in check.projects  # a native manifest in the project's directory
        if intent.take_over or intent.is_edit or (is_beside and intent.app is None):
            yield old.finding(Reason.TAKEN_OVER, f"{old} {owner}; it is taken over")
        else:
            on_purpose = "delete it by name" if deleting else "add --take-over"
            message = f"{old} in namespace {old.metadata.namespace} {owner}"
            remedy = f"{remedy}; if you mean that {old.kind.lower()}, {on_purpose}"
            if old.kind == "Volume" and not deleting and not is_owned(old.metadata):
                remedy = "to use its data, add --take-over; under another name or namespace, yours starts empty"
            yield old.finding(Reason.OWNED_BY_ANOTHER, message, remedy, Level.REFUSAL)
    yield from check.moved.values()


class _Ownership:
    def __init__(self, change: Change) -> None:
        self._change, self._intent = change, change.intent
        self._directories = {
            resource.project: _directory(resource) for resource in change.puts(*KINDS) if _directory(resource)
        }
        self.projects = {resource.project for resource in change.puts(*KINDS)} - {""}
        self.moved: dict[str, Finding] = {}  # by project

    def conflict(self, old: Resource, new: Resource) -> tuple[str, str] | None:
        """Returns a clause that names the stored resource's other owner, and a remedy, or None without a conflict."""
        app, mine, theirs = self._intent.app, new.project, old.project
        if app is not None:
            if belongs(old.metadata, app):
                return self._namesake(old, new)
        elif mine == theirs and (old.app == new.app or not has_app(self._change.before, old)):
            return self._namesake(old, new)
        apart = f"give each project a namespace of its own, such as -n {mine}"
        if theirs and not mine:
            return f"belongs to the Compose project {theirs!r}", _RENAME
        if theirs and theirs != mine:
            if mine in self._directories or COMPOSE_UNNAMED in old.metadata.annotations:
                apart += f"; if it is the same project, add --project-name {theirs}"
            return f"belongs to the Compose project {theirs!r}, not {mine!r}", apart
        if old.app:
            return f"belongs to app {old.app}", _RENAME
        if not mine:
            return f"does not belong to app {app.name if app else new.app}", _RENAME
        if self._predates_labels(old) and not (app and self._intent.take_over):
            return self._namesake(old, new)
        return f"does not belong to the Compose project {mine!r}", apart

    def _predates_labels(self, old: Resource) -> bool:
        """Returns whether the resource may lack owner labels because it was recovered, or because the first release
        labelled no Services, and no workloads of a project without `name:`."""
        from cloudless.core.translated.compose_upgrade import is_first_translation

        if old.kind not in ("Workload", "Service"):
            return old.is_recovered
        workload = self._change.before.get(("Workload", old.metadata.namespace, old.metadata.name))
        if workload is None or COMPOSE_SERVICE not in workload.metadata.labels:
            return False
        return old.kind == "Workload" or is_first_translation(workload.spec)

    def _namesake(self, old: Resource, new: Resource) -> tuple[str, str] | None:
        """Returns the conflict with another project of the same name, as `conflict` does, or None."""
        project, are_two = new.project, self._intent.are_two_directories
        if are_two is None or not project or project not in self._directories:
            return None
        here, recorded = self._directories[project], self._origin(old, project)
        remedy = f"give each a namespace of its own with -n; if they are one project, add --project-name {project}"
        if recorded and are_two(here, recorded):
            return f"belongs to the Compose project in {recorded}, not to the one in {here}", remedy
        if recorded == here and here != PASTED_DIRECTORY:
            return None
        # A moved directory, another machine, pasted text, or a release that recorded no directory.
        if new.kind == "Workload" and _repositories(new).isdisjoint(_repositories(old)):
            image = old.spec.containers[0].image
            return f"runs {image}, and may belong to another Compose project named {project!r}", remedy
        if recorded and recorded != here and self._is_unproven(old, new, recorded):
            remedy = f"if it is the same project, add -p {project} this once; if not, give yours another name with -p"
            return f"belongs to the Compose project in {recorded}, which may be another one than {here}", remedy
        if recorded and recorded != here and not self._is_known(old, here):
            message = (
                f"the project {project!r} was last applied from {recorded}, which is not on this machine; "
                f"{here} is assumed to be the same project"
            )
            self.moved.setdefault(project, old.finding(Reason.PROJECT_MOVED, message, level=Level.NOTE))
        return None

    def _is_known(self, old: Resource, directory: str) -> bool:
        """Returns whether the app was deployed from this directory before, as from a user's second machine."""
        app = self._change.before.get(("App", old.metadata.namespace, old.app)) if old.app else None
        return app is not None and any(revision.origin == directory for revision in app.spec.history)

    def _is_unproven(self, old: Resource, new: Resource, recorded: str) -> bool:
        """Returns whether an unknown directory would change the project's services, or take the data that it has
        left."""
        here = self._directories[new.project]
        if PASTED_DIRECTORY in (here, recorded) or self._is_known(old, here):
            return False
        if new.kind == "Volume":
            return not any(
                self._change.before.linked("Workload", old.metadata.namespace, (COMPOSE_PROJECT, new.project))
            )
        return new.kind == "Workload" and _settings(old) != _settings(new)

    def _origin(self, old: Resource, project: str) -> str:
        """Returns the directory that a stored resource came from, or an empty string if that is not known."""
        if old.kind in ("Workload", "Volume"):
            return _directory(old)
        workloads = self._change.before.linked("Workload", old.metadata.namespace, (COMPOSE_PROJECT, project))
        found = set(map(_directory, workloads))
        return self._directories[project] if self._directories[project] in found else max(found, default="")


def other_kinds(change: Change) -> Iterator[Finding]:
    """Yields a finding for each workload that is replaced by one of another Kubernetes kind."""
    for old, new in change.replaced("Workload"):
        if new is not None:
            yield from _other_kind(old, new, change.intent)


def _other_kind(old: Resource, new: Resource, intent: Intent) -> Iterator[Finding]:
    """Yields a finding if the Kubernetes kinds differ, since a Pod and a Deployment of one name would be one workload
    here. It is only a warning in an app, whose source the old one has left, an edit or a rollback."""
    theirs, mine = (workload.spec.replica_annotations.get(KUBERNETES_KIND) for workload in (old, new))
    if not theirs or not mine or theirs == mine:
        return
    if intent.app is not None or intent.is_edit or intent.is_rollback:
        yield old.finding(Reason.OTHER_KIND, f"{old} is a {theirs}, and is replaced by a {mine}")
    else:
        delete = f"cloudlessctl -n {old.metadata.namespace} delete workload {old.metadata.name}"
        remedy = f"rename the {mine}, or first run: {delete}"
        yield old.finding(Reason.OTHER_KIND, f"{old} is a {theirs}, not a {mine}", remedy, Level.REFUSAL)


def _outside_app(change: Change, old: Resource, new: Resource | None) -> Iterator[Finding]:
    """Yields a warning if the app's next deployment will undo this change to one of its resources."""
    app = change.before.get(("App", old.metadata.namespace, old.app))
    if app is None or all(
        (member.kind, member.name) != (old.kind, old.metadata.name) for member in app.spec.current.members
    ):
        return  # an orphan, or the job of a `compose run`
    if new is None:
        message = f"{old} belongs to app {old.app}, whose next deployment creates it again"
        yield old.finding(Reason.CHANGED_OUTSIDE_APP, message, "to prevent that, remove it from the app's files")
    elif (new.app, new.project) == (old.app, old.project) and not protection.lasts(old, new):
        message = f"{old} belongs to app {old.app}, whose next deployment undoes this change"
        yield old.finding(Reason.CHANGED_OUTSIDE_APP, message, "to keep it, make it in the app's files too")


def _directory(resource: Resource) -> str:
    """Returns the directory of the resource's Compose project, or an empty string."""
    return resource.metadata.annotations.get(COMPOSE_DIRECTORY, "")


def _settings(workload: Resource) -> list[object]:
    """Returns what tells two deployments of the same program apart. The tag of a built image is not known yet."""
    return [(repository(each.image), each.command, each.args, each.env) for each in workload.spec.containers]


def _repositories(workload: Resource) -> set[str]:
    """Returns the image repositories of a workload's containers."""
    return {repository(container.image) for container in workload.spec.containers}
