"""Reads the input of `image import`: a file, a pipe or standard input, plain or compressed with gzip, xz or zstd.

Nodes receive the uncompressed bytes, so a small device spends no CPU on decompression, and agents of any version
accept them. Every failure is an InvalidArgument that names the input as the user typed it.
"""

import bz2
import gzip
import io
import lzma
import os
import stat
import sys
import tempfile
import threading
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import IO, Final

from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import InvalidArgument

CHUNK_BYTES: Final = 512 * 1024
SIZE_BYTES_MAX: Final = 64 * 2**30  # of the input, and of its content after decompression
_WINDOW_LOG_MAX: Final = 28  # 256 MiB for each decoder; `xz -9` needs 65 MiB, `zstd --long` 128 MiB
_SEEKING: Final = threading.Lock()


@dataclass(frozen=True, slots=True)
class ImageSource:
    name: str  # for messages
    descriptor: int  # of a regular file
    size_bytes: int  # before decompression

    def chunks(self, consumed: Callable[[int], None] = lambda count: None) -> Iterator[bytes]:
        """Yields the uncompressed content from its start. Repeatable, also from several threads at once.

        `consumed` is called with counts of input bytes, which add up to `size_bytes`. Raises InvalidArgument.
        """
        total = 0
        try:
            for chunk in decompressed(self.name, io.BufferedReader(_Reader(self.descriptor, consumed))):
                total += len(chunk)
                _check_size(self.name, total)
                yield chunk
        except OSError as error:
            raise _unreadable(self.name, error) from None

    def starts_with(self, prefix: bytes) -> bool:
        """Returns whether the decompressed data begins with the prefix."""
        head = b""
        for chunk in self.chunks():
            head += chunk
            if len(head) >= len(prefix):
                break
        return head.startswith(prefix)


def decompressed(name: str, file: io.BufferedReader) -> Iterator[bytes]:
    """Detects the file's compression and yields its uncompressed chunks. Raises InvalidArgument, OSError."""
    compression = _detect_compression(file.peek())
    try:
        yield from _DECODERS[compression](file)
    except EOFError:
        raise InvalidArgument(
            f"{name} is truncated: its {compression} data ends early",
            reason="BadArchive",
            remedy="download or export it again",
        ) from None
    except (gzip.BadGzipFile, zlib.error, lzma.LZMAError, zstd.ZstdError) as error:
        raise InvalidArgument(
            f"cannot decompress {name} as {compression}: {error}",
            reason="BadArchive",
            remedy=f"check it with `{compression} --test`; if it needs more than {2**_WINDOW_LOG_MAX >> 20} MiB "
            f"to decompress, pipe it through `{compression} -dc`",
        ) from None


@contextmanager
def opened(argument: str) -> Iterator[ImageSource]:
    """Opens the file of this name, or standard input for `-`. Raises InvalidArgument.

    A stream is first copied to an unnamed temporary file, because each node reads it from the start.
    """
    name = "standard input" if argument == "-" else argument
    with ExitStack() as stack:
        try:
            if argument == "-" and (sys.stdin is None or sys.stdin.isatty()):
                raise InvalidArgument("standard input is not a file or a pipe", remedy="pipe the archive into it")
            file: IO[bytes] = sys.stdin.buffer if argument == "-" else stack.enter_context(open(argument, "rb"))
            if argument == "-" or not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                file = _copy_to_temp_file(file, name, stack)
            size_bytes = os.fstat(file.fileno()).st_size
        except OSError as error:
            raise _unreadable(name, error) from None
        if not size_bytes:
            raise InvalidArgument(f"{name} is empty", reason="BadArchive", remedy="check the command that wrote it")
        _check_size(name, size_bytes)
        yield ImageSource(name, file.fileno(), size_bytes)


def _copy_to_temp_file(stream: IO[bytes], name: str, stack: ExitStack) -> IO[bytes]:
    """Copies the stream into a temporary file that the stack closes, refusing one that is too large."""
    try:
        spool = stack.enter_context(tempfile.TemporaryFile(buffering=0))  # noqa: SIM115 (the stack closes it)
        while chunk := stream.read(CHUNK_BYTES):
            _check_size(name, spool.tell() + len(chunk))
            while chunk:
                chunk = chunk[spool.write(chunk) :]
    except OSError as error:
        raise InvalidArgument(
            f"cannot copy {name} to a temporary file: {error.strerror}",
            remedy="set TMPDIR to a directory with enough free space, or import a file",
        ) from None
    return spool


def _check_size(name: str, size_bytes: int) -> None:
    if size_bytes > SIZE_BYTES_MAX:
        raise InvalidArgument(
            f"{name} exceeds the limit of {rough_bytes(SIZE_BYTES_MAX)} for an uncompressed archive",
            reason="BadArchive",
            remedy="import fewer images at a time, or pull the image from a registry",
        )


def _unreadable(name: str, error: OSError) -> InvalidArgument:
    return InvalidArgument(f"cannot read {name}: {error.strerror}", remedy="check the path")


class _Reader(io.RawIOBase):
    """Reads a shared descriptor at a position of its own."""

    def __init__(self, descriptor: int, consumed: Callable[[int], None]) -> None:
        self._descriptor, self._consumed, self._position = descriptor, consumed, 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        """Fills the buffer from this reader's own position, reports the bytes consumed, and returns them."""
        with _SEEKING:  # Windows has no pread
            os.lseek(self._descriptor, self._position, os.SEEK_SET)
            data = os.read(self._descriptor, len(buffer))
        buffer[: len(data)] = data
        self._position += len(data)
        self._consumed(len(data))
        return len(data)


def _detect_compression(head: bytes) -> str:
    """Returns "gzip", "xz", "bzip2" or "zstd" by the magic bytes, or "" for anything else."""
    if head.startswith(b"\x1f\x8b"):
        return "gzip"
    if head.startswith(b"\xfd7zXZ\0"):
        return "xz"
    if head.startswith(b"BZh") and head[4:10] == b"1AY&SY":
        return "bzip2"
    # A frame, or a skippable frame, with which pzstd begins (RFC 8878, 3.1).
    if head.startswith(b"\x28\xb5\x2f\xfd") or (head[1:4] == b"\x2a\x4d\x18" and head[0] >> 4 == 5):
        return "zstd"
    return ""


def _plain(file: io.BufferedIOBase) -> Iterator[bytes]:
    """Yields the file's bytes in chunks."""
    while chunk := file.read(CHUNK_BYTES):
        yield chunk


def _gzip(file: io.BufferedReader) -> Iterator[bytes]:
    """Returns the decompressed chunks of a gzip file."""
    return _plain(gzip.GzipFile(fileobj=file))


def _xz(file: io.BufferedReader) -> Iterator[bytes]:
    """Yields the decompressed chunks. LZMAFile has no memory limit, and stops silently at padding or a bad stream."""
    data = b""
    while data or (data := file.read(CHUNK_BYTES)):
        if not (data := data.lstrip(b"\0")):
            continue
        decoder = lzma.LZMADecompressor(lzma.FORMAT_XZ, memlimit=2**_WINDOW_LOG_MAX)
        while not decoder.eof:
            if decoder.needs_input and not data and not (data := file.read(CHUNK_BYTES)):
                raise EOFError
            chunk, data = decoder.decompress(data, CHUNK_BYTES), b""
            if chunk:
                yield chunk
        data = decoder.unused_data


def _zstd(file: io.BufferedReader) -> Iterator[bytes]:
    """Returns the decompressed chunks of a zstd file, with a limit on the window size."""
    return _plain(zstd.ZstdFile(file, options={zstd.DecompressionParameter.window_log_max: _WINDOW_LOG_MAX}))


_DECODERS: Final[dict[str, Callable[[io.BufferedReader], Iterator[bytes]]]] = {
    "": _plain,
    "gzip": _gzip,
    "bzip2": lambda file: _plain(bz2.BZ2File(file)),
    "xz": _xz,
    "zstd": _zstd,
}
