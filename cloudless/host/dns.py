"""Checks whether this machine resolves the hosts of ingresses to an ingress node."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Collection, Iterable
from ipaddress import ip_address
from typing import Final

HOSTS_MAX: Final = 32
TIMEOUT_S: Final = 2.0
REMEDY: Final = "point the name at an ingress node in DNS; if a router forwards the ports, set ingress.advertise there"


def addresses_of(name: str) -> set[str]:
    """Returns the IP addresses that the name resolves to, or an empty set if the lookup fails."""
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)}
    except (OSError, UnicodeError):
        return set()


def misdirected(hosts: Iterable[str], addresses: Collection[str]) -> dict[str, str]:
    """Returns the problem of each misdirected host among the first `HOSTS_MAX`. `addresses` are host:port. A lookup
    that times out counts as correct."""
    return {host: problem for host, problem in verdicts(hosts, addresses).items() if problem}


def verdicts(hosts: Iterable[str], addresses: Collection[str], *, where: str = "this machine") -> dict[str, str]:
    """Returns the DNS problem of each host like `misdirected`, and an empty text for each that is known to be
    correct."""
    # RFC 6761 lets clients resolve .localhost without asking.
    names = [host for host in hosts if "*" not in host and not host.endswith(".localhost")][:HOSTS_MAX]
    if not names or not addresses:
        return {}
    nodes = {address.rpartition(":")[0].strip("[]") for address in addresses}
    answers = _resolve_all({*names, *nodes})
    if not nodes <= answers.keys():
        return {}
    ours = {address for node in nodes for address in answers[node]}
    wrong = dict.fromkeys(filter(answers.__contains__, names), "")
    for name in wrong:
        # One stray record breaks some clients. A node reports one address family, so records of the other cannot be
        # judged.
        stray = {address for address in answers[name] - ours if any(_family(address) == _family(own) for own in ours)}
        if not answers[name]:
            wrong[name] = f"{name} does not resolve on {where}"
        elif stray or not answers[name] & ours:
            listed = ", ".join(sorted(stray or answers[name]))
            wrong[name] = f"{name} resolves to {listed}, but ingress nodes answer at {', '.join(sorted(nodes))}"
    return wrong


def _family(address: str) -> int:
    return ip_address(address).version


def _resolve_all(names: Iterable[str]) -> dict[str, set[str]]:
    """Resolves the names in parallel, and leaves out those that take over `TIMEOUT_S`. It uses daemon threads, because
    getaddrinfo has no timeout and an executor would wait for it at exit."""
    answers: dict[str, set[str]] = {}

    def resolve(name: str) -> None:
        answers[name] = addresses_of(name)

    threads = [threading.Thread(target=resolve, args=(name,), daemon=True) for name in names]
    end_s = time.monotonic() + TIMEOUT_S
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(end_s - time.monotonic(), 0))
    return answers.copy()
