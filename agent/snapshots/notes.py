"""Reads and writes the agent's own files that a snapshot includes. They keep a restored volume from being filled again
from the image or by `copyFrom`, and are stored beside the directory that containers see."""

import contextlib
import json
import os
from collections.abc import Mapping
from typing import Final

from cloudless.agent.snapshots.tree import Tree
from cloudless.agent.volumes.disk.images import IMPORTING
from cloudless.backups.repository.about import INCOMPLETE
from cloudless.backups.repository.manifest import damaged

_SEEDED, _LEDGER = "seeded", "copied.json"
_NAMES: Final = (_SEEDED, _LEDGER, INCOMPLETE, IMPORTING)


def read(tree: Tree) -> dict[str, bytes]:
    """Returns the contents of those of the agent's own files that exist, by name."""
    found = {}
    for name in _NAMES:
        with contextlib.suppress(FileNotFoundError), open(tree.open((), name.encode()), "rb") as file:
            found[name] = file.read()
    return found


def check(notes: Mapping[str, bytes]) -> None:
    """Raises Corrupt if the ledger of copied files among these notes is invalid."""
    with contextlib.suppress(ValueError, AttributeError, RecursionError):
        ledger = json.loads(notes.get(_LEDGER, b"{}"))
        if all(isinstance(digest, str) for files in ledger.values() for digest in files.values()):
            return
    raise damaged(f"its {_LEDGER} is invalid")


def write(tree: Tree, notes: Mapping[str, bytes]) -> None:
    """Writes the given note files into the volume, and deletes the others."""
    for name in _NAMES:
        if name in notes:
            with open(tree.open((), name.encode(), os.O_WRONLY | os.O_CREAT | os.O_TRUNC), "wb") as file:
                file.write(notes[name])
        else:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(name, dir_fd=tree.top)
