"""Copies a snapshot of a volume into another repository, which has another key, and so other chunks."""

import contextlib
import dataclasses
import itertools
from collections.abc import Iterator, Sequence

from cloudless.backups.repository.about import About
from cloudless.backups.repository.manifest import Piece, damaged
from cloudless.backups.repository.repository import Reference, Repository, Root, SnapshotWriter
from cloudless.errors import Corrupt

_Contents = tuple[Piece, ...]  # of one file


def copy_snapshot(
    source: Repository,
    target: Repository,
    snapshot: Reference,
    *,
    parent: Reference | None,
    source_parent: Reference | None,
    about: About | None,
) -> Reference:
    """Writes the snapshot into `target` under the same id, and returns its reference there. Blocks.

    It uploads only the chunks that `parent` lacks. If `source_parent` is that same snapshot in `source`, it does not
    even read the files that are unchanged since. Raises Corrupt only if the snapshot is damaged in `source`, and the
    errors of both repositories' objects."""
    root, copied = source.root(snapshot), dict[_Contents, Sequence[Piece]]()
    with contextlib.closing(SnapshotWriter(target, snapshot.id)) as writer:
        with contextlib.suppress(Corrupt):  # without its parent, everything is copied
            if parent is not None:
                writer.build_on(base := target.root(parent), compact=True)
                copied = _pairs(source, source.root(source_parent), target, base) if source_parent else {}
        copied = {old: new for old, new in copied.items() if all(piece.id in writer.locations for piece in new)}
        entries = source.entries(root)
        new = [
            contents for contents in dict.fromkeys(tuple(entry.pieces) for entry in entries) if contents not in copied
        ]
        blocks = map(_intact, source.contents(itertools.chain.from_iterable(new), root.locations))
        for contents in new:
            runs = (writer.add(itertools.islice(blocks, len(run)), run[0].offset) for run in _runs(contents))
            copied[contents] = list(itertools.chain.from_iterable(runs))
        listed = [dataclasses.replace(entry, pieces=copied[tuple(entry.pieces)]) for entry in entries]
        return writer.finish(listed, root.notes, about)


def _pairs(source: Repository, original: Root, target: Repository, copy: Root) -> dict[_Contents, Sequence[Piece]]:
    """Maps the contents of each file of a snapshot to those in its copy, which lists the files in the same order."""
    pairs = zip(source.entries(original), target.entries(copy), strict=True)
    return {tuple(old.pieces): new.pieces for old, new in pairs}


def _intact(data: bytes | None) -> bytes:
    if data is None:
        raise damaged("a chunk is missing from the fabric's object store, or was altered")
    return data


def _runs(pieces: Sequence[Piece]) -> Iterator[list[Piece]]:
    """Splits a file's pieces at its holes."""
    run: list[Piece] = []
    for piece in pieces:
        if run and run[-1].offset + run[-1].size != piece.offset:
            yield run
            run = []
        run.append(piece)
    if run:
        yield run
