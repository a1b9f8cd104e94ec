"""Keeps the copies of slow items from the network, so that no server hears from an item twice. The functions block.

A copy runs in a slot with a group of its own, whose packets the replica's own network namespace rejects and counts.
"""

import os
import subprocess
from itertools import batched
from pathlib import Path
from typing import Final

from cloudless.agent.network import namespaces

GROUP: Final = 65533
_TABLE: Final = "inet cloudless_copies"
_RULES: Final = f"""\
table {_TABLE} {{
  chain output {{
    type filter hook output priority raw
    meta skgid {GROUP} oifname != "lo" counter reject
  }}
}}
"""
_TIMEOUT_S: Final = 10


def _nft(process: int, commands: str) -> str:
    """Runs commands in the network namespace of a process. Raises OSError."""

    def run() -> subprocess.CompletedProcess[str]:
        return subprocess.run(["nft", "-f", "-"], input=commands, capture_output=True, text=True, timeout=_TIMEOUT_S)

    if os.path.samefile(namespace := Path(f"/proc/{process}/ns/net"), "/proc/self/ns/net"):
        raise OSError("the container has its node's network")
    try:
        done = namespaces.inside(namespace, run)
    except subprocess.SubprocessError as error:
        raise OSError(str(error)) from None
    if done.returncode:
        raise OSError(done.stderr.strip())
    return done.stdout


def cut_off(process: int) -> None:
    """Adds the rule to the container of a process. Only the first of several counts."""
    _nft(process, _RULES)


def check_unused(process: int) -> None:
    """Raises OSError if a copy has tried to use the network, as its result may then differ."""
    if _nft(process, f"list table {_TABLE}").partition("counter ")[2].split()[:2] != ["packets", "0"]:
        raise OSError("it was a copy, which has no network")


def has_connected(process: int) -> bool:
    """Returns whether anything in the container of a process has opened a TCP connection or sent a datagram."""
    try:
        rows = [line.split() for line in Path(f"/proc/{process}/net/snmp").read_text().splitlines()]
    except OSError:
        return True
    counters = {
        (names[0], name): value
        for names, values in batched(rows, 2, strict=True)
        for name, value in zip(names, values, strict=True)
    }
    return (counters["Tcp:", "ActiveOpens"], counters["Udp:", "OutDatagrams"]) != ("0", "0")
