"""Packs and unpacks local files on Windows, which has no directory descriptors. Links are left out."""

import os
import shutil
import stat
import tarfile
import tempfile
from collections.abc import Iterator

from cloudless.archive.report import Report
from cloudless.archive.tarstream import END, BadArchive, Entry, Kind, header, padding
from cloudless.ctl.commands.bucket import local_files
from cloudless.host import portable

_READ_BYTES = 256 * 1024
_LINK = "only files and directories are copied on Windows"


def packed(source: str, name: str, report: Report, *, contents: bool) -> Iterator[bytes]:
    """Yields a tar stream of `source`, like `Packer.stream`, but raises OSError for any unreadable entry."""
    waiting = [(os.path.realpath(source), "" if contents and os.path.isdir(source) else name)]
    while waiting:
        path, at = waiting.pop()
        status = os.lstat(path)
        mode, mtime_s = portable.mode_of(status), int(status.st_mtime)
        if stat.S_ISDIR(status.st_mode) and not portable.is_link(status):
            if at:
                yield header(Entry(at, Kind.DIRECTORY, mode, mtime_s=mtime_s))
            waiting += [(os.path.join(path, child), f"{at}/{child}" if at else child) for child in os.listdir(path)]
        elif stat.S_ISREG(status.st_mode):
            with open(path, "rb") as file:
                yield header(Entry(at, Kind.FILE, mode, left := status.st_size, mtime_s))
                while left:
                    if not (data := file.read(min(left, _READ_BYTES))):
                        raise OSError(0, "it became shorter while it was read", path)
                    left -= len(data)
                    yield data
            yield padding(status.st_size)
            report.files += 1
        else:
            report.leave_out(at, _LINK)
    yield END


class Unpacker:
    """Unpacks a tar stream like `archive.unpacking.Unpacker`, but keeps it in a temporary file until `finish`."""

    def __init__(self, base: str, *, rename: str | None, only: str) -> None:
        self._base, self._rename, self._only = base, rename, only
        self._archive = tempfile.TemporaryFile()  # noqa: SIM115 (closed by `abandon`)

    def feed(self, data: bytes) -> None:
        self._archive.write(data)

    def abandon(self) -> None:
        self._archive.close()

    def finish(self) -> Report:
        """Extracts the buffered tar archive, and returns a report of the files written and left out."""
        report = Report()
        self._archive.seek(0)
        try:
            with tarfile.open(fileobj=self._archive, mode="r:", encoding="utf-8") as archive:
                for member in archive:
                    try:
                        self._write(archive, member, report)
                    except OSError as error:
                        report.leave_out(member.name, error.strerror or str(error))
        except tarfile.TarError as error:
            raise BadArchive(str(error)) from None
        return report

    def _write(self, archive: tarfile.TarFile, member: tarfile.TarInfo, report: Report) -> None:
        """Extracts one directory or regular file, and raises `OSError` for any other member."""
        top, slash, rest = member.name.partition("/")
        if self._only and top != self._only:
            raise OSError(0, "it was not requested")
        key = f"{self._rename or top}{slash}{rest}"
        if member.isdir():
            if key != ".":
                local_files.make_directory(self._base, key)
        elif member.isfile() and (content := archive.extractfile(member)) is not None:
            with local_files.below(self._base, key) as target:
                shutil.copyfileobj(content, target.file)
                target.commit()
            report.files += 1
        else:
            raise OSError(0, _LINK)
