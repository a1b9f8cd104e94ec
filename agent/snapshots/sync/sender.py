"""The source's side of a round.

A copy that is not whole is first filled in place, while the workload runs. An update then brings it to one moment, in
the steps of a snapshot (`capture`): send the files that hold still, freeze, set aside the rest, thaw, and send that.
"""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import os
import secrets
import stat
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import notes, reflinks, staging
from cloudless.agent.snapshots.file_cache import file_clock_ns, is_before
from cloudless.agent.snapshots.freezer import Freezer, turn
from cloudless.agent.snapshots.staging import ROUNDS_MAX, SMALL_BYTES
from cloudless.agent.snapshots.sync import blocks, plan, wire
from cloudless.agent.snapshots.sync.comparison import Comparison
from cloudless.agent.snapshots.sync.index import Index
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.snapshots.sync.plan import Known, Plan
from cloudless.agent.snapshots.sync.state import CopyState
from cloudless.agent.snapshots.tree import CHANGED, Tree, allocated
from cloudless.backups.repository.manifest import Entry, Parents
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import SendTask
from cloudless.errors import FailedPrecondition

_BUSY_NS: Final = 10 * 10**9  # a large file that changed this recently would change again while it is read

Statuses = Mapping[Parents, os.stat_result]


@dataclass(eq=False, repr=False)
class Sender:
    """`volume`: the volume's directory on the node's own disk."""

    link: Link
    index: Index
    tree: Tree
    freezer: Freezer
    volume: Path
    task: SendTask
    progress: Progress

    def __post_init__(self) -> None:
        self._comparison = Comparison(self.link, self.index, self.progress)
        self._sent: dict[int, str] = {}  # by inode: the stamp at which the target has all blocks of a file

    def run(self) -> None:
        """Returns when the target has applied the round. Blocks. Raises CloudlessError, OSError."""
        self._follow_target(self.link.hear(total_bytes=int))
        copy = self.link.hear(format=int, token=str, whole=bool)
        if copy["format"] != wire.FORMAT:
            raise FailedPrecondition(
                "the target's agent is too new", reason="FeatureMissing", remedy="upgrade this one"
            )
        if not copy["token"] or copy["token"] != self.index.token:
            self._comparison.rebuild(self.tree)
        if not copy["whole"]:
            self._fill()
        if copy["whole"] or not self.task.ahead:
            self._update(whole=copy["whole"])
        self.link.say(step="end")

    def _recall(self) -> None:
        files = (known for known in self.index.listing.values() if known.is_file)
        self._sent = {known.inode: known.stamp for known in files if known.inode not in self._comparison.written}

    def _fill(self) -> None:
        self._recall()
        barrier_ns = 0  # without one, the next round reads the files again
        with contextlib.suppress(FailedPrecondition):
            barrier_ns = self._barrier()
        statuses, listing = self._list(live=True)
        planned = self._plan(statuses, listing, live=True)
        self.link.say(step="fill")
        self._send_plan(planned)
        changed = self._changed(statuses)
        self.progress.begin("copying", sum(allocated(status) for status in changed.values()))
        unread = {status.st_ino for path, status in changed.items() if not self._send_live(path, status, barrier_ns)}
        self._comparison.flush()
        self.index.truncate(_sizes(planned), unread=unread)
        # Without a stamp an entry stays in the next plan, which has the metadata of one moment.
        stamps = {path: self._sent.get(known.inode, "") if known.is_file else "" for path, known in listing.items()}
        token = self._send_state(statuses, round=self.task.round if self.task.ahead else 0, whole=False)
        self.link.hear()
        self.index.commit(token, {path: known._replace(stamp=stamps[path]) for path, known in listing.items()})

    def _update(self, *, whole: bool) -> None:
        self._comparison.resume()
        self._recall()
        self.link.say(step="update")
        statuses, listing = self._list(live=True)
        if whole and listing == self.index.listing and not self._comparison.written:
            planned = self._plan(statuses, listing, live=True)  # nothing has changed, so nothing is frozen
        else:
            statuses, listing, planned = self._send_moment(self._send_idle_files(self._changed(statuses)))
        self._comparison.flush()
        self.index.truncate(_sizes(planned))
        self._send_plan(planned)
        token = self._send_state(statuses, round=self.task.round, whole=True)
        committed = self.link.hear(total_bytes=int)
        self.index.commit(token, listing)
        self._follow_target(committed)

    def _follow_target(self, journal: Mapping[str, int]) -> None:
        """Returns when the target has applied its journal."""
        self.progress.begin("applying", journal["total_bytes"] % 2**63)
        while (done_bytes := self.link.hear(done_bytes=int)["done_bytes"]) >= 0:
            self.progress.done_bytes = min(self.progress.total_bytes, self.progress.done_bytes + done_bytes)

    def _send_idle_files(self, changed: Statuses) -> Statuses:
        """Returns the files that are still to be sent."""
        before_bytes, may_clone = None, not self.task.stopped and reflinks.are_supported(self.tree.top)
        small_bytes = 0 if self.task.stopped else SMALL_BYTES  # a node with a full disk cannot stage, and must drain
        for _ in range(ROUNDS_MAX):
            recently_ns = file_clock_ns() - _BUSY_NS
            idle = {
                path: status
                for path, status in changed.items()
                if not may_clone or allocated(status) < reflinks.FILE_BYTES_MIN or is_before(status, recently_ns)
            }
            cost_bytes = sum(map(staging.cost_bytes, idle.values()))
            if cost_bytes <= small_bytes or (before_bytes is not None and cost_bytes > 0.75 * before_bytes):
                break
            self.progress.begin("copying", sum(map(allocated, idle.values())))
            barrier_ns = self._barrier()
            for path, status in idle.items():
                self._send_live(path, status, barrier_ns)
            before_bytes, changed = cost_bytes, self._changed(self._list(live=True)[0])
        return changed

    def _send_moment(self, busy: Statuses) -> tuple[Statuses, dict[Parents, Known], Plan]:
        self.progress.begin("pausing")
        with (
            contextlib.closing(reflinks.Clones(self.tree.top)) as clones,
            contextlib.closing(staging.Stage(self.volume)) as stage,
        ):
            self.freezer.sync()
            clones.add_largest(self.tree, [(path[:-1], path[-1], status) for path, status in busy.items()])
            with turn(self.tree.top, self.volume), self.freezer.frozen() as check:
                barrier_ns, staged = file_clock_ns(), []
                statuses, listing = self._list(live=False, check=check)
                for path, status in self._changed(statuses).items():
                    with self.tree.opened(path[:-1], path[-1]) as file:
                        clone = clones.get(status.st_ino)
                        staged.append((status, stage.add(file, status.st_size, clone=clone, check=check)))
                planned = self._plan(statuses, listing, live=False)
            self.progress.begin("sending", sum(part.end - part.start for _, parts in staged for part in parts))
            for status, segments in staged:
                try:
                    self._comparison.send(status.st_ino, status.st_size, segments)
                finally:
                    clones.check()
                clones.release(status.st_ino)
        racing = {path for path, status in statuses.items() if not is_before(status, barrier_ns)}
        return statuses, listing | {path: listing[path]._replace(stamp="") for path in racing}, planned

    def _barrier(self) -> int:
        self.freezer.sync()
        with turn(self.tree.top, self.volume), self.freezer.frozen():
            if self.task.stopped:
                time.sleep(0.02)  # so that the last writes are a clock tick before the barrier
            return file_clock_ns()

    def _send_live(self, path: Parents, status: os.stat_result, barrier_ns: int) -> bool:
        """Returns whether it could read the file, which may be in use."""
        self._sent.pop(status.st_ino, None)
        with _unless_changed(), self.tree.opened(path[:-1], path[-1]) as file:
            if os.fstat(file).st_ino == status.st_ino:
                self._comparison.send(status.st_ino, status.st_size, blocks.whole_file(file, status.st_size))
                if is_before(status, barrier_ns):
                    self._sent[status.st_ino] = _stamp(status)
                return True
        return False

    def _list(self, *, live: bool, check: Callable[[], None] = lambda: None) -> tuple[Statuses, dict[Parents, Known]]:
        statuses, listing = dict[Parents, os.stat_result](), dict[Parents, Known]()
        for parents, name, status in self.tree.walk(live=live):
            if len(listing) % 64 == 0:
                check()
            mode, path = status.st_mode, (*parents, name)
            if stat.S_ISBLK(mode) or (stat.S_ISCHR(mode) and status.st_rdev):
                continue
            target = b""
            if stat.S_ISLNK(mode):
                with _unless_changed(live=live):
                    target = os.readlink(name, dir_fd=self.tree.directory(parents))
                if not target:
                    continue
            statuses[path], listing[path] = status, Known(stat.S_IFMT(mode), status.st_ino, target, _stamp(status))
        return statuses, listing

    def _changed(self, statuses: Statuses) -> Statuses:
        """The files whose blocks the target may lack, each under one name."""
        files = {
            status.st_ino: path for path, status in reversed(list(statuses.items())) if stat.S_ISREG(status.st_mode)
        }
        paths = (path for inode, path in files.items() if self._sent.get(inode) != _stamp(statuses[path]))
        return {path: statuses[path] for path in sorted(paths)}

    def _plan(self, statuses: Statuses, listing: Mapping[Parents, Known], *, live: bool) -> Plan:
        planned = plan.compare(self.index.listing, listing, written=self._comparison.written)
        firsts: dict[object, int] = {}
        for position, path in enumerate(planned.files):
            status, known = statuses[path], listing[path]
            entry = Entry(path[:-1], path[-1], status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns)
            entry.atime_ns, entry.target = status.st_atime_ns, known.target
            entry.size = status.st_size if known.is_file else 0
            if (first := firsts.setdefault(known.identity or path, position)) != position:
                entry.link = first
            with _unless_changed(live=live):
                entry.xattrs = self.tree.xattrs(entry.parents, entry.name)
            planned.entries.append(entry)
        planned.notes = notes.read(self.tree)
        return planned

    def _send_plan(self, planned: Plan) -> None:
        for frame in wire.frames(wire.FrameKind.PLAN, plan.encode(planned)):
            self.link.send(frame)

    def _send_state(self, statuses: Statuses, *, round: int, whole: bool) -> str:
        sizes = {status.st_ino: allocated(status) for status in statuses.values() if stat.S_ISREG(status.st_mode)}
        token, pause_ms = secrets.token_hex(16), self.freezer.longest_pause_ms
        after = CopyState(token, round, whole, self.task.epoch, sum(sizes.values()), len(statuses) - 1, pause_ms)
        self.link.say(**dataclasses.asdict(after))
        return token


def _stamp(status: os.stat_result) -> str:
    return f"{status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _sizes(planned: Plan) -> dict[int, int]:
    files = (entry for entry in planned.entries if stat.S_ISREG(entry.mode) and entry.link is None)
    return {planned.files[entry.path]: entry.size for entry in files}


@contextlib.contextmanager
def _unless_changed(*, live: bool = True) -> Iterator[None]:
    """Ends the block without an error if a user of the volume has removed or replaced the file."""
    try:
        yield
    except OSError as error:
        if not live or error.errno not in (*CHANGED, errno.EINVAL, errno.ENODATA):
            raise
