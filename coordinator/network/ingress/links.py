"""Builds the URLs at which browsers reach sites and the console."""

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.state import IngressNode
from cloudless.coordinator.rpc import console_address as served
from cloudless.coordinator.rpc.backend import Backend
from cloudless.resources.ingress.model import Ingress


def site_url(state: State, host: str, *, scheme: str = "https") -> str:
    """Returns a site's URL, with the port of the ingress nodes unless one listens on the scheme's default."""
    reports = (record.report for _, record in sorted(state.table(IngressNode).items()))
    addresses = (
        address for report in reports for address in (report.https_addresses if scheme == "https" else report.addresses)
    )
    ports = [address.rpartition(":")[2] for address in addresses]
    is_usual = not ports or ("443" if scheme == "https" else "80") in ports
    return f"{scheme}://{host}" + ("" if is_usual else f":{ports[0]}")


def published_console(state: State) -> str:
    """Returns the URL of the console's ingress, or "". One that is behind a login does not count: it cannot be that
    login's page."""
    specs = (
        ingress.spec for ingress in state.table(Ingress).values() if ingress.spec.console and ingress.spec.login is None
    )
    hosts = [(bool(spec.private or spec.allow_from), rule.host) for spec in specs for rule in spec.rules if rule.host]
    return site_url(state, min(hosts)[1]) if hosts else ""


def console_url(backend: Backend) -> str:
    """Returns the console's URL, or "" if browsers reach no console."""
    return published_console(backend.state) or served.console_url(backend)
