"""Names the closed port when a coordinator is unreachable."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.errors import Unavailable

_TIMEOUT_S: Final = 5
# Without these programs nothing is known, and the installer reports the failure later.
_CONNECT: Final = f"""
command -v bash && command -v timeout || exit 0
timeout {_TIMEOUT_S} bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$1" "$2"
"""


def check_from_here(listeners: Iterable[Sequence[str]], machine: Survey) -> None:
    """Each listener has several addresses (host:port), of which one must accept a connection. Raises Unavailable."""

    def connects(host: str, port: str) -> bool:
        try:
            socket.create_connection((host, int(port)), timeout=_TIMEOUT_S).close()
        except OSError:
            return False
        return True

    _check(listeners, connects, "this computer", machine)


def check_from(remote: Remote, listeners: Iterable[Sequence[str]]) -> None:
    """As `check_from_here`, from that machine."""
    _check(listeners, lambda host, port: remote.attempt(_CONNECT, host, port)[0] == 0, remote.name, Survey())


def how_to_open(ports: Sequence[str], machine: Survey) -> str:
    rules = [f"{port}/tcp" for port in ports] + ["8443/udp"] * ("8443" in ports)  # the relay for nodes behind NAT
    text = f"open {', '.join(rules)} in the coordinator's firewall and in that of its provider or router"
    if machine.ufw:
        return f"{text} ({' && '.join(f'sudo ufw allow {rule}' for rule in rules)})"
    if machine.firewalld:
        added = " ".join(f"--add-port={rule}" for rule in rules)
        return f"{text} (sudo firewall-cmd --permanent {added} && sudo firewall-cmd --reload)"
    return text


def _check(
    listeners: Iterable[Sequence[str]], connects: Callable[[str, str], bool], source: str, machine: Survey
) -> None:
    def accepts(address: str) -> bool:
        host, _, port = address.rpartition(":")
        return connects(host.strip("[]"), port)

    closed = [address for each in listeners if all(each) and not any(map(accepts, each)) for address in each]
    if closed:
        ports = sorted({address.rpartition(":")[2] for address in closed})
        raise Unavailable(
            f"{source} cannot connect to the coordinator at {', '.join(closed)}",
            reason="PortClosed",
            remedy=f"{how_to_open(ports, machine)}, then run this command again. If the address is wrong, run "
            "`cloudlessctl machine init` on the coordinator with --advertise HOST",
        )
