"""Generates `cloudless/console/api_table.json` from the coordinator's declarations."""

import dataclasses

import msgspec

from cloudless.console import api_table
from cloudless.coordinator.rpc.access import API, LOGIN, Scope
from cloudless.coordinator.rpc.gateway.routes import ROUTES
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.identity.spiffe import USER


def text() -> bytes:
    """Returns the table's JSON, with one line for each route and each group of calls with the same access. It omits
    logins, for which the console has its own routes."""
    routes = [
        dataclasses.replace(route, method=METHODS[route.method].name)
        for route in ROUTES
        if METHODS[route.method].access is not LOGIN
    ]
    alike: dict[object, list[str]] = {}
    for path, method in sorted(METHODS.items()):
        if path.startswith(API) and USER in (rule := method.access).kinds:
            key = rule.role, rule.scope is Scope.CLUSTER, rule.by_certificate, rule.or_password
            alike.setdefault(key, []).append(method.name)
    lists = (b",\n".join(map(msgspec.json.encode, items)) for items in (routes, alike.values()))
    return b'{"routes": [\n%s\n], "alike": [\n%s\n]}\n' % tuple(lists)


if __name__ == "__main__":
    api_table.FILE.write_bytes(text())
