"""`SnapshotFabric` whose nodes keep real volumes, and run the agent's workers on them in this process."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import socket
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final
from unittest import mock

from cloudless.agent.snapshots import damage, file_cache, process, unchanged, worker
from cloudless.agent.snapshots.integrity import checksums
from cloudless.agent.snapshots.sync import index, state
from cloudless.agent.snapshots.sync import worker as sync_worker
from cloudless.agent.snapshots.sync.journal import Journal
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.snapshots.sync.receiver import Receiver
from cloudless.agent.volumes.disk import filesystems, images
from cloudless.agent.volumes.store import VolumeStore
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository
from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.volumes.snapshots import results, task_api
from cloudless.coordinator.volumes.snapshots.task_api import report_entry
from cloudless.core.model import AssignedVolume, Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import MEND_FEATURE, SCRUB_FEATURE
from cloudless.core.storage.volume_tasks import CHECK_FEATURE, VolumeTask, VolumeTaskState, VolumeTaskStatus
from cloudless.errors import CloudlessError, Corrupt, Unavailable
from cloudless.host.files import opened
from cloudless.resources.volumesnapshot.model import VolumeRepository
from cloudless.s3 import probe
from cloudless.testing.changes.disks.target import Target, external_key
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.s3 import MemoryObjects
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, syncer
from cloudless.testing.storage.snapshot_volumes import KEY, MIB, volume_store

NODES: Final = ("a", "b", "c")
VOLUME_BYTES: Final = 16 * MIB
_DISK_BYTES: Final = 256 * MIB
_TICK_S: Final = 0.012  # of the file clock; a file that changes in the tick of a freeze is not recorded

Files = dict[str, bytes]


class DiskFabric(SnapshotFabric):
    """`buckets`: by repository. `copied` is called with the uid of a copy, or the id of a snapshot, that has just got
    the volume's files."""

    def __init__(self, stores: dict[str, VolumeStore]) -> None:
        super().__init__()
        self.stores, self.boots = stores, 0
        self.buckets: defaultdict[str, MemoryObjects] = defaultdict(self._new_bucket)
        self.targets: defaultdict[str, Target] = defaultdict(Target)  # by prefix; their repositories are `buckets`
        self.passwords: dict[str, str] = {}  # by the secret of a destination
        self.lead: Callable[[], None] = lambda: None  # the leader's other loops
        self.bucket_error: Callable[[str], OSError | CloudlessError | None] = lambda verb: None
        self.copied: Callable[[str | int], None] = lambda copy: None
        self.log_task: Callable[[str], None] = lambda line: None
        self.apply(AnnounceCoordinator("c1", "0.3.0", SCHEMA))
        for name in stores:
            features = (
                *syncer().features,
                Feature(CHECK_FEATURE, True),
                Feature(SCRUB_FEATURE, True),
                Feature(MEND_FEATURE, True),
            )
            self.join(name, info=replace(syncer(), features=features))

    def settle(self, *, rounds_max: int = 300) -> int:
        rounds = super().settle(rounds_max=rounds_max)
        self.lead()
        return rounds + super().settle(rounds_max=rounds_max)

    def objects(self, prefix: str, repository: str) -> MemoryObjects:
        """Returns a repository of the off-site bucket with this prefix."""
        # An app has the same repository id under each prefix.
        return self.targets[prefix].repositories.setdefault(repository, self.buckets[f"{prefix}/{repository}"])

    def opened(self, repository: str) -> tuple[MemoryObjects, bytes]:
        """Returns the objects and the key of a volume's repository."""
        record = self.state.table(VolumeRepository)[NAMESPACE, repository]
        if (to := record.destination) is None:
            return self.buckets[repository], KEY
        name = record.imported_from or repository
        return self.objects(to.prefix, name), external_key(self.passwords[to.secret].encode(), name)

    def boot_id(self) -> str:
        return f"boot {self.boots}"

    def data(self, name: str) -> Path:
        """The files of a volume, or of a copy."""
        status = self.volume(name).status
        return self.stores[status.node_id].directory(status.uid) / images.MOUNT / images.DATA

    def files_of(self, name: str) -> Files:
        """Nothing if its file system is gone, has failed, or could not be created."""
        status = self.volume(name).status
        stored = self.disks[status.node_id].get(status.uid)
        return (
            {}
            if stored is None or stored.broken or status.uid not in self.stores[status.node_id].uids()
            else {each.name: each.read_bytes() for each in self.data(name).iterdir() if not each.is_dir()}
        )

    def files_in(self, snapshot: str) -> Files:
        """Those that a restore would give whole."""
        status, objects = self.snapshots()[snapshot].status, MemoryObjects()
        bucket, key = self.opened(status.repository)
        objects.stored = bucket.stored
        repository, found = Repository(objects, key), {}
        with contextlib.suppress(Corrupt):
            root = repository.root(Reference(status.id, status.root))
            for entry in repository.entries(root)[1:]:
                if None not in (chunks := list(repository.contents(iter(entry.pieces), root.locations))):
                    found[entry.name.decode()] = b"".join(filter(None, chunks))
        return found

    def _new_bucket(self) -> MemoryObjects:
        def before(verb: str, name: str) -> None:
            if error := self.bucket_error(verb):
                raise error

        objects = MemoryObjects()
        objects.before = before
        return objects

    def _volumes_step(self, node_id: str) -> bool:
        changed, store = super()._volumes_step(node_id), self.stores[node_id]
        for uid in {*store.uids()} - {*self.disks[node_id]}:
            store.remove(uid)
        for uid in {*self.disks[node_id]} - {*store.uids()}:
            try:
                asyncio.run(store.create(AssignedVolume(uid, "default", uid, VOLUME_BYTES)))
            except OSError as error:
                self.disks[node_id][uid] = replace(self.disks[node_id][uid], error=str(error))
            else:
                self.disks[node_id][uid] = replace(self.disks[node_id][uid], error="")
        return changed

    def _run_tasks(self) -> int:
        ready = sorted(each.id for each in self.state.nodes.values() if each.state is NodeState.READY)
        tasks = [(node_id, task) for node_id in ready for task in assigned_tasks(self.state, node_id)]
        for node_id, task in tasks:
            if task.send is not None or self.holds(task):
                continue
            if task.receive is not None and task.receive.from_node:
                sending = [(one, each) for one, each in tasks if each.send and each.send.to_uid == task.volume_uid]
                if not sending:
                    continue
                self._round(*sending[0], node_id, task)
            else:
                self._tell(node_id, task, _attempt(lambda progress: self._work(node_id, task, progress)))  # noqa: B023
            return 1
        return 0

    def _work(self, node_id: str, task: VolumeTask, progress: Progress) -> None:
        time.sleep(_TICK_S)
        mount = self.stores[node_id].directory(task.volume_uid) / images.MOUNT if task.volume_uid else Path()
        if task.receive is not None:
            with opened(mount, os.O_DIRECTORY) as top:
                Journal(top, mount.parent, spare_bytes=0).settle()
                sync_worker.examine(top, mount.parent, progress, move_id=0)
            return
        location = {"repository": task.repository} if task.repository else None
        objects, key = self.opened(task.repository) if task.repository else (None, KEY)
        job = {
            "task": dataclasses.asdict(task),
            "location": location,
            "key": key.hex(),
            "mount": str(mount),
            "about": task_api._about(self.state, results.assigned_task(self.state, node_id, task.id)),
        }
        with contextlib.ExitStack() as stack:
            for patch in (
                mock.patch.object(process, "open_mount", lambda at: stack.enter_context(opened(at, os.O_DIRECTORY))),
                mock.patch.object(worker, "S3Location", lambda repository: repository),
                mock.patch.object(worker, "open_directory", return_value=objects),
                mock.patch.object(probe, "missing_rule_above", return_value=""),
                mock.patch.object(worker, "RetryingObjects", lambda objects, *_, **__: objects),
            ):
                stack.enter_context(patch)
            worker.run(job, progress)
        if task.capture is not None:
            progress.epoch = task.capture.epoch
            self.copied(task.capture.snapshot_id)

    def _round(self, source: str, send: VolumeTask, target: str, receive: VolumeTask) -> None:
        assert send.send is not None
        assert receive.receive is not None
        asked, expected = send.send, receive.receive
        volume, copy = self.stores[source].directory(send.volume_uid), self.stores[target].directory(asked.to_uid)
        (near, far), (ours, theirs) = socket.socketpair(), socket.socketpair(type=socket.SOCK_DGRAM)

        def sending(progress: Progress) -> None:
            with near, ours, theirs, opened(volume / images.MOUNT, os.O_DIRECTORY) as top:
                sync_worker.send(Link(near), top, volume, asked, progress, clones=theirs)

        def receiving(progress: Progress) -> None:
            with far, opened(copy / images.MOUNT, os.O_DIRECTORY) as top:
                journal = Journal(top, copy, spare_bytes=self.stores[target].spare_for(asked.to_uid)[0])
                Receiver(Link(far), journal, top, copy, round=asked.round, growth_bytes=0).run()
                if expected.verify:
                    sync_worker.examine(top, copy, progress, move_id=expected.verify)

        time.sleep(_TICK_S)
        with ThreadPoolExecutor(1) as pool:
            receiver = pool.submit(_attempt, receiving)
            sent, received = _attempt(sending), receiver.result()
        if state.read(copy).round == asked.round:
            self.copied(asked.to_uid)
        if sent.reason not in ("", state.PEER_UNREACHABLE):
            self._tell(source, send, sent)
        else:
            self._tell(target, receive, received)

    def _tell(self, node_id: str, task: VolumeTask, progress: Progress) -> None:
        found = damage.read(self.stores[node_id].directory(task.volume_uid)) if task.volume_uid else None
        ended = VolumeTaskState.FAILED if progress.reason else VolumeTaskState.DONE
        status = VolumeTaskStatus(task.id, ended, **dataclasses.asdict(progress), damage=found)
        self.log_task(f"{task.kind} on {node_id}: {progress.reason or 'done'} {progress.message}".strip())
        command = report_entry(self.state, node_id, status, now_ms=self.now_ms)
        assert command is not None
        assert self.apply(command, actor=f"node/{node_id}").result.accepted


def _attempt(work: Callable[[Progress], Any]) -> Progress:
    progress = Progress()
    try:
        work(progress)
        progress.message = ""
    except (CloudlessError, OSError) as error:
        progress.reason, progress.message = process.explain(error)
    return progress


def unreachable(verb: str) -> Unavailable:
    return Unavailable("the bucket does not answer", reason="EndpointUnavailable")


@contextlib.contextmanager
def disk_fabric(directory: Path, nodes: Sequence[str] = NODES) -> Iterator[DiskFabric]:
    """Each node has a small disk of its own, so that it can really be full."""
    with contextlib.ExitStack() as stack:
        stores = {}
        for name in nodes:
            (disk := directory / name).mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={_DISK_BYTES}", "tmpfs", disk], check=True)
            stack.callback(filesystems.unmount, disk, detach=True)
            stores[name] = stack.enter_context(volume_store(disk))
        fabric = DiskFabric(stores)
        for module in (file_cache, checksums, index, unchanged):
            stack.enter_context(mock.patch.object(module, "boot_id", fabric.boot_id))
        stack.enter_context(mock.patch.object(process, "yield_to_others"))
        yield fabric
