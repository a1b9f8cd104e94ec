"""Finds the revisions of apps that wrote a volume's present data, which its next snapshot records (ADR 0110)."""

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import holders, mounting
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotAuthor


def authors_of(state: State, volume: PersistentVolume) -> tuple[SnapshotAuthor, ...]:
    """Returns the revision in effect of each app that owns or mounts the volume."""
    namespace = volume.metadata.namespace
    users = (user.metadata for user in mounting(state, namespace, volume.metadata.name))
    names = sorted({metadata.labels.get(APP, "") for metadata in (volume.metadata, *users)})
    apps = filter(None, (state.table(App).get((namespace, name)) for name in names))
    return tuple(SnapshotAuthor(app.metadata.name, _in_effect(state, app, volume)) for app in apps if app.history)


def _in_effect(state: State, app: App, volume: PersistentVolume) -> int:
    """Returns the number of the app's newest revision that has run on the volume's data."""
    history = list(app.history)
    if _precedes_restore(state, app, volume):
        history.pop()
    for member in (member for member in app.current.members if member.kind == "Workload"):
        record = state.workloads.get((app.metadata.namespace, member.name))
        if record is not None and record.preparation is not None:  # its later generations have not started
            waiting = {rev.created_at_ms for rev in record.history if rev.generation > record.preparation.previous}
            first = next((at for at, revision in enumerate(history) if revision.created_at_ms in waiting), None)
            history = history[:first]
    return (history or app.history[:1])[-1].number


def _precedes_restore(state: State, app: App, volume: PersistentVolume) -> bool:
    """Returns whether the app has returned to an earlier revision, and is stopped until its data has followed."""
    update, current, fill = app.update.running if app.update else None, app.current, volume.status.fill
    if update is None or not current.returns_to or current.created_at_ms < update.started_at_ms:
        return False
    is_restored = fill is not None and fill.finished_at_ms >= current.created_at_ms
    return not is_restored and all(replica.stopping for replica in holders(state, volume))
