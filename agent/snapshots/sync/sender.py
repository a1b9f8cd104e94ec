"""Implements the source's side of a round.

A copy that is not whole is first filled in place, while the workload runs. An update then brings it to one moment, in
the steps of a snapshot (`capture`): send the files that hold still, freeze, set aside the rest, thaw, and send that.
"""

import contextlib
import dataclasses
import os
import secrets
import stat
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import damage, moment, notes, reflinks, staging
from cloudless.agent.snapshots.file_cache import file_clock_ns, is_before
from cloudless.agent.snapshots.freezer import PAUSE_MS_MAX, Freezer
from cloudless.agent.snapshots.integrity import blocks, inspection, repair
from cloudless.agent.snapshots.integrity.checksums import BadBlock, FileDamage
from cloudless.agent.snapshots.integrity.inspection import Inspector
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.staging import ROUNDS_MAX, SMALL_BYTES, Segment
from cloudless.agent.snapshots.sync import extents, plan, wire
from cloudless.agent.snapshots.sync.comparison import Comparison
from cloudless.agent.snapshots.sync.extents import EarlierClones
from cloudless.agent.snapshots.sync.index import Index
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.snapshots.sync.pacing import REST_S_MAX, Pace
from cloudless.agent.snapshots.sync.plan import Known, Plan
from cloudless.agent.snapshots.sync.state import CopyState
from cloudless.agent.snapshots.tree import Range, allocated, unless_changed
from cloudless.backups.repository.manifest import Entry, Parents
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_damage import DAMAGE_CHANGED
from cloudless.core.storage.volume_tasks import SendTask
from cloudless.errors import FailedPrecondition

_BUSY_NS: Final = 10 * 10**9  # a large file that changed this recently would change again while it is read


@dataclass(eq=False, repr=False)
class Sender:
    """Sends one round of a volume to its copy. `volume`: the volume's directory on the node's own disk."""

    link: Link
    index: Index
    listing: Listing
    inspector: Inspector
    earlier: EarlierClones
    freezer: Freezer
    volume: Path
    task: SendTask
    progress: Progress

    def __post_init__(self) -> None:
        self._tree, self._checksums = self.listing.tree, self.inspector.checksums
        self._is_awaited = self.task.moving or self.task.stopped or self.task.ahead or self.task.repair
        # Under a heavy load, each rest would only prolong the copies on write beside the round's own clones.
        pace = Pace(0 if self._is_awaited or self.earlier.was_busy else REST_S_MAX)
        self._comparison = Comparison(self.link, self.index, self.progress, pace)
        self._sent: dict[int, str] = {}  # by inode: the stamp at which the target has all blocks of a file

    def run(self) -> None:
        """Sends the round, and returns when the target has applied it. Blocks. Raises CloudlessError, OSError."""
        self._follow_target(self.link.hear(total_bytes=int))
        copy = self.link.hear(format=int, token=str, whole=bool)
        if copy["format"] != wire.FORMAT:
            raise FailedPrecondition(
                "the target's agent is too new", reason="FeatureMissing", remedy="upgrade this one"
            )
        # With one seed, the index shows whether the copy has the good version of a damaged block.
        if not copy["token"] or (copy["token"], self._checksums.seed) != (self.index.token, self.index.seed):
            self._comparison.rebuild(self._tree, self._checksums.seed)
        self.earlier.require(self.index.token)
        if self.task.repair and copy.get("reads"):
            repair.repair(self._checksums, self._tree, self._read_copy)
        if not copy["whole"]:
            self._fill()
        if copy["whole"] or not self.task.ahead:
            self._update(whole=copy["whole"])
        self.link.say(step="end")

    def _recall(self) -> None:
        """Notes from the index at which stamp the target has all blocks of each file."""
        files = (known for known in self.index.listing.values() if known.is_file)
        self._sent = {known.inode: known.stamp for known in files if known.inode not in self._comparison.written}

    def _fill(self) -> None:
        """Sends the plan and all changed files without a pause, as an inconsistent first copy."""
        self._recall()
        barrier_ns = 0  # without one, the next round reads the files again
        with contextlib.suppress(FailedPrecondition):
            barrier_ns = self._barrier()
        self.listing.refresh()
        self._account_for_damage()
        listing = self._known()
        planned = self._plan(listing, notes.read(self._tree))
        self.link.say(step="fill")
        self._send_plan(planned)
        changed = self.listing.files(self._lacks)
        self.progress.begin("copying", sum(allocated(status) for status in changed.values()))
        unread = {status.st_ino for path, status in changed.items() if not self._send_live(path, status, barrier_ns)}
        self._comparison.flush()
        self.index.truncate(_sizes(planned), unread=unread)
        # Without a stamp an entry stays in the next plan, which has the metadata of one moment.
        stamps = {path: self._sent.get(known.inode, "") if known.is_file else "" for path, known in listing.items()}
        token = self._send_state(round=self.task.round if self.task.ahead else 0, whole=False)
        self.link.hear()
        self.index.commit(token, {path: known._replace(stamp=stamps[path]) for path, known in listing.items()})

    def _update(self, *, whole: bool) -> None:
        """Sends one consistent round of changes, and commits the index once the target has committed."""
        self._comparison.resume()
        self._recall()
        self.link.say(step="update", gives_way=not self._is_awaited)
        self.listing.refresh()
        self._account_for_damage()
        listing = self._known()
        if whole and listing == self.index.listing and not self._comparison.written:
            planned = self._plan(listing, notes.read(self._tree))  # nothing has changed, so nothing is frozen
        else:
            self.listing.read_xattrs(path for path, known in listing.items() if self.index.listing.get(path) != known)
            self._send_idle_files()
            listing, planned = self._send_moment()
        self._comparison.flush()
        self._account_for_damage()
        self.index.truncate(_sizes(planned))
        self._send_plan(planned)
        token = self._send_state(round=self.task.round, whole=True)
        committed = self.link.hear(total_bytes=int)
        self.index.commit(token, listing)
        if not self.task.stopped:
            self.earlier.commit(token, self.listing)
        self._follow_target(committed)

    def _follow_target(self, journal: Mapping[str, int]) -> None:
        """Reports the target's progress until it has applied its journal."""
        self.progress.begin("applying", journal["total_bytes"] % 2**63)
        while (done_bytes := self.link.hear(done_bytes=int)["done_bytes"]) >= 0:
            self.progress.done_bytes = min(self.progress.total_bytes, self.progress.done_bytes + done_bytes)

    def _send_idle_files(self) -> None:
        """Sends changed files ahead of the pause, in passes, until little is left or progress slows."""
        before_bytes, may_clone = None, not self.task.stopped and reflinks.are_supported(self._tree.top)
        small_bytes = 0 if self.task.stopped else SMALL_BYTES  # a node with a full disk cannot stage, and must drain
        for _ in range(ROUNDS_MAX):
            changed = self.listing.files(self._lacks).items()
            idle = {path: status for path, status in changed if not may_clone or not self._is_cloned(status)}
            cost_bytes = sum(map(staging.cost_bytes, idle.values()))
            if cost_bytes <= small_bytes or (before_bytes is not None and cost_bytes > 0.75 * before_bytes):
                break
            self.progress.begin("copying", sum(map(allocated, idle.values())))
            barrier_ns, before_bytes = self._barrier(), cost_bytes
            for path, status in idle.items():
                self._send_live(path, status, barrier_ns)
            self.listing.read_xattrs(self.listing.refresh())

    def _is_cloned(self, status: os.stat_result) -> bool:
        """Returns whether a large file is read from a clone, because it is being written or gets rewritten in parts."""
        if allocated(status) < reflinks.FILE_BYTES_MIN:
            return False
        return not is_before(status, file_clock_ns() - _BUSY_NS) or self.earlier.wants(status, self._sent)

    def _send_moment(self) -> tuple[dict[Parents, Known], Plan]:
        """Captures the volume in one pause, sends the changed blocks, and returns the listing and plan."""
        self.progress.begin("pausing")
        with moment.taken(
            self.listing, self.freezer, self.inspector, self.volume, self._lacks, earlier=self.earlier.take
        ) as taken:
            self.progress.begin("sending", sum(part.end - part.start for file in taken.files for part in file.segments))
            keeps = extents.may_fragment(taken.clones, self.task.max_pause_ms or PAUSE_MS_MAX)
            for path, status, segments in taken.files:
                try:
                    same = extents.unchanged(taken.clones, status.st_ino, segments)
                    self.progress.total_bytes -= sum(end - start for start, end in same)
                    changed_bytes = self._send_file(path, status, segments, taken.barrier_ns, same=same)
                finally:
                    taken.clones.check()
                if keeps:
                    self.earlier.keep(status, taken.clones.get(status.st_ino), segments, changed_bytes)
                taken.clones.release(status.st_ino)
        listing = self._known()
        racing = [path for path, status in self.listing.statuses.items() if not is_before(status, taken.barrier_ns)]
        planned = self._plan(listing, taken.notes)
        return listing | {path: listing[path]._replace(stamp="") for path in racing}, planned

    def _barrier(self) -> int:
        """Returns the round's barrier time, after waiting a clock tick if the writers are stopped."""
        if self.task.stopped:
            time.sleep(0.02)  # so that the last writes are a clock tick before the barrier
        return moment.barrier(self.freezer, self._tree.top, self.volume)

    def _send_live(self, path: Parents, status: os.stat_result, barrier_ns: int) -> bool:
        """Sends a file that may be in use, and returns whether it could read it."""
        self._sent.pop(status.st_ino, None)
        with unless_changed(), self._tree.opened(path[:-1], path[-1]) as file:
            if os.fstat(file).st_ino == status.st_ino:
                self._send_file(path, status, blocks.whole_file(file, status.st_size), barrier_ns, same=[])
                if is_before(status, barrier_ns):
                    self._sent[status.st_ino] = _stamp(status)
                return True
        return False

    def _send_file(
        self, path: Parents, status: os.stat_result, segments: list[Segment], barrier_ns: int, *, same: list[Range]
    ) -> int:
        """Sends a file's changed blocks, and returns their bytes. Where the file is damaged and the copy is not, the
        copy stays."""
        self.earlier.release(status.st_ino)
        finding, kept = self.inspector.examine(path, status), same
        if finding is not None:
            good = inspection.ranges_of(block for block in finding.blocks if self._copy_has(status.st_ino, block))
            kept, segments = (
                blocks.merged(sorted(same + good)),
                blocks.without(segments, inspection.unreadable(finding)),
            )
        with self.inspector.recording(status, whole=is_before(status, barrier_ns)) as recording:
            changed_bytes = self._comparison.send(
                status.st_ino, status.st_size, segments, kept=kept, recording=None if same else recording
            )
            if same and recording is not None:  # the index has the digests of the blocks that were not read
                recording.adopt(self.index.digests(status.st_ino))
        return changed_bytes

    def _copy_has(self, inode: int, block: BadBlock) -> bool:
        """Returns whether the index says that the copy has the good version of a damaged block."""
        return self.index.digest(inode, block.offset) == block.good

    def _read_copy(self, inode: int, finding: FileDamage, wanted: Range) -> Iterator[bytes]:
        """Yields the wanted range as read from the target's copy, for each known path of the file."""
        paths = [finding.path] if finding.path in self.index.listing else list(self.index.listing)
        for path in (known for known in paths if self.index.listing[known].inode == inode or known == finding.path):
            yield self._comparison.read(path, *wanted)

    def _account_for_damage(self) -> None:
        """Publishes the volume's damage, and raises FailedPrecondition if that has changed or would displace a good
        version: a complete copy may take the place of the volume, or of an older standby."""
        checksums = self._checksums
        inspection.forget_absent(checksums, self.listing)
        for finding in list(checksums.findings.values()):
            self.inspector.examine(finding.path, self.listing.statuses[finding.path])
        checksums.publish()
        if self.task.damage not in ("", damage.read(self.volume).id):
            raise FailedPrecondition("the list of its damaged files has changed", reason=DAMAGE_CHANGED)
        is_moving = self.task.moving or self.task.stopped
        for inode, finding in checksums.findings.items() if is_moving or checksums.failed else ():  # then unreported
            # A move to the good version must not undo what may be a write.
            if not all(self._copy_has(inode, block) for block in finding.blocks) or (is_moving and not finding.certain):
                raise inspection.refusal(checksums, finding)

    def _known(self) -> dict[Parents, Known]:
        """Returns each listed path's type, inode, link target and stamp."""
        targets = self.listing.targets
        return {
            path: Known(stat.S_IFMT(status.st_mode), status.st_ino, targets.get(path, b""), _stamp(status))
            for path, status in self.listing.ordered()
        }

    def _lacks(self, status: os.stat_result) -> bool:
        """Returns whether a file has changed since it was last sent."""
        return self._sent.get(status.st_ino) != _stamp(status)

    def _plan(self, listing: Mapping[Parents, Known], own_files: dict[str, bytes]) -> Plan:
        """Returns the plan from the index to the listing, with the entries' metadata and the agent's notes."""
        planned = plan.compare(self.index.listing, listing, written=self._comparison.written)
        firsts: dict[object, int] = {}
        for position, path in enumerate(planned.files):
            status, known = self.listing.statuses[path], listing[path]
            entry = Entry(path[:-1], path[-1], status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns)
            entry.atime_ns, entry.target, entry.xattrs = status.st_atime_ns, known.target, self.listing.xattrs(path)
            entry.size = status.st_size if known.is_file else 0
            if (first := firsts.setdefault(known.identity or path, position)) != position:
                entry.link = first
            planned.entries.append(entry)
        planned.notes = own_files
        return planned

    def _send_plan(self, planned: Plan) -> None:
        for frame in wire.frames(wire.FrameKind.PLAN, plan.encode(planned)):
            self.link.send(frame)

    def _send_state(self, *, round: int, whole: bool) -> str:
        """Sends the copy's new state to the target, and returns its fresh token."""
        statuses = self.listing.statuses
        sizes = {status.st_ino: allocated(status) for status in statuses.values() if stat.S_ISREG(status.st_mode)}
        token, pause_ms = secrets.token_hex(16), self.freezer.longest_pause_ms
        after = CopyState(token, round, whole, self.task.epoch, sum(sizes.values()), len(statuses) - 1, pause_ms)
        self.link.say(**dataclasses.asdict(after))
        return token


def _stamp(status: os.stat_result) -> str:
    return f"{status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _sizes(planned: Plan) -> dict[int, int]:
    """Returns the size of each regular file in the plan by its file number, without hard links."""
    files = (entry for entry in planned.entries if stat.S_ISREG(entry.mode) and entry.link is None)
    return {planned.files[entry.path]: entry.size for entry in files}
