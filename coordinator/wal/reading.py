"""Reads a whole log without changing it: selects the valid segments and indexes their contents.

Valid segments are numbered without gaps. Earlier files are obsolete, left behind by a crash or a failed deletion. A
file is obsolete if it is:

- before a segment that a `reset` started, which replaced the whole log;
- before a gap whose missing entries are all covered by a snapshot. The log then looks as if compacted up to the gap:
  the later entries, plus the term and vote, which every segment repeats.

Any other gap means that a file was lost, with entries that may have been acknowledged.
"""

from dataclasses import dataclass, field
from pathlib import Path

from cloudless.coordinator.wal.files import Filesystem
from cloudless.coordinator.wal.index import Index
from cloudless.coordinator.wal.record import BadRecord, HardState, Kind, LogEntry, Record
from cloudless.coordinator.wal.segment import (
    REMEDY,
    Entries,
    Segment,
    corrupt,
    file_name,
    read_head,
    read_segment,
    sequences,
)
from cloudless.errors import Corrupt


@dataclass(slots=True)
class LogContent:
    """Holds the result of reading a log. `salts`: one per valid segment, in ascending order. `internal`: the engine's
    own entries (`record.INTERNAL`). `newest`: the segment to continue, or None if there is no log. `void`: the numbers
    of the obsolete files, ascending."""

    index: Index = field(default_factory=Index)
    salts: dict[int, int] = field(default_factory=dict)
    hard_state: HardState = HardState()
    internal: list[LogEntry] = field(default_factory=list)
    newest: Segment | None = None
    void: tuple[int, ...] = ()


def read_log(filesystem: Filesystem, directory: Path, *, covered_index: int = 0) -> LogContent:
    """Reads and indexes the log. `covered_index` is the newest entry that a readable snapshot covers. Raises Corrupt
    for damage that a crash cannot explain (see `segment`)."""
    found = sequences(filesystem, directory)
    begin, missing = _beginning(filesystem, directory, found)
    content = LogContent(void=found[:begin])
    for sequence in found[begin:]:
        content.newest = read_segment(filesystem, directory / file_name(sequence), newest=sequence == found[-1])
        _replay(content, content.newest)
    if missing is not None and content.index.base_index > covered_index:
        raise Corrupt(f"a log file was lost: {missing} is missing", remedy=REMEDY)
    return content


def _beginning(filesystem: Filesystem, directory: Path, found: tuple[int, ...]) -> tuple[int, Path | None]:
    """Returns the position in `found` of the first valid segment, and the missing file before it if it follows a
    gap."""
    for at in range(len(found) - 1, 0, -1):
        if read_head(filesystem, directory / file_name(found[at])).reset:
            return at, None
        if found[at - 1] != found[at] - 1:
            return at, directory / file_name(found[at - 1] + 1)
    return 0, None


def _replay(content: LogContent, segment: Segment) -> None:
    """Adds a segment's records to `content`, and raises Corrupt if it does not continue the log."""
    head, index = segment.head, content.index
    if not content.salts:
        index.begin(head.previous_index, head.previous_term)
    elif (head.previous_index, head.previous_term) != (index.last_index, index.last_term):
        why = f"it continues entry {head.previous_index}, the log ends at {index.last_index}"
        raise corrupt(segment.path, BadRecord(0, why))
    content.salts[head.sequence] = head.salt
    for part in segment.parts:
        if isinstance(part, Entries):
            _replay_entries(content, segment, part)
        else:
            _replay_record(content, segment, part)


def _replay_entries(content: LogContent, segment: Segment, found: Entries) -> None:
    """Adds a run of entries to the index, and raises Corrupt if it does not continue the log."""
    index = content.index
    if found.first_index != index.last_index + 1 or found.term < index.last_term:
        why = f"entry {found.first_index} of term {found.term} follows entry {index.last_index} of {index.last_term}"
        raise corrupt(segment.path, BadRecord(found.starts[0], why))
    index.extend(segment.head.sequence, found.term, starts=found.starts, ends=found.ends)
    content.internal += found.internal


def _replay_record(content: LogContent, segment: Segment, found: Record) -> None:
    """Applies a hard-state or truncation record to `content`, and raises Corrupt for any other."""
    if found.kind is Kind.STATE:
        content.hard_state = HardState(found.term, found.payload.decode("utf-8", "replace"))
    elif found.kind is Kind.TRUNCATE:
        if not 1 <= found.index <= content.index.last_index + 1:
            why = f"it drops entry {found.index}, which is not there"
            raise corrupt(segment.path, BadRecord(found.offset, why))
        content.index.drop_from(found.index, term_before=found.term)
        content.internal = [entry for entry in content.internal if entry.index < found.index]
    else:
        raise corrupt(segment.path, BadRecord(found.offset, "unexpected segment marker"))
