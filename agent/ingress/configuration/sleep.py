"""Writes the rules of a route whose service may sleep: they exempt uptime monitors, and note the last other client.
Pure.

A monitor's request passes the route's protections like any other. While the service runs, it goes to one extra server,
whose connections are not counted as traffic. While the service sleeps, the proxy answers it. That server is then
disabled and has the weight 1, so that falling asleep needs no reload.
"""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.agent.ingress.endpoints import Endpoints
from cloudless.agent.ingress.routes import Route
from cloudless.agent.ingress.syntax import network_acl, text_acl, word
from cloudless.api.v1.sleep_pb2 import RecentClient
from cloudless.resources.ingress.monitors import KNOWN_USER_AGENTS

SERVER: Final = "monitor"
CLIENTS_MAP: Final = "clients.map"
_EXEMPT: Final = "{ var(txn.monitor) -m found }"
_ASLEEP: Final = (
    "http-request return status 200 hdr cache-control no-store hdr cloudless-state sleeping content-type text/plain "
    'string "The application sleeps. Requests of uptime monitors do not wake it.\\n"'
)
_CLIENT: Final = "%[date]|%[var(txn.client)]|%[var(txn.asked),hex]|%[req.fhdr(user-agent),bytes(0,120),hex]"


def recognition(route: Route) -> Iterator[str]:
    """Yields the rules that recognise a monitor's request. They come before the rules that change the request."""
    yield "http-request set-var(txn.asked) path,bytes(0,120)"
    if (monitors := route.monitors) is None:
        return
    yield from text_acl("monitor", "path", monitors.paths)
    for agent in (*monitors.user_agents, *(KNOWN_USER_AGENTS if monitors.known else ())):
        yield f"acl monitor req.fhdr(user-agent) -i -m sub -- {word(agent)}"
    yield from network_acl("monitor", "var(txn.client)", monitors.addresses)
    yield "http-request set-var(txn.monitor) bool(true) if monitor { method GET HEAD } !{ req.hdr(upgrade) -m found }"


def exemption(route: Route) -> Iterator[str]:
    """Yields the rules that note other clients, and answer or divert a monitor. They come after the rules that refuse a
    request."""
    yield f"acl loads_map str(),map_str({CLIENTS_MAP}) -m found"  # set-map only knows the maps that a rule reads
    yield f"http-request set-map({CLIENTS_MAP}) {word(f'{route.namespace}/{route.service}')} {_CLIENT} unless {_EXEMPT}"
    if route.monitors is not None:
        yield f"{_ASLEEP} if {_EXEMPT} {{ srv_uweight({SERVER}) eq 1 }}"
        yield f"use-server {SERVER} if {_EXEMPT}"


def server(endpoints: Endpoints, *, unused: str) -> str:
    """Returns the `server` line for monitors' requests, whose source ports do not count as activity."""
    state = "weight 0" if endpoints.quiet else f"weight {int(endpoints.asleep)} disabled"
    ports = endpoints.quiet_ports
    source = f"source {endpoints.source or '127.0.0.1'}:{ports[0]}-{ports[-1]} pool-max-conn 0"
    return f"server {SERVER} {endpoints.quiet or unused} {state} {source}"


def commands(backend: str, row: Mapping[str, str], endpoints: Endpoints) -> list[str]:
    """Returns the commands that update the monitors' server, whose `show stat` row is `row`. It never has a weight
    while it is enabled."""
    name = f"{backend}/{SERVER}"
    if not endpoints.quiet:
        return [f"disable server {name}", f"set weight {name} {int(endpoints.asleep)}"]
    host, _, port = endpoints.quiet.rpartition(":")
    moving = [] if row["addr"] == endpoints.quiet else [f"set server {name} addr {host} port {port}"]
    return [*moving, f"set weight {name} 0", f"enable server {name}"]


def last_clients(shown: str, *, now_s: float) -> Iterator[tuple[str, RecentClient]]:
    """Yields the last client of each NAMESPACE/SERVICE, from the output of `show map`."""
    for line in shown.splitlines():
        with contextlib.suppress(ValueError):
            _, service, value = line.split()
            at_s, address, *texts = value.split("|")
            path, user_agent = (bytes.fromhex(text).decode(errors="replace") for text in texts)
            age_ms = max(0, round((now_s - int(at_s)) * 1000))
            yield service, RecentClient(address=address, path=path, user_agent=user_agent, age_ms=age_ms)
