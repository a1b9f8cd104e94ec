"""Defines the layout of the chunk directory.

format.json     version, disk id and trust domain; written last when the directory is made
00/ ... ff/     chunks by the first byte of their names; a file's name is the chunk's, in hex
incoming/       files that are being written
trash/HOUR/     discarded chunks
damaged/        copies that failed verification, until the coordinators know
usage.json      bytes in each of 00/ to ff/, as an estimate until they are counted again
scrub.json      the scrubber's position
"""

import contextlib
import json
import os
import re
import secrets
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.host.files import make_private_directory, sync_directory, write_private
from cloudless.host.trees import remove_tree

DIRECTORY: Final = "chunks"  # in the agent's data directory
FORMAT_FILE: Final = "format.json"
VERSION: Final = 1
_DISK_ID: Final = re.compile(r"[0-9a-f]{32}")
_NOTES: Final = ("usage.json", "scrub.json")
_SUBDIRECTORIES: Final = ("incoming", "trash", "damaged", *(f"{first:02x}" for first in range(256)))


def read_disk_id(root: Path, trust_domain: str = "") -> str:
    """Returns the directory's disk id; empty if it is new, or its description unreadable. Raises FailedPrecondition,
    OSError."""
    try:
        found = json.loads((root / FORMAT_FILE).read_bytes())
        version = found["version"]
        if version != VERSION:
            raise FailedPrecondition(
                f"{root} has format version {version}; this agent knows version {VERSION}",
                reason="ChunkDirectoryUnusable",
                remedy="upgrade the agent",
            )
        disk_id, owner = str(found["disk_id"]), str(found["trust_domain"])
    except FileNotFoundError, ValueError, KeyError, TypeError:
        return ""
    if trust_domain and owner != trust_domain:
        raise FailedPrecondition(
            f"{root} holds chunks of another fabric, {owner}",
            reason="ChunkDirectoryUnusable",
            remedy="move or delete that directory",
        )
    return disk_id if _DISK_ID.fullmatch(disk_id) else ""


def free_bytes(root: Path) -> int:
    stat = os.statvfs(root)
    return stat.f_bavail * stat.f_frsize


def remove(root: Path) -> None:
    """Deletes the chunk directory's files. The description goes first, so that the remains of an interrupted removal
    count as another disk."""
    (root / FORMAT_FILE).unlink(missing_ok=True)
    if root.is_dir():
        for entry in root.iterdir():  # it may be the mount point of a disk with other files
            if entry.name in _SUBDIRECTORIES or entry.name in _NOTES:
                remove_tree(entry) if entry.is_dir() else entry.unlink()
        with contextlib.suppress(OSError):
            root.rmdir()


def prepare(root: Path, trust_domain: str) -> str:
    """Creates missing parts, removes unfinished writes, and returns the disk id. Raises as `read_disk_id`."""
    disk_id = read_disk_id(root, trust_domain)
    make_private_directory(root)
    remove_tree(root / "incoming", ignore_errors=True)
    for name in _SUBDIRECTORIES:
        (root / name).mkdir(mode=0o700, exist_ok=True)
    sync_directory(root)
    if not disk_id:
        disk_id = secrets.token_hex(16)
        description = {"version": VERSION, "disk_id": disk_id, "trust_domain": trust_domain}
        write_private(root / FORMAT_FILE, (json.dumps(description) + "\n").encode())
        sync_directory(root.parent)
    return disk_id
