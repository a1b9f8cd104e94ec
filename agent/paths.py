"""Defines the paths that several packages share, and handles paths that may not exist yet."""

from pathlib import Path
from typing import Final

# A file in the data directory of a node that joined with the default terms of release 0.3, which left it empty.
JOINED_FILE: Final = "owner.defaults-v1"
JOINED_WITH: Final = b"0.4\n"  # its content if the node has the defaults of that release too

INGRESS_DIRECTORY: Final = "ingress"  # in the data directory of an ingress node
SEALED_DIRECTORY: Final = "sealed"  # in the data directory of a node that boots without a coordinator
ACCESS_TABLE_FILE: Final = "access-table"  # in the data directory of a gateway
ACCESS_KEY_FILE: Final = "access-key"
VOLUMES_DIRECTORY: Final = "persistent"
LOG_BUFFER_DIRECTORY: Final = "log-buffer"  # output that waits to be shipped
KEPT_LOGS_DIRECTORY: Final = "kept-logs"  # the logs of removed replicas
SPOOL_DIRECTORY: Final = "spool"  # the archives of images that are being imported
CACHE_DIRECTORY: Final = "content-cache"  # files that later batches may need again
SUBSYSTEMS_FILE: Final = "subsystems.json"  # the reason for each subsystem that is off, for `doctor`


def nearest_existing(path: Path) -> Path:
    """Returns `path` or its nearest existing parent, which is on the file system that will hold `path`."""
    path = path.absolute()
    while not path.exists():
        path = path.parent
    return path


def empty_spool(spool: Path) -> None:
    """Deletes the files left from before an agent restart."""
    for leftover in spool.glob("import-*.tar"):
        leftover.unlink(missing_ok=True)
