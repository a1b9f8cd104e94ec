"""Finds the snapshots in an external bucket with only its password, and picks one by name."""

import contextlib
import copy
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Final

import msgspec

from cloudless.api.v1.app_backup_pb2 import AppBackupSnapshot
from cloudless.backups.repository import app_copies
from cloudless.backups.repository.about import APP, ID_CHARS, INCOMPLETE, About, external_key
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import ROOTS, Reference, Repository, Root
from cloudless.backups.repository.retries import RetryingObjects
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, NotFound
from cloudless.s3.endpoint import S3Directory

REPOSITORY: Final = re.compile(r"[0-9a-f]{32}")
DIRECTORIES_MAX: Final = 1000  # that are searched for repositories
_ID: Final = re.compile(r"[0-9a-f]{8,64}")
_READERS: Final = 8
_NAMED_MAX: Final = 10


@dataclass(frozen=True, slots=True)
class Stored:
    """Describes a snapshot in a bucket."""

    directory: str  # of its repository, below the searched prefix; empty, or ends with a slash
    repository_id: str
    repository: Repository
    reference: Reference
    about: About  # without `described`, only what the bucket and later snapshots reveal
    described: bool = False
    problem: str = ""  # why its root is unreadable
    parts: tuple[AppBackupSnapshot, ...] = field(default=(), compare=False)  # of an app's copy: its restore point's

    @property
    def id(self) -> str:
        return self.reference.root[:ID_CHARS]

    @property
    def source(self) -> str:
        """Returns what the snapshot is of, such as volume/default/pgdata, or an empty string if that is unknown."""
        about = self.about
        return "/".join(filter(None, (about.kind, about.namespace, about.source))) if about.source else ""

    @property
    def history(self) -> object:
        """Returns a key that is equal for the snapshots of one volume or bucket, also in several repositories."""
        created_at_ms = self.about.source_created_at_ms
        return (self.about.fabric, self.source, created_at_ms) if created_at_ms else self.repository_id

    def root(self) -> Root:
        """Downloads and decrypts the snapshot's root. Raises Corrupt."""
        return self.repository.root(self.reference)


@dataclass(frozen=True, slots=True)
class _Below:
    """Gives read-only access to the objects of one repository."""

    objects: S3Directory
    directory: str

    def get(self, name: str, *, bytes_max: int, offset: int | None = None) -> bytes:
        return self.objects.get(self.directory + name, bytes_max=bytes_max, offset=offset)

    def sizes(self, prefix: str = "") -> dict[str, int]:
        """Returns the sizes of the objects with the prefix, by their names relative to the directory."""
        found = self.objects.sizes(self.directory + prefix)
        return {name.removeprefix(self.directory): size for name, size in found.items()}

    def put(self, name: str, data: bytes = b"") -> None:
        raise FailedPrecondition("the catalog does not change a bucket")

    delete = put


def find(objects: S3Directory, password: str, *, on_found: Callable[[int], object] = int) -> list[Stored]:
    """Returns the snapshots at any depth below `objects`, oldest first. `on_found` gets their number so far. Blocks.
    Raises the errors of S3Directory."""
    found: list[Stored] = []
    for directory, name in _repositories(objects):
        found += _snapshots(objects, directory, name, external_key(password.encode().strip(), name))
        on_found(len(found))
    return sorted(found, key=lambda stored: (stored.about.taken_at_ms, stored.reference))


def _repositories(objects: S3Directory) -> Iterator[tuple[str, str]]:
    """Yields the directory and name of each repository in the bucket, searching breadth first."""
    if REPOSITORY.fullmatch(name := objects.url.split("/")[-2]) and ROOTS in objects.directories():
        yield "", name
        return
    waiting = [""]
    for searched, above in enumerate(waiting):
        if searched == DIRECTORIES_MAX:
            raise FailedPrecondition(
                f"{objects.url} has more than {DIRECTORIES_MAX} directories",
                reason="TooManyObjects",
                remedy="add the prefix of the snapshots, as in s3://BUCKET/PREFIX",
            )
        for directory in objects.directories(above):
            name = directory.rstrip("/").rpartition("/")[2]
            if REPOSITORY.fullmatch(name) and directory + ROOTS in objects.directories(directory):
                yield directory, name
            else:
                waiting.append(directory)


def _snapshots(objects: S3Directory, directory: str, name: str, key: bytes) -> list[Stored]:
    """Returns the snapshots of one repository with their descriptions, without the partial ones."""
    repository = Repository(RetryingObjects(_Below(objects, directory), Progress(), reading=True), key)
    written_at_ms = objects.times(directory + ROOTS)

    def read(reference: Reference) -> Stored | None:
        """Describes one snapshot from its root, or returns None if it is partial or was just pruned."""
        about = About(id=reference.id, taken_at_ms=written_at_ms.get(directory + reference.object_name, 0))
        stored = Stored(directory, name, repository, reference, about)
        try:
            root = stored.root()
            if root.about is not None and root.about.kind == APP:
                # Copies, so that the rest of the app does not stay in memory with them.
                stored = replace(stored, parts=tuple(map(copy.deepcopy, app_copies.read(root).snapshots)))
        except CloudlessError as error:
            if not isinstance(error, Corrupt) and error.reason != "SnapshotTooNew":
                raise
            # A node may have pruned it since the listing.
            return replace(stored, problem=error.message) if repository.objects.sizes(reference.object_name) else None
        if INCOMPLETE in root.notes or (root.about and root.about.partial):
            return None
        return replace(stored, about=root.about, described=True) if root.about else stored

    with ThreadPoolExecutor(_READERS) as threads:
        found = [snapshot for snapshot in threads.map(read, repository.references()) if snapshot]
    # A repository has one source, so any description names the source of the snapshots without one.
    known = next((snapshot.about for snapshot in reversed(found) if snapshot.described), About())
    fields = ("kind", "fabric", "namespace", "source", "source_created_at_ms")
    source = {name: getattr(known, name) for name in fields}
    return [one if one.described else replace(one, about=msgspec.structs.replace(one.about, **source)) for one in found]


def matching(snapshots: Sequence[Stored], wanted: str) -> list[Stored]:
    """Returns the snapshots that `wanted` names: by id, name, KIND/NAME or KIND/NAMESPACE/NAME. Raises NotFound."""

    def matches(stored: Stored) -> bool:
        """Returns whether a snapshot has the wanted source, name or digest prefix."""
        if "/" in wanted:  # the name of an image has slashes too
            return wanted in (stored.about.name, stored.source, f"{stored.about.kind}/{stored.about.source}")
        return wanted == stored.about.name != "" or bool(
            _ID.fullmatch(wanted) and stored.reference.root.startswith(wanted)
        )

    if found := list(filter(matches, snapshots)):
        return found
    raise NotFound(
        f"the bucket has no snapshot {wanted[:300]!r}",
        reason="SnapshotNotFound",
        remedy="use an ID, a NAME or a SOURCE from `cloudlessctl backup list`",
    )


def choose(snapshots: Sequence[Stored], wanted: str) -> Stored:
    """Returns the latest snapshot that matches. Raises NotFound, FailedPrecondition (SnapshotAmbiguous), Corrupt.

    It never chooses between histories: the newer one may be of an empty volume that a new fabric has created under
    the same name. Nor does it pass over an unreadable snapshot: its error names an older one.
    """
    return only(snapshots, matching(snapshots, wanted), wanted)


def latest_of_histories(snapshots: Sequence[Stored]) -> list[Stored]:
    """Returns the latest snapshot of each history, except of an app that was restored later, or deleted beside one that
    was not."""
    latest = {stored.history: stored for stored in sorted(snapshots, key=lambda snapshot: snapshot.reference)}.values()

    def is_superseded(old: About, by: About) -> bool:
        """Returns whether `by` continues `old` after a restore, or only `old`'s source was deleted."""
        # While the original still gets copies, the other one is a rehearsal, and the user must choose.
        is_restored = by.continues == old.source_created_at_ms != 0 and old.taken_at_ms <= by.source_created_at_ms
        return is_restored or (old.inactive == "deleted" and by.inactive != "deleted")

    return [
        old
        for old in latest
        if not any(by is not old and by.source == old.source and is_superseded(old.about, by.about) for by in latest)
    ]


def only(snapshots: Sequence[Stored], found: Sequence[Stored], wanted: str) -> Stored:
    """Returns the latest of `found`. Raises as `choose`."""
    if len(latest := latest_of_histories(found)) > 1:
        choices = ", ".join(f"{stored.id} ({stored.source or 'unknown source'})" for stored in latest[:_NAMED_MAX])
        raise FailedPrecondition(
            f"{wanted!r} matches snapshots with different histories; the latest of each: {choices}",
            reason="SnapshotAmbiguous",
            remedy="compare them in `cloudlessctl backup list`, and use an ID",
        )
    (chosen,) = latest
    if chosen.problem:
        problem = chosen.problem
    else:
        try:
            chosen.repository.lines(chosen.root())
            return chosen
        except Corrupt as error:
            problem = error.message
    remedy = fallback(snapshots, chosen)
    raise Corrupt(f"cannot read snapshot {chosen.id}: {problem}", reason="SnapshotCorrupt", remedy=remedy)


def fallback(snapshots: Sequence[Stored], unreadable: Stored) -> str:
    """Returns a remedy that names the newest older snapshot of the source whose file list is readable. Blocks."""
    older = [
        stored
        for stored in snapshots
        if stored.history == unreadable.history and stored.reference < unreadable.reference
    ]
    for candidate in sorted(older, key=lambda stored: stored.reference, reverse=True):
        with contextlib.suppress(Corrupt):
            if not candidate.problem:
                candidate.repository.lines(candidate.root())
                return f"use the older snapshot {candidate.id}" + (
                    f" ({candidate.about.name})" if candidate.about.name else ""
                )
    return "no older snapshot of it is readable; if the bucket keeps versions, try --include-deleted"
