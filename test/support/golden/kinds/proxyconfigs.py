"""The golden log of proxy configs."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.network.proxy_configs.state import DeleteProxyConfig, PutProxyConfig
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.ingress.authentication import IngressForwardAuth
from cloudless.resources.ingress.model import IngressBasicAuth
from cloudless.resources.ingress.options import IngressMiddleware
from cloudless.resources.ingress.proxy import LabelledService
from cloudless.resources.proxyconfig.model import ProxyConfigSpec, ProxyEntryPoint, ProxyMiddleware


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin, edge, lan = "user/admin", Metadata("edge", "home"), ("10.0.0.0/8",)
    middleware = ProxyMiddleware(
        *("sec", (IngressMiddleware(use="gzip@file"),), lan, ("10.0.0.1",), IngressBasicAuth("edge-sec")),
        *(IngressForwardAuth("http://auth:9091"), 2**20, True, "a plugin", LabelledService("proxy", {"a": "b"}, True)),
    )
    entry = ProxyEntryPoint("web", 80, True, True, True, True, ("sec",), "tls.options")
    spec = ProxyConfigSpec("traefik", True, "Label(`a`,`b`)", (entry,), (middleware,), True, lan, ("edge",))
    yield admin, PutProxyConfig(edge, spec, 0)
    yield admin, PutProxyConfig(edge, spec, 0)  # rejected: it exists
    yield admin, DeleteProxyConfig("home", "edge", replace(spec, removed="edge", used_by=("books",)))
    yield admin, PutProxyConfig(edge, spec)  # it replaces what remained
    yield admin, DeleteProxyConfig("home", "edge")
    yield admin, DeleteProxyConfig("home", "edge")  # rejected: it is gone
