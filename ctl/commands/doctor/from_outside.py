"""Tries the fabric's public ports from this computer. Only that shows a provider's firewall or a router."""

import socket
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from cloudless.findings import OK, WARNING, Diagnosis

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

OPEN, REFUSED, FILTERED = "open", "refused", "filtered"
TIMEOUT_S: Final = 4.0
_ADDRESSES_MAX: Final = 32


def states(addresses: Iterable[str]) -> dict[str, str]:
    """Connects to each host:port and returns its state. A refusal comes from the machine itself, not a firewall."""
    tried = list(dict.fromkeys(addresses))[:_ADDRESSES_MAX]
    with ThreadPoolExecutor(_ADDRESSES_MAX) as pool:
        return dict(zip(tried, pool.map(_state, tried), strict=True))


def _state(address: str) -> str:
    """Tries a TCP connection to host:port, and returns OPEN, REFUSED or FILTERED."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), timeout=TIMEOUT_S).close()
    except ConnectionRefusedError:
        return REFUSED
    except OSError, UnicodeError:
        return FILTERED
    return OPEN


def is_for_others(host: str) -> bool:
    """Returns whether other machines could use this host, unlike a loopback or link-local one, such as a tunnel's
    end."""
    try:
        address = ip_address(host.strip("[]"))
    except ValueError:
        return host not in ("", "localhost")
    return not (address.is_loopback or address.is_link_local)


def how_to_open(addresses: Iterable[str]) -> str:
    """Returns the advice on opening the ports of these addresses in firewalls and routers."""
    ports = ", ".join(dict.fromkeys(f"{address.rpartition(':')[2]}/tcp" for address in addresses))
    return f"open {ports} in the machine's firewall and in that of its provider, or forward it in the router"


def of_ingresses(ingresses: Sequence[ingress_pb2.Ingress]) -> Iterator[Diagnosis]:
    """Connects to the public ingresses' addresses from this computer, and yields the result as a finding."""
    public = [ingress.status for ingress in ingresses if not ingress.spec.private]
    listed = (address for status in public for address in (*status.addresses, *status.https_addresses))
    found = states(address for address in listed if is_for_others(address.rpartition(":")[0]))
    if closed := [address for address, state in found.items() if state != OPEN]:
        text = f"this computer cannot connect to the ingress at {', '.join(closed)}, so visitors may not either"
        yield Diagnosis(WARNING, "from outside", text, how_to_open(closed))
    elif found:
        yield Diagnosis(OK, "from outside", f"this computer reaches the ingress at {', '.join(found)}")
