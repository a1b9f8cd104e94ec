"""Paths that several packages share, and paths that may not exist yet."""

from __future__ import annotations

from pathlib import Path
from typing import Final

# A file in the data directory of a node that joined with the default terms of release 0.3, which left it empty.
JOINED_FILE: Final = "owner.defaults-v1"
JOINED_WITH: Final = b"0.4\n"  # its content if the node has the defaults of that release too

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
