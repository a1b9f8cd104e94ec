"""Persists the agent's assignments and their progress across restarts of the agent and the device.

The files are in one directory, and each is replaced atomically and durably:

    assignments   the last set, as signed by a coordinator (SignedAssignments); written before it is acted on
    lease         the newest renewal of its lease (SignedLease), if any
    clock         a checkpoint of trusted time (`core.nodes.leases`)
    facts         runs, restarts and last exits of containers, and coordinator addresses; written shortly after a change

If a write fails (the disk is full), the newest content of each file is written as soon as possible.

Each file starts with the line `cloudless-journal VERSION CRC32 LENGTH FABRIC`. A file that does not match this header,
or belongs to another fabric, is moved aside with a warning and treated as absent. The coordinator then sends the
assignments again, and running replicas are adopted in the meantime. The same applies to a set that no coordinator
signed for this node: nothing is started from it, and running replicas continue until a coordinator decides. Version 1
of `assignments` is an unsigned AssignmentSet, from an earlier version of the coordinator or agent.
"""

import asyncio
import dataclasses
import hashlib
import json
import zlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path
from typing import Any, Final

import structlog
from google.protobuf.message import DecodeError, Message

from cloudless.agent.core.leases import Lease, TimePoint
from cloudless.agent.core.model import ContainerFacts
from cloudless.agent.state.signed_assignments import AssignmentVerifier, Renewal, VerifiedAssignments
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.core.model import AssignedVolume, Assignment
from cloudless.errors import Corrupt, Unauthenticated
from cloudless.host.files import make_private_directory, write_private

log = structlog.get_logger(__name__)

ASSIGNMENTS: Final = "assignments"
LEASE: Final = "lease"
CLOCK: Final = "clock"
FACTS: Final = "facts"
UNSIGNED: Final = "JournalUnsigned"  # the set was written by or for an older agent, so it is not an attack
_MAGIC: Final = b"cloudless-journal"
_VERSION: Final = 1
_SIGNED: Final = 2  # the format version of signed files
_BROKEN_KEPT: Final = 3
_RETRY_DELAY_S: Final = 5.0
_SETTLE_DELAY_S: Final = 0.05

_FACT_TYPES: Final[dict[str, type]] = {
    spec.name: type(spec.default) if spec.default is not dataclasses.MISSING else str
    for spec in dataclasses.fields(ContainerFacts)
}
_fact_values: Final = attrgetter(*_FACT_TYPES)


@dataclass(frozen=True, slots=True)
class JournalContents:
    """Holds the journal's contents. `assignments` is None if no coordinator has sent any; `lease` is None if they were
    unsigned."""

    revision: int = 0
    assignments: tuple[Assignment, ...] | None = None
    facts: Mapping[str, tuple[ContainerFacts, ...]] = field(default_factory=dict)
    coordinators: tuple[str, ...] = ()
    lease: Lease | None = None
    time: TimePoint | None = None
    volumes: tuple[AssignedVolume, ...] = ()


def fabric_of(bundle_pem: bytes) -> str:
    """Identifies a fabric by its trust bundle, so that state saved for another fabric is ignored."""
    return hashlib.sha256(bundle_pem).hexdigest()[:16]


def frame(payload: bytes, *, fabric: str, version: int = _VERSION) -> bytes:
    """Returns a file's bytes: the header line with the checksum, then the payload."""
    name = fabric.encode()
    return b"%s %d %08x %d %s\n" % (_MAGIC, version, zlib.crc32(name + payload), len(payload), name) + payload


def unframe(data: bytes, *, fabric: str, version: int = _VERSION) -> bytes:
    """Checks a file's header and returns its payload. Raises Corrupt with reason `JournalDamaged`, `JournalVersion` or
    `OtherFabric`."""
    line, separator, payload = data.partition(b"\n")
    parts = line.split(b" ")
    if not separator or len(parts) != 5 or parts[0] != _MAGIC or not parts[1].isdigit():
        raise Corrupt("not a journal file", reason="JournalDamaged")
    if int(parts[1][:9]) != version:
        raise Corrupt(f"written by another version ({parts[1][:9].decode()})", reason="JournalVersion")
    if parts[2] != b"%08x" % zlib.crc32(parts[4] + payload) or parts[3] != b"%d" % len(payload):
        raise Corrupt("its checksum does not match", reason="JournalDamaged")
    if parts[4] != fabric.encode():
        raise Corrupt("it belongs to another fabric", reason="OtherFabric")
    return payload


def encode_assignments(revision: int, assignments: Iterable[Assignment]) -> bytes:
    message = session_pb2.AssignmentSet(revision=revision)
    for assignment in assignments:
        message.assignments.append(to_proto(assignment, session_pb2.Assignment))
    payload: bytes = message.SerializeToString(deterministic=True)
    return payload


def decode_assignments(payload: bytes) -> tuple[int, tuple[Assignment, ...]]:
    """Returns the revision and the assignments of an unsigned set. Raises Corrupt (`JournalDamaged`)."""
    try:
        message = session_pb2.AssignmentSet.FromString(payload)
        return message.revision, tuple(from_proto(entry, Assignment) for entry in message.assignments)
    except Exception as error:  # the parser's own exception differs between protobuf's implementations
        raise Corrupt(f"not an assignment set: {error}", reason="JournalDamaged") from None


def encode_time(time: TimePoint) -> bytes:
    return json.dumps(dataclasses.asdict(time)).encode()


def decode_time(payload: bytes) -> TimePoint:
    """Parses a checkpoint of trusted time. Raises Corrupt (`JournalDamaged`)."""
    try:
        document = json.loads(payload)
        times = document["trusted_ms"], document["boottime_ms"]
        if any(type(time) is not int or not 0 <= time < 2**53 for time in times):
            raise ValueError(f"{times} are not valid times")
        return TimePoint(times[0], times[1], str(document["boot_id"]))
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
        raise Corrupt(f"not a time: {error}", reason="JournalDamaged") from None


def encode_facts(facts: Mapping[str, tuple[ContainerFacts, ...]], coordinators: Iterable[str]) -> bytes:
    replicas = {
        replica: [dict(zip(_FACT_TYPES, _fact_values(row), strict=True)) for row in rows]
        for replica, rows in sorted(facts.items())
    }
    return json.dumps({"coordinators": list(coordinators), "replicas": replicas}).encode()


def decode_facts(payload: bytes) -> tuple[dict[str, tuple[ContainerFacts, ...]], tuple[str, ...]]:
    """Returns the facts by replica, and the coordinator addresses. Skips unknown fields of a newer version. Raises
    Corrupt (`JournalDamaged`)."""
    try:
        document = json.loads(payload)
        facts = {str(replica): tuple(_facts(row) for row in rows) for replica, rows in document["replicas"].items()}
        return facts, tuple(str(address) for address in document["coordinators"])
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
        raise Corrupt(f"not a set of facts: {error}", reason="JournalDamaged") from None


def journaled_coordinators(directory: Path) -> tuple[str, ...]:
    """Reads the coordinator addresses from an agent's journal without changing it; empty if it is unreadable."""
    try:
        data = (directory / FACTS).read_bytes()
        fabric = data.partition(b"\n")[0].rpartition(b" ")[2].decode()
        return decode_facts(unframe(data, fabric=fabric))[1]
    except OSError, UnicodeDecodeError, Corrupt:
        return ()


def _facts(row: dict[str, Any]) -> ContainerFacts:
    """Builds container facts from the known fields of a row. Raises ValueError for a wrong type."""
    known = {key: value for key, value in row.items() if key in _FACT_TYPES}
    for key, value in known.items():
        if type(value) is not _FACT_TYPES[key]:
            raise ValueError(f"{key} is {value!r}")
    return ContainerFacts(**known)


class Journal:
    """Reads and writes one agent's journal. One instance owns the directory. Event loop only; files are written in
    threads.

    `grants` verifies signatures on load; without it, unsigned sets are accepted.
    """

    def __init__(self, directory: Path, *, fabric: str = "", grants: AssignmentVerifier | None = None) -> None:
        self._directory = directory
        self._fabric = fabric
        self._grants = grants
        self._facts: dict[str, tuple[ContainerFacts, ...]] = {}
        self._coordinators: tuple[str, ...] = ()
        self.refused = ""  # why a file failed signature verification in `load`; empty if no file failed
        self._unsaved: dict[str, Callable[[], bytes]] = {}  # by file: produces its latest, unwritten content
        self._owing = asyncio.Event()  # set when `run` has something to write
        self._writing = asyncio.Lock()

    def load(self) -> JournalContents:
        """Reads the files; call once, before any write. A corrupt file is moved aside. Raises OSError if the directory
        is unusable."""
        make_private_directory(self._directory)
        for leftover in self._directory.glob(".*.*"):  # temporary files of writes that a crash interrupted
            leftover.unlink(missing_ok=True)
        revision, assignments, lease, volumes = self._read(ASSIGNMENTS, self._decode_set) or (0, None, None, ())
        renewed = self._read(LEASE, self._decode_lease) if lease is not None else None
        if lease is not None and renewed is not None and _renews(renewed, lease):
            revision, lease = renewed.revision, renewed
        time = self._read(CLOCK, lambda data: decode_time(unframe(data, fabric=self._fabric)))
        self._facts, self._coordinators = self._read(
            FACTS, lambda data: decode_facts(unframe(data, fabric=self._fabric))
        ) or ({}, ())
        return JournalContents(revision, assignments, dict(self._facts), self._coordinators, lease, time, volumes)

    def _read(self, name: str, decode: Callable[[bytes], Any]) -> Any:
        """Returns a decoded file, or None if it is missing. A corrupt or unauthentic file is moved aside and gives
        None."""
        path = self._directory / name
        try:
            return decode(path.read_bytes())
        except FileNotFoundError:
            return None
        except (Corrupt, Unauthenticated) as error:
            if isinstance(error, Unauthenticated) and error.reason != UNSIGNED:
                self.refused = error.reason
            aside = self._set_aside(path)
            log.warning("journal.set_aside", file=str(path), moved_to=str(aside), reason=error.reason, cause=str(error))
            return None

    def _decode_set(self, data: bytes) -> tuple[int, tuple[Assignment, ...], Lease | None, tuple[AssignedVolume, ...]]:
        """Verifies and decodes the stored assignments into revision, assignments, lease and volumes."""
        if data.startswith(b"%s %d " % (_MAGIC, _SIGNED)) and self._grants is not None:
            payload = unframe(data, fabric=self._fabric, version=_SIGNED)
            granted = self._grants.granted(_message(session_pb2.SignedAssignments, payload))
            return granted.lease.revision, granted.assignments, granted.lease, granted.volumes
        revision, assignments = decode_assignments(unframe(data, fabric=self._fabric))
        if self._grants is not None:
            raise Unauthenticated("no coordinator has signed these assignments", reason=UNSIGNED)
        return revision, assignments, None, ()

    def _decode_lease(self, data: bytes) -> Lease | None:
        """Returns the lease that a stored signed renewal grants, or None if there is no verifier."""
        payload = unframe(data, fabric=self._fabric, version=_SIGNED)
        message = _message(session_pb2.SignedLease, payload)
        return self._grants.renewal(message).lease if self._grants is not None else None

    def _set_aside(self, path: Path) -> Path:
        """Renames a damaged file to `.broken-1`, rotating older copies, and returns its new path."""
        for number in range(_BROKEN_KEPT, 0, -1):
            aside = path.with_name(f"{path.name}.broken-{number}")
            if number == _BROKEN_KEPT:
                aside.unlink(missing_ok=True)
            elif aside.exists():
                aside.rename(path.with_name(f"{path.name}.broken-{number + 1}"))
        return path.rename(path.with_name(f"{path.name}.broken-1"))

    async def save_assignments(
        self, revision: int, assignments: Iterable[Assignment], granted: VerifiedAssignments | None = None
    ) -> None:
        """Writes the set durably. `granted` is the same set as a coordinator signed it. Raises OSError; the old set
        then stays until `run` has written the new set."""
        if granted is None:
            await self._write(ASSIGNMENTS, encode_assignments(revision, assignments))
        else:
            await self._write(ASSIGNMENTS, granted.message.SerializeToString(), version=_SIGNED)

    async def save_lease(self, renewal: Renewal) -> None:
        """Saves a renewal of the newest set. Both are durable on return. Raises OSError; the older lease then stays."""
        await self._settle(ASSIGNMENTS)
        await self._write(LEASE, renewal.message.SerializeToString(), version=_SIGNED)

    async def save_time(self, time: TimePoint) -> None:
        """Writes a checkpoint of trusted time durably. Raises OSError."""
        await self._write(CLOCK, encode_time(time))

    def remember(self, replica_id: str, facts: tuple[ContainerFacts, ...]) -> None:
        """Records a replica's facts; `run` writes them shortly after."""
        if self._facts.get(replica_id) != facts:
            self._facts[replica_id] = facts
            self._mark_facts_unsaved()

    def forget(self, replica_id: str) -> None:
        """Drops the replica's container facts, and schedules a write of the facts file."""
        if self._facts.pop(replica_id, None) is not None:
            self._mark_facts_unsaved()

    @property
    def coordinators(self) -> tuple[str, ...]:
        """Returns the coordinator addresses that were last received."""
        return self._coordinators

    def learn_coordinators(self, addresses: tuple[str, ...]) -> None:
        """Replaces the coordinators' addresses and schedules a save, unless they are empty or unchanged."""
        if addresses and addresses != self._coordinators:
            self._coordinators = addresses
            self._mark_facts_unsaved()

    async def run(self) -> None:
        """Writes facts when they change, and retries failed writes. Runs until cancelled."""
        refused = False
        while True:
            await self._owing.wait()
            await asyncio.sleep(_SETTLE_DELAY_S)  # batches changes that come together
            try:
                await self.flush()
            except OSError as error:
                if not refused:
                    log.warning(
                        "journal.write_failed",
                        files=sorted(self._unsaved),
                        cause=str(error),
                        remedy="free space on the data directory's disk; the write is retried until it succeeds",
                    )
                refused = True
                await asyncio.sleep(_RETRY_DELAY_S)
            else:
                if refused:
                    log.info("journal.written_again")
                refused = False

    async def flush(self) -> None:
        """Writes all unsaved files. Raises OSError if any remains unsaved."""
        self._owing.clear()
        refused: OSError | None = None
        for name in tuple(self._unsaved):
            try:
                await self._settle(name)
            except OSError as error:  # continue, as a smaller file may still fit
                refused = error
        if refused is not None:
            raise refused

    async def close(self) -> None:
        """Waits for the write in progress, then flushes. A failure is logged."""
        try:
            async with self._writing:
                pass
            await self.flush()
        except OSError as error:
            log.warning("journal.write_failed", files=sorted(self._unsaved), cause=str(error))

    def _mark_facts_unsaved(self) -> None:
        """Schedules a background write of the container facts and the coordinators' addresses."""
        self._unsaved[FACTS] = lambda: self._framed(encode_facts(self._facts, self._coordinators))
        self._owing.set()

    def _framed(self, payload: bytes, *, version: int = _VERSION) -> bytes:
        return frame(payload, fabric=self._fabric, version=version)

    async def _write(self, name: str, payload: bytes, *, version: int = _VERSION) -> None:
        """Frames the payload, records it as the file's unsaved content, and waits for the write."""
        data = self._framed(payload, version=version)
        self._unsaved[name] = lambda: data
        await self._settle(name)

    async def _settle(self, name: str) -> None:
        """Returns once the file's latest content is on disk. Raises OSError. Cancelling the caller does not cancel the
        write: its thread continues, and newer content must not be written before it finishes."""
        writing = asyncio.ensure_future(self._write_newest(name))
        writing.add_done_callback(lambda done: done.cancelled() or done.exception())  # the caller may be gone
        await asyncio.wait([writing])
        writing.result()

    async def _write_newest(self, name: str) -> None:
        """Writes the file's latest pending content, and keeps it pending if the write fails."""
        async with self._writing:
            newest = self._unsaved.pop(name, None)
            if newest is None:  # the file was written meanwhile
                return
            try:
                await asyncio.to_thread(write_private, self._directory / name, newest())
            except BaseException:
                self._unsaved.setdefault(name, newest)
                self._owing.set()
                raise


def _renews(renewed: Lease, lease: Lease) -> bool:
    """Returns whether `renewed` is a newer lease for the same set as `lease`."""
    newer = renewed.issued_at_ms > lease.issued_at_ms and renewed.revision >= lease.revision
    return renewed.digest == lease.digest and newer


def _message[M: Message](message_type: type[M], payload: bytes) -> M:
    """Parses a protobuf message. Raises Corrupt (`JournalDamaged`)."""
    try:
        message: M = message_type.FromString(payload)
        return message
    except DecodeError as error:
        raise Corrupt(f"malformed content: {error}", reason="JournalDamaged") from None
