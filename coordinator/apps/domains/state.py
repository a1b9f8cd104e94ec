"""Stores what each namespace remembers of its restricted hosts."""

from typing import Final

from cloudless.coordinator.apps.core import history
from cloudless.coordinator.apps.core.audiences import SCHEMA, SetHostAudience
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.exposure.hosts import HostAudience
from cloudless.resources.app.model import App
from cloudless.resources.ingress.hosts import hosts_of

TABLE: Final = Table(kind="hostaudience", record=HostAudience, field="host_audiences", since=13)


def set_host_audience(t: Transition, command: SetHostAudience) -> ApplyResult:
    """Stores or deletes a host's remembered guards, and drops the apps' former routes for that host."""
    records, namespace, host = t.state.table(HostAudience), command.namespace, command.host
    expect_revision(records.get((namespace, host)), command.expected_revision, resource=f"the audience of {host}")
    holders = {*records.get(("", host), HostAudience()).metadata.labels} - {namespace}
    if command.spec.guards:
        holders.add(namespace)
        t.put(TABLE, HostAudience(Metadata(host, namespace), command.spec))
    elif (namespace, host) in records:
        t.remove(TABLE, (namespace, host))
    if holders:
        t.put(TABLE, HostAudience(Metadata(host, "", dict.fromkeys(sorted(holders), ""))))
    elif ("", host) in records:
        t.remove(TABLE, ("", host))
    for app in filter(None, (t.state.table(App).get((namespace, name)) for name in command.apps)):
        others = tuple(route for route in app.former_routes if host not in hosts_of(route.spec))
        t.put(history.TABLE, replace(app, former_routes=others))
    return t.accepted("updated")


COMMANDS: Final = (CommandType(SetHostAudience, set_host_audience, since=SCHEMA),)
