"""Paths that several packages share, and paths that may not exist yet."""

from __future__ import annotations

from pathlib import Path
from typing import Final

# An empty file in the data directory of a node that joined with the default terms of release 0.3.
JOINED_FILE: Final = "owner.defaults-v1"

INGRESS_DIRECTORY: Final = "ingress"  # in the data directory of an ingress node
SEALED_DIRECTORY: Final = "sealed"  # in the data directory of a node that boots without a coordinator
ACCESS_TABLE_FILE: Final = "access-table"  # in the data directory of a gateway
ACCESS_KEY_FILE: Final = "access-key"


def nearest_existing(path: Path) -> Path:
    """`path` or its nearest existing parent: the file system that will hold `path`."""
    path = path.absolute()
    while not path.exists():
        path = path.parent
    return path
