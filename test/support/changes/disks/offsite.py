"""The app of the volume and the off-site target: commands that change them, and the check of what is protected."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, cast
from unittest import mock

from cloudless.api.v1 import app_pb2, volume_pb2, volumesnapshot_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.backups.protection.report import backup_status
from cloudless.backups.repository import app_copies, catalog, points
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions import contents
from cloudless.coordinator.apps.definitions.state import DeleteApp, PutApp
from cloudless.coordinator.apps.offsite import api, read_back, saving
from cloudless.coordinator.apps.offsite.state import SetOffsiteTarget
from cloudless.coordinator.apps.restore_points import choice, plan
from cloudless.coordinator.core.commands import Command, DeleteWorkload, PutWorkload
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, protection_of
from cloudless.coordinator.volumes.persistent.api import Volumes
from cloudless.coordinator.volumes.snapshots import losses
from cloudless.coordinator.volumes.snapshots.api import VolumeSnapshots
from cloudless.coordinator.volumes.snapshots.external.imports import ExternalSnapshot, ImportVolumeSnapshot
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.errors import CloudlessError, Corrupt
from cloudless.problems.model import Facts
from cloudless.resources.app.model import App, AppMember, AppRevision
from cloudless.resources.app.restore_point import OFFSITE, RestorePoint
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, VolumeSource, location_of
from cloudless.s3.endpoint import S3Location
from cloudless.testing.changes.disks.fabric import VOLUME_BYTES, DiskFabric, disk_fabric
from cloudless.testing.changes.disks.model import NAME, Breach, Model
from cloudless.testing.changes.disks.target import external_key
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.volume_fabric import using

ENVELOPE: Final = Envelope(lambda purpose: hashlib.sha256(purpose.encode()).digest())
_PREFIXES: Final = ("first", "second")
_PASSWORDS: Final = ("correct horse battery staple", "another password, as long")


@contextlib.contextmanager
def leader(model: Model, directory: Path) -> Iterator[None]:
    """While it lasts, the fabric records restore points and writes the app's copies."""
    model.fabric.lead, model.scratch = functools.partial(_save, model.fabric), directory
    with contextlib.ExitStack() as stack:
        for module in (saving, read_back, catalog):
            stack.enter_context(mock.patch.object(module, "external_key", external_key))
        yield


def _open(fabric: DiskFabric, at: S3Location) -> Any:
    objects: Any = fabric.objects(*at.prefix.strip("/").split("/"))
    objects.stamps = lambda: {name: (size, 0) for name, size in objects.sizes().items()}
    return contextlib.nullcontext(objects)


def _propose(fabric: DiskFabric, commands: Sequence[Command]) -> None:
    for command in commands:
        result = fabric.apply(command, actor=saving.ACTOR).result
        assert result.accepted, result.message


def _save(fabric: DiskFabric, *, reads_back: bool = False) -> None:
    _propose(fabric, list(plan.additions(fabric.state)))
    open_, state, now_ms = functools.partial(_open, fabric), fabric.state, fabric.now_ms
    commands = saving.one_pass(
        state, ENVELOPE, b"key", now_ms=now_ms, reads_back=reads_back, compares=True, open_=open_
    )
    _propose(fabric, commands)


def read_back_all(model: Model) -> None:
    """Does what the leader does every 10 minutes."""
    fabric = model.fabric
    reader = read_back.Reader(ENVELOPE, functools.partial(_open, fabric))
    _propose(fabric, reader.changes(fabric.state, now_ms=fabric.now_ms))
    _propose(fabric, list(losses.replacements(fabric.state, now_ms=fabric.now_ms)))
    _save(fabric, reads_back=True)
    fabric.settle()


# -- commands ---------------------------------------------------------------------------------------------


def deploy(model: Model) -> None:
    """Applies a new revision, whose files state the volume's first size again."""
    fabric, metadata, release = model.fabric, Metadata(model.app, NAMESPACE), f"release-{model.fabric.index}"
    number = fabric.state.table(App).get((NAMESPACE, model.app), App()).current.number + 1
    content = app_pb2.AppContent(source={"type": "compose", "variables": {"RELEASE": release}})
    put, digest = contents.seal(fabric.state, ENVELOPE, metadata, number, content)
    revision = AppRevision(number, content_secret=put.secret.metadata.name, content_digest=digest)
    revision = replace(revision, members=(AppMember("Workload", model.workload),))
    workload = PutWorkload(Metadata(model.workload, NAMESPACE, {APP: model.app}), using(NAME))
    model.releases[model.app, number] = release
    _propose(fabric, (PutApp(metadata), put, workload, AddAppRevision(NAMESPACE, model.app, revision)))
    if model.is_up and model.volume.spec.size_bytes != VOLUME_BYTES:
        fabric.declare(NAME, replace(model.volume.spec, size_bytes=VOLUME_BYTES, node=""))
    fabric.advance(1000)
    fabric.settle()


def resize(model: Model) -> None:
    if model.is_up:
        size_bytes = model.volume.status.size_bytes + VOLUME_BYTES
        model.fabric.declare(NAME, replace(model.volume.spec, size_bytes=size_bytes, node=""))


def rename_service(model: Model) -> None:
    if model.is_up:
        _propose(model.fabric, [DeleteWorkload(NAMESPACE, model.workload)])
        model.workload = f"db-{model.fabric.index}"
        deploy(model)


def rename_app(model: Model) -> None:
    """Deletes the app, which keeps its volume, and deploys it under another name."""
    if model.is_up:
        model.fabric.do(DeleteWorkload(NAMESPACE, model.workload))
        model.fabric.do(DeleteApp(NAMESPACE, model.app))
        model.app, model.workload = f"shop-{model.fabric.index}", f"db-{model.fabric.index}"
        deploy(model)


def change_target(model: Model) -> None:
    """Sets a target, with the same or another prefix and password, or removes it."""
    fabric, chance = model.fabric, model.chance
    if protection_of(fabric.state).offsite is not None and chance.random() < 0.2:
        fabric.do(SetOffsiteTarget())
        return
    to = SnapshotDestination("https://s3.example.com", "", "backups", chance.choice(_PREFIXES))
    values = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key", "PASSWORD": chance.choice(_PASSWORDS)}
    model.log(f"  {to.prefix}, {values['PASSWORD'][:7]}")
    command = api.setting(
        fabric.state, ENVELOPE, OffsiteTarget(to), {key: each.encode() for key, each in values.items()}
    )
    assert command.target is not None
    fabric.passwords[command.target.destination.secret] = values["PASSWORD"]
    fabric.do(command)


def restore_elsewhere(model: Model) -> None:
    """Restores what the status calls off-site on a fresh fabric: each point by its id, one by time, and the newest."""
    if model.is_bucket_faulty:
        return
    read_back_all(model)
    fabric, app = model.fabric, model.fabric.state.table(App)[NAMESPACE, model.app]
    listed = choice.listed(fabric.state, app)
    offsite = (each for each in listed if choice.status_of(fabric.state, app, each).stored == OFFSITE)
    claimed = {each.copy: each for each in offsite if each.copy}  # a copy's id is the time at which it was written
    if (target := protection_of(fabric.state).offsite) is None:
        return
    to, external_at_ms = target.destination, _external_at_ms(model, location_of(target.destination))
    if not (claimed or external_at_ms):
        return
    found = catalog.find(cast("Any", fabric.targets[to.prefix]), fabric.passwords[to.secret])
    with tempfile.TemporaryDirectory(dir=model.scratch) as scratch, disk_fabric(Path(scratch), ["fresh"]) as fresh:
        fresh.buckets, fresh.passwords = fabric.buckets, {"keys": fabric.passwords[to.secret]}
        restore = functools.partial(_restore, model, fresh, replace(to, secret="keys"))  # noqa: S106
        for copy, point in claimed.items():
            restore(found, copy.root, oldest_ms=_taken_ms(point), newest_ms=copy.id)
        if claimed:
            written = sorted(claimed, key=lambda copy: copy.id)
            at_ms = model.chance.randint(written[0].id, max(fabric.now_ms, written[-1].id))
            oldest_ms = _taken_ms(claimed[[copy for copy in written if copy.id <= at_ms][-1]])
            restore(points.as_of(found, at_ms), f"app/{model.app}", oldest_ms=oldest_ms, newest_ms=at_ms, whole=True)
            model.counts["restores by time"] += 1
        if external_at_ms:
            restore(found, f"app/{model.app}", oldest_ms=external_at_ms, newest_ms=fabric.now_ms)


def _taken_ms(point: RestorePoint) -> int:
    return point.volumes[0].taken_at_ms


def _external_at_ms(model: Model, location: str) -> int:
    """Returns the time of the volume's copy at this target in `backup status`, or 0."""
    state, handlers = model.fabric.state, cast("Any", None)
    volume = to_proto(Volumes.with_status(handlers, state, model.volume), volume_pb2.PersistentVolume)
    snapshots = [
        to_proto(VolumeSnapshots.with_status(handlers, state, each), volumesnapshot_pb2.VolumeSnapshot)
        for each in model.fabric.snapshots().values()
    ]
    status = backup_status(Facts(model.fabric.now_ms, volumes=[volume], snapshots=snapshots))
    copies = (copy for data in status.data if data.name == NAME for copy in data.copies)
    return max((each.current_at_ms for each in copies if each.external and location in each.place), default=0)


def _restore(
    model: Model,
    fresh: DiskFabric,
    to: SnapshotDestination,
    found: Sequence[catalog.Stored],
    wanted: str,
    *,
    oldest_ms: int,
    newest_ms: int,
    whole: bool = False,
) -> None:
    """Takes the steps of `backup restore-data`. Only a flipped bit, which no listing shows, excuses a failure, and then
    the restore must report it."""
    is_rotten = any(
        each.stored is one for each in model.fabric.targets[to.prefix].repositories.values() for one in model.rotten
    )
    try:
        copy = catalog.choose(found, wanted)
        copy = points.newest_whole(found, copy) if whole else copy
        backup = app_copies.read(copy.root())
        (volume,), is_exact = backup.volumes, "/" not in wanted
        source, _ = points.data_of(found, copy, f"volume/{NAME}", created_at_ms=volume.created_at_ms, is_exact=is_exact)
        if source is None:
            raise Corrupt("it has no snapshot")
    except CloudlessError as error:
        if is_rotten:
            return
        raise Breach(f"Truth: {wanted} is called protected, and cannot be restored: {error}") from None
    capture, name = model.captures[source.reference.id], f"copy-{fresh.index}"
    if capture.at_ms > newest_ms or (source.about.taken_at_ms < oldest_ms and not is_rotten):
        raise Breach(f"Data: {wanted} has the data of {capture.at_ms}, and not of {oldest_ms} to {newest_ms}")
    if backup.content.source.variables["RELEASE"] != model.releases[model.app, backup.revision]:
        raise Breach(f"Data: {wanted} does not have the files of its revision")
    if (size_bytes := points.real_size(volume, source)) < capture.size_bytes:
        raise Breach(f"Data: the volume of {wanted} had {capture.size_bytes} bytes, and returns with {size_bytes}")
    about = source.about
    external = ExternalSnapshot(to, source.repository_id, *source.reference, name, about.taken_at_ms, about.size_bytes)
    fresh.do(ImportVolumeSnapshot(Metadata(name, NAMESPACE), replace(external, volume_size_bytes=size_bytes)))
    fresh.declare(name, VolumeSpec(size_bytes, "fresh", source=VolumeSource(name)))
    files, fill = fresh.files_of(name), fresh.volume(name).status.fill
    written = model.held[source.reference.id]
    wrong = sorted(each for each in written.keys() - capture.damaged if files.get(each) != written[each])
    if wrong and not (is_rotten and fill is not None and (fill.failure or fill.damaged_files)):
        raise Breach(f"Truth: {wanted} is called protected, and returns without {wrong}: {fill}")
    model.counts["restores on a fresh fabric"] += 1


COMMANDS: Final[dict[Callable[[Model], None], float]] = {
    deploy: 1.5,
    resize: 1,
    rename_service: 0.4,
    rename_app: 0.4,
    change_target: 1,
    read_back_all: 1,
    restore_elsewhere: 2,
}
