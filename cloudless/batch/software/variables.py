"""Finds the variables that a command or the compiled code in its packages and programs may read; see `files.reads`."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final

from cloudless.api.v1 import types_pb2
from cloudless.batch.files import reads
from cloudless.batch.files.contents import Content, Extent
from cloudless.batch.software import calls
from cloudless.core.nodes.own_machines import is_own
from cloudless.errors import FailedPrecondition
from cloudless.wording import listed

_GZIP: Final = b"\x1f\x8b"


def in_command(words: Sequence[str], files: Iterable[Content], names: Collection[str]) -> list[str]:
    """Returns the names that a command, one of its files or its programs may read."""
    made = calls.of_command(words)
    if any(list(call.words) == ["env"] for call in made):
        return sorted(names)
    # A program names its own after itself, such as SOX_OPTS.
    prefixes = tuple("PYTHON" if call.is_python else f"{call.name.upper()}_" for call in made)
    found = {name for file in files for name in reads.in_file(file, names)}
    found.update(reads.in_text(" ".join(words) + "\n" + "\n".join(words), names))
    # Python tells when it misses a module of PYTHONPATH.
    return sorted(found.union(name for name in names if name.startswith(prefixes) and name != "PYTHONPATH"))


def explain(reader: str, names: Sequence[str], nodes: Sequence[types_pb2.Node], note: Callable[[str], None]) -> None:
    """Tells why nodes that are not the user's own get no items. Raises FailedPrecondition if there are only those."""
    what = f"{reader} reads {listed(names)}, which only your own machines get"
    remedy = f'-e {names[0]}="${names[0]}" sends it to all nodes, and `env -u {names[0]}` runs map without it'
    if not any(map(is_own, nodes)):
        raise FailedPrecondition(f"{what}, and none can run it", reason="NoOwnNodes", remedy=remedy)
    if not all(map(is_own, nodes)):
        note(f"note: {what}, so other nodes get no items; {remedy}")


def in_archives(archives: Iterable[Content], names: Collection[str]) -> list[str]:
    from cloudless.batch.software import environment_cache  # it is slow to import, like the next

    found = set[str]()
    for archive in archives:
        key = environment_cache.key_of("variables", archive.digest, sorted(names))
        if (read := environment_cache.remembered(key)) is None:
            environment_cache.remember(key, read := reads.among_strings(_unpacked(archive), names))
        found.update(read)
    return sorted(found)


def _unpacked(archive: Content) -> Iterator[bytes]:
    """Packages are one stream of gzip, and each of conda's packages is a frame of zstd."""
    from cloudless.batch.software import conda_archive

    is_gzip = archive.part(0).startswith(_GZIP)
    for extent in (piece for piece in archive.pieces if isinstance(piece, Extent)):
        decompressor = zlib.decompressobj(wbits=31) if is_gzip else conda_archive.zstd().ZstdDecompressor()
        yield from map(decompressor.decompress, Content((extent,), digest="").parts())
