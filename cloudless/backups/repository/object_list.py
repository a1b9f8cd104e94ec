"""Encodes and reads a bucket snapshot's object list, format 1. Stored ones must stay readable in every release.

One line of JSON for each version, by key, and newest first within a key. docs/snapshot-format.md has the fields.
"""

import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Final, NamedTuple

import msgspec

from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Location, Piece, damaged
from cloudless.backups.repository.repository import Repository, Root

SETTINGS: Final = "bucket"  # the root's note that has the BucketSpec, as protobuf's JSON


class Version(msgspec.Struct, frozen=True, omit_defaults=True):
    key: Annotated[str, msgspec.Meta(min_length=1, max_length=1024)] = msgspec.field(name="k")
    version_id: str = msgspec.field(name="v", default="")
    data_id: str = msgspec.field(name="d", default="")  # changes with the contents; empty for a delete marker
    size: Annotated[int, msgspec.Meta(ge=0, le=2**46)] = msgspec.field(name="s", default=0)
    modified_at_ms: Annotated[int, msgspec.Meta(ge=0, le=2**47)] = msgspec.field(name="t", default=0)
    etag: str = msgspec.field(name="e", default="")
    headers: dict[str, str] = msgspec.field(name="h", default_factory=dict)
    tags: dict[str, str] = msgspec.field(name="g", default_factory=dict)
    unreadable: bool = msgspec.field(name="u", default=False)  # the snapshot lacks its contents


class Listed(NamedTuple):
    version: Version
    pieces: Sequence[Piece]  # without gaps; in a checkpoint they may end early


def encode(listed: Iterable[Listed], locations: Mapping[str, Location]) -> Iterator[bytes]:
    """Yields one JSON line for each object version, with the locations of its chunks."""
    for version, pieces in listed:
        fields = msgspec.to_builtins(version) | ({"c": manifest.encode_pieces(pieces, locations)} if pieces else {})
        yield msgspec.json.encode(fields) + b"\n"


def read(repository: Repository, root: Root) -> list[Listed]:
    """Reads a snapshot's object list, and adds the location of each chunk to `root.locations`. Raises Corrupt."""
    found: list[Listed] = []
    partial = root.about is not None and root.about.partial
    for line in repository.lines(root):
        try:
            fields = msgspec.json.decode(line, type=dict[str, Any])
            version = msgspec.convert(fields, Version)
            pieces = manifest.decode_pieces(fields.get("c", ()), version.size, root.locations)
            whole = version.unreadable or sum(piece.size for piece in pieces) == version.size
            if not partial and (not whole or (found and version.key < found[-1].version.key)):
                raise ValueError
        except msgspec.MsgspecError, ValueError, TypeError, RecursionError:
            raise damaged(f"entry {len(found)} of its object list is invalid") from None
        found.append(Listed(version, pieces))
    return found


def histories(listed: Iterable[Listed]) -> Iterator[list[Listed]]:
    """Yields the versions of each key as one list, newest first."""
    return (list(versions) for _, versions in itertools.groupby(listed, lambda item: item.version.key))
