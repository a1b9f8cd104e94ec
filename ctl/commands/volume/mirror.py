"""Sends what has changed in a local directory of settings to its volume. The node decides what it may replace."""

import contextlib
import json
import os
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import session_pb2
from cloudless.archive import digests
from cloudless.archive.report import Report
from cloudless.archive.tarstream import END, Entry, Kind, header, padding
from cloudless.ctl.commands.cp import transfer
from cloudless.ctl.commands.volume.target import Target
from cloudless.ctl.output.progress import Progress
from cloudless.host import portable
from cloudless.manifest import git_history
from cloudless.manifest.local_work import PLACEHOLDERS

_BATCH_ENTRIES: Final = 2_000
_BATCH_BYTES: Final = 256 * 2**20
_TEXTS_BYTES_MAX: Final = 2**20  # in one comparison


@dataclass(frozen=True, slots=True)
class Item:
    digest: str
    entry: Entry | None = None  # None: it is deleted


@dataclass(slots=True)
class Listing:
    """Holds the entries of a source by path. `unknown` are the paths that could not be read."""

    items: dict[str, Item] = field(default_factory=dict)
    unknown: set[str] = field(default_factory=set)
    report: Report = field(default_factory=Report)

    def changes(
        self, copied: Mapping[str, str], *, deletes: bool, deleted: Collection[str] = ()
    ) -> list[tuple[str, Item]]:
        """Lists the changes to the volume in an order in which they can be made. `copied` is the node's listing.
        Without `deletes`, it deletes only the files that were `deleted` in git.

        A source without files deletes nothing: it is more likely a disk that is not mounted, or an incomplete checkout.
        What left the source while it was not mirrored stays too, because the user was promised that."""
        items, is_mirrored = dict(self.items), copied.get(digests.TOP) == digests.MIRRORED
        has_files = any(
            item.digest != digests.DIRECTORY and Path(name).name not in PLACEHOLDERS for name, item in items.items()
        )
        top = items.pop(digests.TOP, None)
        gone = self.gone(copied) if deletes and (has_files or not is_mirrored) else set()
        leaving = Item(digests.DELETED if is_mirrored else digests.FORGOTTEN)
        changes = [
            (name, Item(digests.DELETED) if name in deleted else leaving)
            for name in sorted({*gone, *deleted}, reverse=True)
        ]
        if top is not None and not (is_mirrored and deletes):
            changes.append((digests.TOP, replace(top, digest=digests.MIRRORED) if deletes else top))
        return changes + [(name, item) for name, item in sorted(items.items()) if copied.get(name) != item.digest]

    def gone(self, copied: Mapping[str, str]) -> set[str]:
        """Returns the copied paths that have left the source."""
        return {name for name in copied if name != digests.TOP and self.has_left(name, copied[name])}

    def has_left(self, name: str, digest: str) -> bool:
        """Returns whether a copied path is known to be gone from the source, or has changed between file and
        directory."""
        if (item := self.items.get(name)) is not None:  # a directory cannot replace a file in one step
            return (item.digest == digests.DIRECTORY) != (digest == digests.DIRECTORY)
        return not self.unknown or self.unknown.isdisjoint([name, *map(str, Path(name).parents)])


def listing_of(path: Path, owner: tuple[int, int] | None = None, unfetched: Collection[Path] = ()) -> Listing:
    """Lists a local path recursively. `owner` gets the entries of this user or root; `unfetched` paths stay unknown."""
    listing, root = Listing(), Path(os.path.realpath(path))
    waiting = [(digests.TOP if os.path.isdir(path) else path.name, root)]
    while waiting:
        name, at = waiting.pop()
        if unfetched and path / name in unfetched:
            listing.unknown.add(name)
            continue
        try:
            item = _item(at, root, name)
            below = os.listdir(at) if item.digest == digests.DIRECTORY else []
        except OSError as error:
            listing.unknown.add(name)
            listing.report.leave_out(str(at), error.strerror or str(error))
            continue
        if owner is not None and item.entry is not None and item.entry.uid in (0, os.getuid() if portable.POSIX else 0):
            item = replace(item, entry=replace(item.entry, uid=owner[0], gid=owner[1]))
        listing.items[name] = item
        waiting += [(child if name == digests.TOP else f"{name}/{child}", at / child) for child in below]
    return listing


def _item(at: Path, root: Path, name: str) -> Item:
    """Returns a path's digest and tar entry. As for a config map, a link to a file below `root` counts as that file."""
    if not name.isprintable():
        raise OSError(0, "its name is not printable")
    status = at.lstat()
    if stat.S_ISLNK(status.st_mode) and Path(os.path.realpath(at)).is_relative_to(root) and at.is_file():
        status = at.stat()
    entry = Entry(str(at), Kind.FILE, portable.mode_of(status), uid=status.st_uid, gid=status.st_gid)
    entry = replace(entry, mtime_ns=status.st_mtime_ns, atime_ns=status.st_mtime_ns)
    if stat.S_ISDIR(status.st_mode):
        return Item(digests.DIRECTORY, replace(entry, kind=Kind.DIRECTORY))
    if stat.S_ISLNK(status.st_mode):
        return Item(digests.link_digest(to := os.readlink(at)), replace(entry, kind=Kind.SYMLINK, target=to))
    if not stat.S_ISREG(status.st_mode):
        raise OSError(0, "not a file, directory or link")
    with at.open("rb") as file:
        is_large = status.st_size > digests.HASHED_BYTES_MAX
        digest = digests.large_digest(status) if is_large else digests.upload_digest(file.read(), entry.mode)
    return Item(digest, replace(entry, size=status.st_size))


@dataclass(frozen=True, slots=True)
class Plan:
    """Holds the changes to send. `deleted` and `replaced` are the files whose present content they may remove."""

    changes: list[tuple[str, Item]]
    deleted: list[str]
    replaced: list[str]
    newly_kept: list[str]  # the application has changed them, and this version was not withheld before
    missing: list[str]  # the files that were copied, and that the source lacks
    kept: list[str]  # all that the application has changed, and that cannot be merged


def copied_to(target: Target) -> dict[str, str]:
    """Returns the digest of each entry's last copy in the volume, by path. Raises CloudlessError."""
    call = transfer.CopyCall(target.app, target.start(mirror={}))
    return dict(json.loads(target.repeated(lambda: b"".join(call.received()))))


def adopt(target: Target, listing: Listing) -> None:
    """Has the node take the listing for the volume's last copy, without any file. Raises CloudlessError."""
    entries = [(name, Item(item.digest)) for name, item in listing.items.items() if name != digests.TOP]
    for batch in batches([*entries, (digests.TOP, Item(digests.DIRECTORY))]):  # the top is last, and marks the end
        step(
            target, action=session_pb2.MIRROR_ACTION_ADOPT, digests={name: item.digest for name, item in batch.items()}
        )


def text_of(item: Item) -> bytes | None:
    """Returns the content of a file whose edits could be merged by line; None for any other entry."""
    if item.entry is None or item.entry.kind is not Kind.FILE or item.entry.size > digests.MERGED_BYTES_MAX:
        return None
    with contextlib.suppress(OSError):
        return content if digests.is_mergeable(content := Path(item.entry.path).read_bytes()) else None
    return None


def plan(target: Target, listing: Listing, directory: Path, *, deletes: bool, asks_git: bool = True) -> Plan:
    """Compares the listing with the volume, and returns the changes to make. Changes nothing. Raises CloudlessError."""
    copied = copied_to(target)
    if listing.gone(copied):
        listing.unknown |= git_history.outside_checkout(directory)
    missing = sorted(name for name in listing.gone(copied) if copied[name] != digests.DIRECTORY)
    in_git = set(git_history.deleted_in_git(directory, missing) if asks_git else ())
    for name in list(in_git):  # a directory that has become a file goes too, if it is empty by then
        parents = [str(parent) for parent in Path(name).parents[:-1]]
        if any(listing.items[path].digest != digests.DIRECTORY for path in parents if path in listing.items):
            in_git.update(path for path in parents if path in copied and listing.has_left(path, copied[path]))
    changes = listing.changes(copied, deletes=deletes, deleted=in_git)
    deleted = sorted(
        name for name, item in changes if item.digest == digests.DELETED and copied[name] != digests.DIRECTORY
    )
    replaced, newly_kept, kept = list[str](), list[str](), list[str]()
    for batch in batches([(name, item) for name, item in changes if item.entry and name != digests.TOP and copied]):
        if (report := _compared(target, batch, deleted[:_BATCH_ENTRIES])) is None:
            replaced += batch
        else:
            replaced += report.replaced
            kept += report.kept
            newly_kept += report.newly_kept if report.knows_news else report.kept
    return Plan(changes, deleted, replaced, newly_kept, missing, kept)


def _compared(target: Target, batch: Mapping[str, Item], deleted: Sequence[str]) -> Any | None:
    """Returns the node's `ComparedFiles`, or None if it cannot compare. It gets the texts only of the files that the
    application has changed too."""
    asked = session_pb2.FileComparison(digests={name: item.digest for name, item in batch.items()}, deleted=deleted)
    if (report := target.repeated(partial(transfer.query, target.app, target.start(compare=asked)))) is None:
        return None
    left_bytes = _TEXTS_BYTES_MAX
    for name in report.compared.kept:
        if (text := text_of(batch[name])) is not None and len(text) <= left_bytes:
            asked.texts[name] = text
            left_bytes -= len(text)
    if asked.texts:
        report = target.repeated(partial(transfer.query, target.app, target.start(compare=asked)))
    return report and report.compared


def deletable(target: Target, names: Sequence[str], *, known_to_stay: Collection[str]) -> list[str]:
    """Returns those of the files that the node does not say it would keep. Changes nothing. Raises CloudlessError."""
    start = target.start(compare={"deleted": names[:_BATCH_ENTRIES]})
    report = target.repeated(partial(transfer.query, target.app, start)) if names else None
    staying = {*known_to_stay, *(report.compared.newly_left if report else ())}
    return [name for name in names if name not in staying]


def record(target: Target, *, kept: Sequence[str], left: Sequence[str]) -> list[str]:
    """Tells the node the differences that remain. Returns those of `left` that are new. Raises CloudlessError."""
    action = session_pb2.MIRROR_ACTION_RECORD
    return list(step(target, action=action, kept=kept[:_BATCH_ENTRIES], left=left[:_BATCH_ENTRIES]).newly_left)


def step(target: Target, **fields: Any) -> Any:
    """Sends a `MirrorStep` without files, and returns the `ComparedFiles`. Raises CloudlessError."""
    return target.send(partial(archive, {}), lambda _: None, mirror=fields).compared


def send(target: Target, changes: list[tuple[str, Item]]) -> tuple[list[str], dict[str, bool]]:
    """Sends the changes. Raises CloudlessError.

    Returns the paths that changed in the volume, and for each that stays as the application left it, whether it has
    left the source.
    """
    changed, kept, done = list[str](), dict[str, bool](), 0
    with Progress(target.app) as line:
        for batch in batches(changes):
            line.show(f"volume/{target.name}: {done:,} of {len(changes):,} changes sent")
            step = {"digests": {name: item.digest for name, item in batch.items()}}
            report = target.send(partial(archive, batch), lambda _: None, mirror=step).compared
            changed += report.replaced
            kept |= {name: batch[name].entry is None for name in report.kept}
            done += len(batch)
    return changed, kept


def batches(changes: list[tuple[str, Item]]) -> Iterator[dict[str, Item]]:
    """Splits the changes into batches of limited count and size, in which no path occurs twice."""
    batch, size_bytes = dict[str, Item](), 0
    for name, item in changes:
        if name in batch or len(batch) >= _BATCH_ENTRIES or size_bytes >= _BATCH_BYTES:
            yield batch
            batch, size_bytes = {}, 0
        batch[name] = item
        size_bytes += item.entry.size if item.entry else 0
    if batch:
        yield batch


def archive(batch: Mapping[str, Item]) -> Iterator[bytes]:
    """Yields a tar stream of the batch's entries, each named by its index. Raises OSError."""
    for index, name in enumerate(sorted(batch)):
        if (entry := batch[name].entry) is None:
            continue
        yield header(replace(entry, path=str(index)))
        if left := entry.size:
            with open(entry.path, "rb") as file:
                while left and (data := file.read(min(left, transfer.FRAME_BYTES))):
                    left -= len(data)
                    yield data
                if left or os.fstat(file.fileno()).st_mtime_ns != entry.mtime_ns:
                    raise OSError(0, f"{entry.path} changed while it was read")
            yield padding(entry.size)
    yield END
