"""Chooses the digests of an app's image tags. See `workloads.core.image_digests` for those of one workload."""

from collections.abc import Iterable, Mapping

from cloudless.coordinator.apps.core.history import TABLE, judged_history
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.image_digests import digests_of, set_digests, used_by
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import ImagePullPolicy, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import FAILED, App


def agreed(records: Iterable[WorkloadRecord]) -> dict[str, str]:
    """Returns the digest of each tag, unless the workloads run different ones, as adopted workloads may."""
    found: dict[str, set[str]] = {}
    for record in records:
        for tag, digest in digests_of(record).items():
            found.setdefault(tag, set()).add(digest)
    return {tag: min(digests) for tag, digests in sorted(found.items()) if len(digests) == 1}


def always_pulled(spec: WorkloadSpec) -> set[str]:
    """Returns the image references that each apply resolves again. The default policy of `:latest` does not count."""
    return {
        container.image for container in all_containers(spec) if container.image_pull_policy is ImagePullPolicy.ALWAYS
    }


def kept(app: App, spec: WorkloadSpec, stored: WorkloadRecord | None, shared: Mapping[str, str]) -> dict[str, str]:
    """Returns the digests that an apply gives a workload without asking a node. `shared`: those of the app's
    workloads."""
    own = {} if stored is None else digests_of(stored)
    restarted = {tag: own[tag] for tag in always_pulled(spec) & own.keys()}  # a restart may have resolved them again
    return used_by(spec, {**shared, **own, **app.current.images, **restarted, **app.pulled_images})


def avoiding_failed(app: App, cached: Mapping[str, str]) -> dict[str, str]:
    """Replaces each digest that only failed revisions had with that of the newest other revision that has its tag."""
    history = judged_history(app)
    failed = {pin for revision in history if revision.outcome == FAILED for pin in revision.images.items()}
    others = [pin for revision in history if revision.outcome != FAILED for pin in revision.images.items()]
    avoided, newest = failed.difference(others), dict(others)
    return {tag: newest.get(tag, digest) if (tag, digest) in avoided else digest for tag, digest in cached.items()}


def share(t: Transition, record: WorkloadRecord) -> None:
    """Completes the app's revision and its other workloads with the digests that a node reported for `record`."""
    app = t.state.table(App).get((record.metadata.namespace, record.metadata.labels.get(APP, "")))
    if app is None or not app.history:
        return
    for workload in workloads_of(t.state, app.metadata):
        set_digests(
            t, workload.metadata.namespace, workload.metadata.name, {**digests_of(record), **digests_of(workload)}
        )
    members = {member.name for member in app.current.members if member.kind == "Workload"}
    known = agreed(workload for workload in workloads_of(t.state, app.metadata) if workload.metadata.name in members)
    if known.keys() - app.current.images.keys():
        current = replace(app.current, images={**known, **app.current.images})
        t.put(TABLE, replace(app, history=(*app.history[:-1], current)))
