"""Stores proxy configs."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.core.translated.compose_names import dns_label
from cloudless.resources.proxyconfig.model import ProxyConfig, ProxyConfigSpec


@quick_frozen
class PutProxyConfig(Command):
    metadata: Metadata = Metadata()
    spec: ProxyConfigSpec = ProxyConfigSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteProxyConfig(Command):
    namespace: str = ""
    name: str = ""
    remains: ProxyConfigSpec | None = None  # takes its place, so that its routes close instead of opening


TABLE: Final = Table(kind="proxyconfig", record=ProxyConfig, field="proxyconfigs", since=12)
_KIND: Final = PlainKind(TABLE, "proxy config", "proxy configs")


def _remains_name(name: str) -> str:
    """Returns the name of the record that takes the place of a deleted proxy config."""
    return dns_label(f"{name}-removed")


def put_proxy_config(t: Transition, command: PutProxyConfig) -> ApplyResult:
    """Stores the proxy config, and deletes what an earlier deletion of the same one left behind."""
    result = _KIND.put(t, command)
    key = command.metadata.namespace, _remains_name(command.metadata.name)
    remains = t.state.table(ProxyConfig).get(key)
    if remains is None or (remains.spec.removed, remains.spec.program) != (command.metadata.name, command.spec.program):
        return result
    t.remove(TABLE, key)
    return t.accepted("updated" if result.changed == "unchanged" else result.changed)


def delete_proxy_config(t: Transition, command: DeleteProxyConfig) -> ApplyResult:
    """Deletes the proxy config, and stores any remains of it under a derived name."""
    _KIND.delete(t, command)
    if command.remains is not None:
        name = _remains_name(command.name)
        while (taken := t.state.table(ProxyConfig).get((command.namespace, name))) and not taken.spec.removed:
            name = _remains_name(name)
        _KIND.put(t, PutProxyConfig(Metadata(name, command.namespace), command.remains))
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutProxyConfig, put_proxy_config, since=18),
    CommandType(DeleteProxyConfig, delete_proxy_config, since=18),
)
