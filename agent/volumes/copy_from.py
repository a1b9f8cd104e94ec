"""Copies the files of a file volume into a persistent one (`copyFrom`).

A file is copied when it is new or has changed in the source, and never otherwise: what the application changed or
deleted stays so. Nothing is deleted. The digests of the copied files are kept in the volume, out of containers' sight.
"""

from __future__ import annotations

import hashlib
import json
import os
import stat
from pathlib import Path
from typing import Final

from cloudless import linux
from cloudless.archive.tarstream import END, Entry, Kind, header, padding
from cloudless.archive.unpacking import Owners, Unpacker
from cloudless.identity.files import write_private

_LEDGER: Final = "copied.json"
_NEWEST: Final = ""  # in the ledger, beside the workloads' names: the last copy by any of them


def copy_changed(source: Path, data: Path, *, workload: str, uid: int, gid: int) -> list[str]:
    """`source` is written by the agent alone; `data` is as `VolumeStore.open` returns it. The copies belong to `uid`
    and `gid`. Returns the files that something in the volume was in the way of. Blocks. Raises OSError."""
    ledger_path = data.parent / _LEDGER
    ledger: dict[str, dict[str, str]] = json.loads(ledger_path.read_bytes()) if ledger_path.exists() else {}
    own, newest = ledger.setdefault(workload, {}), ledger.setdefault(_NEWEST, {})
    before, blocked = dict(own), []
    root = os.open(data, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        for file in sorted(path for path in source.rglob("*") if path.is_file()):
            name, content, status = file.relative_to(source).as_posix(), file.read_bytes(), file.stat()
            mode = stat.S_IMODE(status.st_mode) | stat.S_IRUSR | stat.S_IWUSR
            digest = hashlib.sha256(b"%o\0%s" % (mode & 0o111, content)).hexdigest()
            # Workloads that share the volume may bring the same files, or different ones under one name.
            if digest not in (own.get(name), newest.get(name)):
                entry = Entry(name, Kind.FILE, mode, len(content), int(status.st_mtime), uid=uid, gid=gid)
                if not _place(root, entry, content):
                    blocked.append(name)
                    continue
                newest[name] = digest
            own[name] = digest
    finally:
        os.close(root)
    if own != before:
        linux.sync_filesystem(str(data))
        write_private(ledger_path, json.dumps(ledger).encode())
    return blocked


def _place(root: int, entry: Entry, content: bytes) -> bool:
    """Through the unpacker, which follows no link and replaces a file in one step."""
    unpacker = Unpacker(root, owners=Owners.ARCHIVE)
    try:
        for parent in reversed(Path(entry.path).parents[:-1]):
            unpacker.feed(header(Entry(parent.as_posix(), Kind.DIRECTORY, 0o755, uid=entry.uid, gid=entry.gid)))
        unpacker.feed(header(entry) + content + padding(len(content)) + END)
        return unpacker.finish().files == 1
    finally:
        unpacker.abandon()
