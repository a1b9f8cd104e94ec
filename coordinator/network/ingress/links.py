"""The URLs at which browsers reach sites and the console."""

from __future__ import annotations

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.state import IngressNode
from cloudless.coordinator.rpc import console_address as served
from cloudless.coordinator.rpc.backend import Backend
from cloudless.resources.ingress.model import Ingress


def site_url(state: State, host: str, *, scheme: str = "https") -> str:
    """With the port on which the ingress nodes listen, unless one has the scheme's own."""
    reports = (each.report for _, each in sorted(state.table(IngressNode).items()))
    addresses = (one for each in reports for one in (each.https_addresses if scheme == "https" else each.addresses))
    ports = [address.rpartition(":")[2] for address in addresses]
    is_usual = not ports or ("443" if scheme == "https" else "80") in ports
    return f"{scheme}://{host}" + ("" if is_usual else f":{ports[0]}")


def published_console(state: State) -> str:
    """Empty if there is none. One that is behind a login cannot be that login's page."""
    specs = (each.spec for each in state.table(Ingress).values() if each.spec.console and each.spec.login is None)
    hosts = [(bool(spec.private or spec.allow_from), rule.host) for spec in specs for rule in spec.rules if rule.host]
    return site_url(state, min(hosts)[1]) if hosts else ""


def console_url(backend: Backend) -> str:
    """Empty if browsers reach no console."""
    return published_console(backend.state) or served.console_url(backend)
