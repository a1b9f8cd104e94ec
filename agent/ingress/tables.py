"""Keeps a node's route table, for an agent that starts while no coordinator is reachable.

Keys and password hashes stay in memory (tmpfs), like the secrets of replicas. The copy on disk has only the routes:
after a reboot, routes serve plain HTTP (503 if they have a password) until a coordinator sends the rest, unless the
node keeps a sealed copy (`agent.offline`).
"""

import contextlib
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from cloudless.agent.state.journal import frame, unframe
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.errors import Corrupt
from cloudless.host.files import write_private

FILE: Final = "table"
_VERSION: Final = 1


def save(table: IngressTable, directory: Path, *, fabric: str, secrets: bool) -> None:
    """Writes the table; without `secrets`, only its routes and exemptions. Blocks. Raises OSError."""
    public = IngressTable(
        revision=table.revision, enabled=table.enabled, routes=table.routes, exemptions=table.exemptions
    )
    kept = table if secrets else public
    write_private(directory / FILE, frame(kept.SerializeToString(), fabric=fabric, version=_VERSION))


def with_sealed(public: IngressTable | None, sealed: IngressTable | None) -> IngressTable | None:
    """Returns the newer of the two tables. An older sealed copy, as after a power cut, may admit more clients, so only
    its certificates are used."""
    if public is None or sealed is None or sealed.revision >= public.revision:
        return public if sealed is None else sealed
    public.certificates.extend(sealed.certificates)
    return public


def load(*directories: Path | None, fabric: str) -> IngressTable | None:
    """Loads the first intact copy. Blocks."""
    for directory in filter(None, directories):
        with contextlib.suppress(OSError, Corrupt, DecodeError):
            table = IngressTable()
            table.ParseFromString(unframe((directory / FILE).read_bytes(), fabric=fabric, version=_VERSION))
            return table
    return None
