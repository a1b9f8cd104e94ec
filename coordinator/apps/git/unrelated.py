"""Recognises a commit that leaves the app's own files alone. It must not undo what a user has done by hand since."""

import hashlib

from cloudless.api.v1 import app_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core.history import judged_history
from cloudless.coordinator.apps.core.images import always_pulled
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.definitions import contents, resources
from cloudless.coordinator.apps.definitions.applying import Outcome
from cloudless.coordinator.core.state import State
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.git import ENV_FILE
from cloudless.resources.app.model import App, AppRevision


def repeated_revision(state: State, envelope: Envelope, app: App, content: pb.AppContent) -> AppRevision | None:
    """Returns the revision of the last applied commit if it has this content, or else None."""
    last = next(filter(_is_of_follower, reversed(judged_history(app))), None)
    try:
        known = last and contents.opened(state, envelope, app, last)
    except FailedPrecondition:
        return None
    if not known or (known.source, known.updates) != (content.source, content.updates):
        return None
    old, new = (resources.by_name(version, app.metadata) for version in (known, content))
    is_same = old.keys() == new.keys() and all(
        resource.HasField("stored") or resource == old[k] for k, resource in new.items()
    )
    return last if is_same else None


def _is_of_follower(revision: AppRevision) -> bool:
    """Returns whether the follower applied the revision. One from before log schema 18 shows that only by its cause."""
    return revision.unattended or (
        revision.commit is not None and revision.cause == f"commit {revision.commit.id[:12]}"
    )


def may_bring_images(state: State, app: App, repeated: AppRevision, *, has_returned: bool) -> bool:
    """Returns whether a commit with unchanged files may still bring new images. With the pull policy Always, each
    commit looks for new images, unless a user has chosen another revision. After a failure, the fix may be in the image
    alone."""
    is_current = app.current.content_secret == repeated.content_secret and not app.current.returns_to
    return (is_current or (has_returned and app.current.returns_to > 0)) and any(
        always_pulled(workload.spec) for workload in workloads_of(state, app.metadata)
    )


def changes_only_images(before: State, after: State, namespace: str, outcome: Outcome) -> bool:
    """Returns whether the outcome changes nothing but workloads whose metadata and spec stay equal."""

    def is_as_before(name: str) -> bool:
        old, new = before.workloads[namespace, name], after.workloads[namespace, name]
        return (old.metadata, old.spec) == (new.metadata, new.spec)

    return all(
        changed == "unchanged" or ((kind, changed) == ("Workload", "updated") and is_as_before(name))
        for (kind, name), changed in outcome.changes.items()
    )


def files_digest(content: pb.AppContent) -> str:
    """Returns a digest of the content's files, resource names and images. It omits the variables, which viewers could
    guess from it. Mounted files are in the names of their resources."""
    files = sorted((name, data) for name, data in content.source.files.items() if not name.endswith(ENV_FILE))
    names = sorted(resource.stored.name or resource.configmap.metadata.name for resource in content.resources)
    images = sorted(
        container.image for resource in content.resources for container in resource.workload.spec.containers
    )
    return _digest(files, names, images)


def deployment_digest(state: State, app: App) -> str:
    """Returns a digest that changes with whatever a user does to the app or its workloads."""
    return _digest(
        app.current.number,
        [(workload.metadata.name, workload.revision) for workload in workloads_of(state, app.metadata)],
    )


def _digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]
