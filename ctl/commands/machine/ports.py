"""Names the closed ports of a machine, and the command that opens them."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from cloudless.ctl.commands.doctor import from_outside
from cloudless.ctl.commands.machine.preflight import Port
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.ctl.commands.machine.survey import Survey, bracketed
from cloudless.errors import Unavailable
from cloudless.findings import PROBLEM, WARNING, Diagnosis

_TIMEOUT_S: Final = 5
# Without these programs nothing is known, and the installer reports the failure later.
_CONNECT: Final = f"""
command -v bash && command -v timeout || exit 0
timeout {_TIMEOUT_S} bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$1" "$2"
"""


def check_from_here(listeners: Iterable[Sequence[str]], machine: Survey) -> None:
    """Raises Unavailable unless this computer can connect to one address (host:port) of each listener."""

    def connects(host: str, port: str) -> bool:
        return from_outside.OPEN in from_outside.states([f"{bracketed(host)}:{port}"]).values()

    _check(listeners, connects, "this computer", machine)


def check_from(remote: Remote, listeners: Iterable[Sequence[str]]) -> None:
    """Raises Unavailable unless the remote machine can connect to one address of each listener."""
    _check(listeners, lambda host, port: remote.attempt(_CONNECT, host, port)[0] == 0, remote.name, Survey())


def filtered(hosts: Sequence[str], wanted: Sequence[Port], machine: Survey) -> Iterator[Diagnosis]:
    """Yields a finding if a firewall blocks wanted ports, on which nothing listens yet.

    A port passes if one of `hosts` refuses the connection, rather than dropping it.
    """
    found = from_outside.states(f"{bracketed(host)}:{port.number}" for host in hosts for port in wanted)
    passed = {address.rpartition(":")[2] for address, state in found.items() if state != from_outside.FILTERED}
    if hosts and (closed := [port for port in wanted if str(port.number) not in passed]):
        named = ", ".join(f"{port.number} ({port.use})" for port in closed)
        yield Diagnosis(
            PROBLEM if any(port.needed for port in closed) else WARNING,
            "firewall",
            f"a firewall keeps this computer from {hosts[0]}, port {named}",
            how_to_open([str(port.number) for port in closed], machine),
        )


def how_to_open(ports: Sequence[str], machine: Survey) -> str:
    """Returns the advice on opening these ports, with the commands for the machine's firewall."""
    rules = [f"{port}/tcp" for port in ports]
    if "8443" in ports:
        rules.append("8443/udp")  # the relay for nodes behind NAT
    text = f"open {', '.join(rules)} in the machine's firewall and in that of its provider or router"
    if machine.ufw:
        return f"{text} ({' && '.join(f'sudo ufw allow {rule}' for rule in rules)})"
    if machine.firewalld:
        added = " ".join(f"--add-port={rule}" for rule in rules)
        return f"{text} (sudo firewall-cmd --permanent {added} && sudo firewall-cmd --reload)"
    return text


def _check(
    listeners: Iterable[Sequence[str]], connects: Callable[[str, str], bool], source: str, machine: Survey
) -> None:
    """Raises Unavailable (PortClosed) if `connects` fails for every address of a listener."""

    def accepts(address: str) -> bool:
        host, _, port = address.rpartition(":")
        return connects(host.strip("[]"), port)

    closed = [
        address
        for addresses in listeners
        if all(addresses) and not any(map(accepts, addresses))
        for address in addresses
    ]
    if closed:
        ports = sorted({address.rpartition(":")[2] for address in closed})
        raise Unavailable(
            f"{source} cannot connect to the coordinator at {', '.join(closed)}",
            reason="PortClosed",
            remedy=f"{how_to_open(ports, machine)}, then run this command again. If the address is wrong, run "
            "`cloudlessctl machine init` on the coordinator with --advertise HOST",
        )
