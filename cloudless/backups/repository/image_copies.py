"""Stores copies of built and imported images. Each is a snapshot whose files are an OCI image layout.

One repository has the images of one name, so that they share their layers. Everything here blocks.
"""

import contextlib
import json
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from cloudless.backups.repository.about import About
from cloudless.backups.repository.cipher import CHUNK_BYTES
from cloudless.backups.repository.manifest import ROOT, Entry, Piece
from cloudless.backups.repository.repository import PACKS, Repository, Root, SnapshotWriter
from cloudless.errors import Corrupt

KIND: Final = "image"  # of `About`, whose `name` is the image's reference
DIGEST, ARCH = "digest", "arch"  # the notes of a root
_SEARCHED_MAX: Final = 100


class ImageRepository(Repository):
    """Cuts chunks of a fixed size, because a blob never changes, and only nodes have the content-defined chunker."""

    def split(self, blocks: Iterable[bytes]) -> Iterator[bytes]:
        """Joins the blocks, and yields chunks of a fixed size."""
        data = b"".join(blocks)
        return (data[start : start + CHUNK_BYTES] for start in range(0, len(data), CHUNK_BYTES))

    def newest_roots(self) -> Iterator[Root]:
        """Yields the roots of a limited number of the latest snapshots, newest first, except corrupt ones."""
        for reference in self.references()[: -_SEARCHED_MAX - 1 : -1]:
            with contextlib.suppress(Corrupt):
                yield self.root(reference)

    def has(self, reference: str, digest: str) -> bool:
        """Returns whether the reference's newest copy for some architecture has this digest, and all of its packs."""
        replaced = set[bytes]()
        for root in (found for found in self.newest_roots() if found.about and found.about.name == reference):
            if root.notes[DIGEST] == digest.encode() and root.notes[ARCH] not in replaced:
                present = self.objects.sizes(PACKS)
                return all(present.get(PACKS + pack) == size for pack, size in root.packs.items())
            replaced.add(root.notes[ARCH])
        return False


class ImageWriter(SnapshotWriter):
    """Writes the copy of one image. `blobs` has the pieces of the image's blobs by digest. `stored` has those that
    earlier copies have uploaded."""

    def __init__(self, repository: ImageRepository, *, now_ms: int) -> None:
        """Starts a snapshot with an id above all others, and indexes the blobs that recent ones store."""
        super().__init__(repository, max([now_ms, *(reference.id + 1 for reference in repository.references())]))
        self.blobs: dict[str, Sequence[Piece]] = {}
        self.stored: dict[str, Sequence[Piece]] = {}
        for root in repository.newest_roots():
            with contextlib.suppress(Corrupt):
                self.build_on(root, compact=False)
                for entry in repository.entries(root):
                    if all(piece.id in self.locations for piece in entry.pieces):
                        self.stored[f"sha256:{entry.name.decode()}"] = entry.pieces

    def finish_image(self, descriptor: Mapping[str, Any], arch: str, about: About) -> None:
        """Completes the snapshot as an OCI layout. `descriptor` names the image's manifest or index among `blobs`."""

        def file(parents: tuple[bytes, ...], name: str, pieces: Sequence[Piece]) -> Entry:
            return Entry(
                parents, name.encode(), stat.S_IFREG | 0o644, size=sum(piece.size for piece in pieces), pieces=pieces
            )

        named = {**descriptor, "annotations": {"io.containerd.image.name": about.name}}
        documents = {
            "index.json": {"schemaVersion": 2, "manifests": [named]},
            "oci-layout": {"imageLayoutVersion": "1.0.0"},
        }
        path = (ROOT, b"blobs", b"sha256")
        entries = [Entry(path[:depth], name, stat.S_IFDIR | 0o755) for depth, name in enumerate(path)]
        entries += (file(path, digest.removeprefix("sha256:"), pieces) for digest, pieces in sorted(self.blobs.items()))
        entries += (
            file(path[:1], name, self.add([json.dumps(document).encode()])) for name, document in documents.items()
        )
        self.finish(entries, {DIGEST: descriptor["digest"].encode(), ARCH: arch.encode()}, about)
