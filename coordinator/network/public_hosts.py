"""Infers the address at which clients reach a node from the source address of its session."""

from cloudless.coordinator.core.state import State
from cloudless.core.syntax.host_names import parse_address


def public_host(state: State, seen_at: str) -> str:
    """Returns `seen_at`, or the first address of the coordinator on the same machine if `seen_at` is private. A machine
    behind 1:1 NAT has only a private address, and its agent may connect to the coordinator beside it at any advertised
    one. The first of them is the one at which the user reached that machine."""
    if (seen := parse_address(seen_at)) is None or seen.is_global or seen.is_loopback:
        return seen_at
    for _, coordinator in sorted(state.coordinators.items()):
        hosts = [address.rpartition(":")[0].strip("[]") for address in coordinator.api_addresses]
        if not coordinator.removed and seen_at in hosts and not _is_local(hosts[0]):
            return hosts[0]
    return seen_at


def _is_local(host: str) -> bool:
    return host == "localhost" or ((address := parse_address(host)) is not None and address.is_loopback)
