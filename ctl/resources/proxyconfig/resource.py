"""Defines the table columns of proxy configs."""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.ctl.app import App
from cloudless.ctl.resources.ingress.resource import some
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import proxyconfig_pb2


def _serves(spec: proxyconfig_pb2.ProxyConfigSpec) -> str:
    """Returns text that says which services the proxy serves, or "" if it has no program."""
    if spec.removed:
        return f"nothing until {spec.removed} is deployed again"
    if not spec.program:
        return ""
    limits = [word for word, applies in (("enabled", spec.must_enable), ("matching", spec.constraints)) if applies]
    return f"{' and '.join(limits) or 'all'} services"


def _entry_points(spec: proxyconfig_pb2.ProxyConfigSpec) -> str:
    return some([point.name + ("" if point.public else " (not public)") for point in spec.entry_points])


def _delete(app: App, namespace: str, name: str, allow_wider: bool) -> None:
    request = rpc.DeleteProxyConfig.request(namespace=namespace, name=name, allow_wider=allow_wider)
    rpc.DeleteProxyConfig(app.client, request)


STUB: Final = Stub(registered("ProxyConfig"))
_STANDARD: Final = standard(
    STUB,
    (
        NAME_COLUMN,
        Column("PROGRAM", lambda config, _: str(config.spec.program)),
        Column("SERVES", lambda config, _: _serves(config.spec)),
        Column("ENTRYPOINTS", lambda config, _: _entry_points(config.spec)),
        Column("MIDDLEWARES", lambda config, _: some([step.name for step in config.spec.middlewares])),
        AGE_COLUMN,
    ),
)
PROXYCONFIG: Final = replace(_STANDARD, delete=_delete)
