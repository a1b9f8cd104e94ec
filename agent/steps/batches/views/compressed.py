"""Searches the compressed forms in which programs save results, as in .npz, .xlsx, .rds and .pdf files. It blocks."""

import contextlib
import gzip
import io
import os
import re
import zlib
from collections.abc import Iterator
from typing import BinaryIO, Final

_PIECE_BYTES: Final = 2**20
_OVERLAP_BYTES: Final = 4096
# An item chooses how much its file unpacks to, and must not keep the agent busy.
_UNPACKED_BYTES_MAX: Final = 256 * 2**20
_AT_ONCE_BYTES_MAX: Final = 16 * 2**20
_PDF_STREAM: Final = re.compile(rb"(?<!end)stream\r?\n")


def contains(file: int, pattern: re.Pattern[bytes]) -> bool:
    """Returns whether the beginning of what a file unpacks to has the pattern, as far as it is not damaged."""
    before, left_bytes = b"", _UNPACKED_BYTES_MAX
    # Each format has errors of its own, and a Python may lack its module.
    with open(file, "rb", closefd=False) as packed, contextlib.suppress(Exception):
        packed.seek(0)
        for piece in _unpacked(packed, os.pread(file, 8, 0)):
            if pattern.search(before + piece):
                return True
            before, left_bytes = piece[-_OVERLAP_BYTES:], left_bytes - len(piece)
            if left_bytes < 0:
                break
    return False


def _unpacked(file: BinaryIO, start: bytes) -> Iterator[bytes]:
    if start.startswith(b"\x1f\x8b"):
        yield from _pieces(gzip.GzipFile(fileobj=file))
    elif start.startswith(b"BZh"):
        import bz2

        yield from _pieces(bz2.BZ2File(file))
    elif start.startswith(b"\xfd7zXZ"):
        import lzma

        yield from _pieces(lzma.LZMAFile(file))  # noqa: SIM115 - `_pieces` closes it
    elif start.startswith(b"\x28\xb5\x2f\xfd"):
        from compression import zstd

        yield from _pieces(zstd.ZstdFile(file))
    elif start.startswith(b"PK\3\4"):
        for member in file.read(_AT_ONCE_BYTES_MAX).split(b"PK\3\4"):  # zipfile would read a directory of any size
            name_and_extra_bytes = int.from_bytes(member[22:24], "little") + int.from_bytes(member[24:26], "little")
            yield _inflated(member[26 + name_and_extra_bytes :], -zlib.MAX_WBITS)
    elif start.startswith((b"%PDF", b"\x78")):  # the latter is zlib's own format
        for stream in _PDF_STREAM.split(file.read(_AT_ONCE_BYTES_MAX)):
            yield _inflated(stream, zlib.MAX_WBITS)


def _inflated(data: bytes, window_bits: int) -> bytes:
    with contextlib.suppress(zlib.error):
        return zlib.decompressobj(window_bits).decompress(data, _AT_ONCE_BYTES_MAX)
    return b""


def _pieces(stream: io.BufferedIOBase) -> Iterator[bytes]:
    with stream:
        while piece := stream.read(_PIECE_BYTES):
            yield piece
