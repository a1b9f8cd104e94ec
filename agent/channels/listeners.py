"""Reads the TCP ports on which a replica listens, from /proc."""

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.host import process_trees
from cloudless.resources.ingress.backend_checks import ReplicaListeners

_LISTEN: Final = "0A"
_DOCKER_RESOLVER: Final = "127.0.0.11"  # the agent's own socket
_PROCESSES_MAX: Final = 1024


def listeners_of(roots: Sequence[int]) -> ReplicaListeners:
    """Returns the ports on which a replica listens. `roots` comes from `Runtime.processes`. Blocks. Raises
    FailedPrecondition or OSError."""
    if not roots:
        raise FailedPrecondition("the replica has no process", reason="NotRunning")
    process = Path(f"/proc/{roots[0]}")
    shares_network = (process / "ns/net").readlink() == Path("/proc/self/ns/net").readlink()
    tables = [(process / "net/tcp").read_text()]
    with contextlib.suppress(FileNotFoundError):  # a kernel without IPv6
        tables.append((process / "net/tcp6").read_text())
    return parse(tables, inodes=set(_socket_inodes(roots)) if shares_network else None)


def parse(tables: Iterable[str], *, inodes: set[str] | None) -> ReplicaListeners:
    """Parses /proc/net/tcp tables into reachable and loopback-only ports. `inodes` names the replica's sockets if the
    tables also list those of the host; the node connects to such a replica over loopback."""
    reachable: set[int] = set()
    local: set[int] = set()
    for fields in (line.split() for table in tables for line in table.splitlines()[1:]):
        if fields[3] == _LISTEN and (inodes is None or fields[9] in inodes):
            words, port = fields[1].split(":")
            packed = b"".join(int(words[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(words), 8))
            address = ip_address(packed)
            address = (isinstance(address, IPv6Address) and address.ipv4_mapped) or address
            if str(address) != _DOCKER_RESOLVER:
                (local if address.is_loopback and inodes is None else reachable).add(int(port, 16))
    return ReplicaListeners(tuple(sorted(reachable)), tuple(sorted(local - reachable)))


def _socket_inodes(roots: Sequence[int]) -> Iterator[str]:
    """Yields the inodes of the sockets that these processes and their descendants have open."""
    for pid in process_trees.members(roots)[:_PROCESSES_MAX]:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for entry in Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(FileNotFoundError):
                    if (link := os.fspath(entry.readlink())).startswith("socket:["):
                        yield link[8:-1]
