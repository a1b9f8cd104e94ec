"""Unpacks the layers of an image into a directory (OCI image specification, "Applying Changesets").

The layers are untrusted. Every path is resolved as the container would resolve it, so neither `..` nor a symbolic link
leaves the directory; nothing else may write there meanwhile. One user owns all files, so owners, set-id bits and
device files are dropped, and directories stay writable. All functions block.
"""

import errno
import gzip
import hashlib
import os
import shutil
import stat
import tarfile
import zlib
from collections.abc import Callable, Iterator, Sequence
from compression import zstd
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Final

from cloudless.agent.images.archive_import import check_space
from cloudless.agent.runtime.process.state import delete
from cloudless.errors import InvalidArgument, ResourceExhausted

BYTES_MAX: Final = 32 * 2**30
ENTRIES_MAX: Final = 1_000_000
DEPTH_MAX: Final = 128
_HEADER_BYTES_MAX: Final = 2**20  # tarfile reads an extended header into memory
_LINKS_MAX: Final = 40  # in one path, as in the kernel
_CHECK_BYTES: Final = 16 * 2**20  # free space is checked this often
_ENTRY_BYTES: Final = 4096
_PIECE: Final = 2**18
_WHITEOUT, _OPAQUE = ".wh.", ".wh..wh..opq"
_EXTENDED: Final = (b"x", b"g", b"X", b"L", b"K")


@dataclass(frozen=True, slots=True)
class Layer:
    path: Path
    diff_id: str  # the digest of the uncompressed archive


class Abandoned(Exception):
    """The caller no longer wants the result."""


def unpack(layers: Sequence[Layer], root: Path, *, wanted: Callable[[], bool] = lambda: True) -> None:
    """Unpacks the layers into the new directory `root`, and removes it after a failure. Raises InvalidArgument
    (BadArchive), ResourceExhausted (DiskFull), and Abandoned once `wanted` is false."""
    try:
        root.mkdir(mode=0o755)
        unpacker = _Unpacker(root, wanted)
        for layer in layers:
            unpacker.apply(layer)
    except BaseException as error:
        delete(root)
        if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise ResourceExhausted("the node's disk is full", reason="DiskFull", remedy="free disk space") from None
        if isinstance(error, OSError | EOFError | ValueError | tarfile.TarError | zlib.error | zstd.ZstdError):
            cause = getattr(error, "strerror", "") or error
            raise InvalidArgument(f"the image cannot be unpacked: {cause}", reason="BadArchive") from None
        raise


def inside(root: Path, path: str) -> Path:
    """Returns the host path at which a container with this root finds `path`. The result has no symbolic link, and need
    not exist. Raises OSError for a loop of links."""
    trail: list[str] = []
    pending, followed = path.split("/")[::-1], 0
    while pending:
        name = pending.pop()
        if name == "..":
            del trail[-1:]
        elif name not in ("", "."):
            here = os.path.join(root, *trail, name)
            if not os.path.islink(here):
                trail.append(name)
                if len(trail) > DEPTH_MAX:
                    raise OSError(errno.ENAMETOOLONG, f"a path is more than {DEPTH_MAX} directories deep")
                continue
            if (followed := followed + 1) > _LINKS_MAX:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
            target = os.readlink(here)
            trail = [] if target.startswith("/") else trail
            pending += target.split("/")[::-1]
    return root.joinpath(*trail)


def entry_at(root: Path, path: str) -> Path:
    """Works like `inside`, but does not follow the last component."""
    parent, name = os.path.split(path.rstrip("/"))
    return inside(root, path) if name in ("", ".", "..") else inside(root, parent) / name


def remove(path: Path) -> None:
    """Removes a file, a link or a tree, if there is one."""
    if path.is_dir() and not path.is_symlink():
        delete(path)
    else:
        path.unlink(missing_ok=True)


class _Hashed:
    """Hashes and limits a layer's uncompressed bytes as they are read."""

    def __init__(self, source: IO[bytes]) -> None:
        self._source = source
        self._bytes = 0
        self.hash = hashlib.sha256()

    def read(self, size: int) -> bytes:
        """Reads and hashes data, and raises `ValueError` once the total exceeds the size limit."""
        data = self._source.read(size)
        self.hash.update(data)
        self._bytes += len(data)
        if self._bytes > BYTES_MAX:
            raise ValueError(f"it is larger than {BYTES_MAX >> 30} GiB")
        return data


class _Header(tarfile.TarInfo):
    @classmethod
    def frombuf(cls, buf: bytes | bytearray, encoding: str, errors: str) -> _Header:
        """Parses a tar header, and raises ValueError for a negative size or an oversized extended header."""
        header = super().frombuf(buf, encoding, errors)
        if header.size < 0 or (header.type in _EXTENDED and header.size > _HEADER_BYTES_MAX):
            raise ValueError(f"a header has a bad size; the limit is {_HEADER_BYTES_MAX >> 20} MiB")
        return header


@contextmanager
def _open_decompressed(path: Path) -> Iterator[Any]:
    """Yields a reader of the file that decompresses gzip or zstd, as the magic number requires."""
    with path.open("rb") as file:
        magic = file.peek(4)[:4]
        if magic.startswith(b"\x1f\x8b"):
            yield gzip.GzipFile(fileobj=file)
        else:
            yield zstd.ZstdFile(file) if magic == b"\x28\xb5\x2f\xfd" else file


class _Unpacker:
    def __init__(self, root: Path, wanted: Callable[[], bool]) -> None:
        self._root = root
        self._wanted = wanted
        self._entries = 0
        self._bytes = 0
        self._checked_bytes = 0  # free space is known to suffice up to here
        self._written: set[str] = set()  # by the current layer, with their parents: its whiteouts spare them

    def apply(self, layer: Layer) -> None:
        """Extracts the layer onto the root, and raises `ValueError` if its digest does not match."""
        self._written = set()
        with _open_decompressed(layer.path) as source:
            stream: Any = _Hashed(source)
            with tarfile.open(fileobj=stream, mode="r|", tarinfo=_Header) as archive:
                while (member := archive.next()) is not None:
                    archive.members.clear()  # type: ignore[attr-defined]  # it would keep every header
                    self._apply(archive, member)
            while stream.read(_PIECE):
                pass
        if f"sha256:{stream.hash.hexdigest()}" != layer.diff_id:
            raise ValueError("the content of a layer does not match the image's config")

    def _apply(self, archive: tarfile.TarFile, member: tarfile.TarInfo) -> None:
        """Applies one tar member: deletes lower files for a whiteout, or else creates the entry."""
        self._count(member.size if member.isreg() else 0)
        path = entry_at(self._root, member.name)
        if path == self._root or os.path.basename(member.name.rstrip("/")) in (".", ".."):
            return
        if path.name == _OPAQUE:
            self._remove_lower(path.parent, itself=False)
        elif path.name.startswith(_WHITEOUT):
            if (name := path.name.removeprefix(_WHITEOUT)) in ("", ".", ".."):
                raise ValueError(f"{member.name[:200]!r} is not a valid whiteout")
            self._remove_lower(path.parent / name, itself=True)
        else:
            self._note(path)
            self._create(archive, member, path)

    def _count(self, size: int) -> None:
        """Counts one entry, and raises if the caller has given up, a limit is exceeded, or the disk is nearly full."""
        if not self._wanted():
            raise Abandoned
        self._entries, self._bytes = self._entries + 1, self._bytes + max(size, 0) + _ENTRY_BYTES
        if self._entries > ENTRIES_MAX or self._bytes > BYTES_MAX:
            raise ValueError(f"it has more than {ENTRIES_MAX:,} files or {BYTES_MAX >> 30} GiB")
        if self._bytes > self._checked_bytes:
            check_space(self._root, needed=size + _CHECK_BYTES)
            self._checked_bytes = self._bytes + _CHECK_BYTES

    def _note(self, path: Path) -> None:
        """Creates the path's parents, and records it and them as written by the current layer."""
        if str(path.parent) not in self._written:
            path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        while path != self._root and str(path) not in self._written:
            self._written.add(str(path))
            path = path.parent

    def _remove_lower(self, path: Path, *, itself: bool) -> None:
        """Applies a whiteout: removes what lower layers put below `path`, and with `itself` the path too."""
        if itself and str(path) not in self._written:
            if os.path.lexists(path):
                remove(path)
        elif path.is_dir() and not path.is_symlink():
            for child in list(path.iterdir()):
                self._remove_lower(child, itself=True)

    def _create(self, archive: tarfile.TarFile, member: tarfile.TarInfo, path: Path) -> None:
        """Creates the member at the path in place of any other entry; keeps a directory, and skips devices."""
        if member.isdir():
            if path.is_symlink() or not path.is_dir():
                remove(path)
                path.mkdir()
            path.chmod(member.mode & 0o1777 | stat.S_IRWXU)
            return
        remove(path)  # never write through a link, or into a file that has other names
        if member.issym():
            path.symlink_to(member.linkname)
        elif member.islnk():
            self._link(entry_at(self._root, member.linkname), path)
        elif member.isfifo():
            os.mkfifo(path, member.mode & 0o777)
        elif member.isreg() and (data := archive.extractfile(member)) is not None:
            with path.open("xb") as file:
                shutil.copyfileobj(data, file, _PIECE)
            path.chmod(member.mode & 0o777 | stat.S_IRUSR)
            mtime = min(max(0, member.mtime), 2**31 - 1)
            os.utime(path, (mtime, mtime))  # cached bytecode depends on it

    def _link(self, target: Path, path: Path) -> None:
        """Creates a hard link, or a copy where links are forbidden or the target is a symbolic link."""
        if target.is_symlink():
            path.symlink_to(os.readlink(target))
        elif not target.is_file():
            raise ValueError(f"the hard link {path.name[:200]!r} names no file of the image")
        else:
            try:
                os.link(target, path)
            except PermissionError:  # Android forbids hard links
                self._count(target.stat().st_size)
                shutil.copy2(target, path)
