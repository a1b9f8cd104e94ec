"""Watches how a replica's items use its own network namespace. The functions block.

No server may hear from an item twice, so the copy of a slow one runs in a group whose packets are rejected and counted.
An item's `localhost` is not the user's, so the ports at which it finds no server there are recorded.
"""

import os
import re
import subprocess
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
_CLOSED: Final = "inet cloudless_closed"
_RECORD_CLOSED: Final = f"""\
table {_CLOSED} {{
  set ports {{ type inet_service; flags dynamic; size 16; }}
  chain output {{
    type filter hook output priority raw
    oifname "lo" tcp flags & rst == rst tcp sequence 0 add @ports {{ tcp sport }}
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


def record_closed_ports(process: int) -> None:
    """Raises OSError."""
    _nft(process, _RECORD_CLOSED)


def closed_ports(process: int) -> list[str]:
    """Raises OSError."""
    return re.findall(r"[0-9]+", _nft(process, f"list set {_CLOSED} ports").partition("elements")[2])


def has_connected(process: int) -> bool:
    """Returns whether anything in the container of a process has opened a TCP connection or sent a datagram."""
    return _has_counted(process, ("Tcp:", "ActiveOpens"), ("Udp:", "OutDatagrams"))


def was_refused(process: int) -> bool:
    return _has_counted(process, ("Tcp:", "AttemptFails"))


def _has_counted(process: int, *counters: tuple[str, str]) -> bool:
    try:
        lines = Path(f"/proc/{process}/net/snmp").read_text().splitlines()
    except OSError:
        return True
    for protocol, name in counters:
        names, values = (line.split() for line in lines if line.startswith(protocol))
        if values[names.index(name)] != "0":
            return True
    return False
