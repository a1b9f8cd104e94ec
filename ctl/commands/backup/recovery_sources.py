"""Defines the sources of a recovery copy for `backup restore-fabric`: nodes, a bucket, or a node's directory."""

import re
import socket
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.api.v1.recovery_offer_pb2 import RecoveryOffer
from cloudless.backups.control_plane import file_format, handout, parts
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.ctl.arguments import usage
from cloudless.errors import CloudlessError, NotFound, Unavailable
from cloudless.s3.endpoint import S3Directory

_AT_ONCE: Final = 16
_SMALL_BYTES: Final = 2**20
_ADDRESS: Final = re.compile(r"(?P<host>\w[\w.-]{0,252}|\[[0-9a-fA-F:.]{2,45}\])(?::(?P<port>\d{1,5}))?", re.ASCII)


def node_address(text: str) -> str:
    """Returns a node's address as host:port, adding the default port. Raises InvalidArgument."""
    if not (match := _ADDRESS.fullmatch(text)) or not 0 < int(match["port"] or handout.PORT) < 2**16:
        raise usage(
            "a source is not a node's address, a bucket or a directory",  # it may be the key
            "write HOST[:PORT] with an IPv6 address in brackets, s3://BUCKET[/PREFIX], or a path that has a slash",
        )
    return f"{match['host']}:{int(match['port'] or handout.PORT)}"


def is_backup_file(source: str) -> bool:
    """Returns whether a source names a backup file, even a misspelt or damaged one.

    Without a slash, a source may also be a node's name, which a local file of that name must not hide.
    """
    path = Path(source)
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                if "/" in source or file.read(len(file_format.MAGIC)) == file_format.MAGIC:
                    return True
    if not source.endswith(".backup") or source.startswith("s3://") or path.is_dir():
        return False
    # A misspelt or damaged backup: its error is of more use than a prompt for the recovery key.
    try:
        return "/" in source or not socket.getaddrinfo(source, None)
    except OSError, UnicodeError:
        return True


def ask_nodes(addresses: Sequence[str], key: RecoveryKey) -> list[handout.NodeSource | CloudlessError]:
    """Asks the nodes in parallel for their recovery copies, and returns a source or an error for each."""

    def ask(address: str) -> handout.NodeSource | CloudlessError:
        try:
            return handout.NodeSource.ask(address, key)
        except CloudlessError as error:
            return error

    with ThreadPoolExecutor(_AT_ONCE) as pool:
        return list(pool.map(ask, addresses))


class BucketSource:
    address = ""

    def __init__(self, objects: S3Directory) -> None:
        self._objects, self.label = objects, objects.url
        self._sizes = objects.sizes(parts.BUCKET_DIRECTORY)
        self.offer = RecoveryOffer(names=[name.removeprefix(parts.BUCKET_DIRECTORY) for name in self._sizes])

    def fetch(self, names: Sequence[str]) -> Iterator[Iterable[bytes]]:
        """Yields the chunks of each named file. Reads small files ahead, because a copy can have thousands."""
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            for start in range(0, len(names), _AT_ONCE):
                yield from pool.map(self._file, names[start : start + _AT_ONCE])

    def _file(self, name: str) -> Iterable[bytes]:
        """Returns the contents of a file in chunks."""
        name = parts.BUCKET_DIRECTORY + name
        if self._sizes[name] > _SMALL_BYTES:
            return self._objects.download(name)
        return [self._objects.get(name, bytes_max=_SMALL_BYTES)]


class DirectorySource:
    """Reads a recovery copy from a node's `recovery` directory, its data directory, or a copy of either."""

    address = ""

    def __init__(self, path: Path) -> None:
        """Lists the recovery files and reads the card in the directory or its `recovery` subdirectory."""
        self._path, self.label = path / "recovery" if (path / "recovery").is_dir() else path, str(path)
        if not self._path.is_dir():
            raise NotFound(f"directory {path} does not exist", reason="NoSuchFile")
        self.offer = RecoveryOffer(
            node_id=self.label, names=[file.name for file in self._path.glob("*") if parts.parse(file.name)]
        )
        with suppress(FileNotFoundError, DecodeError):
            self.offer.card.ParseFromString((self._path / "card").read_bytes())

    def fetch(self, names: Sequence[str]) -> Iterator[Iterable[bytes]]:
        yield from map(self._file, names)

    def _file(self, name: str) -> Iterator[bytes]:
        """Yields the contents of a file in chunks."""
        try:
            with (self._path / name).open("rb") as file:
                while piece := file.read(_SMALL_BYTES):
                    yield piece
        except OSError as error:
            raise Unavailable(f"cannot read {name}: {error.strerror}") from None
