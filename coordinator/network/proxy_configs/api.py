"""Implements ProxyConfigService."""

from collections.abc import Callable
from typing import Final

from google.protobuf.message import Message

from cloudless.api.v1 import proxyconfig_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.served import remains_of
from cloudless.coordinator.network.proxy_configs.state import TABLE, DeleteProxyConfig, PutProxyConfig
from cloudless.coordinator.rpc.access import Named
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.rpc.services import compose_values
from cloudless.resources.proxyconfig.model import ProxyConfig, ProxyConfigSpec, validate_proxy_config


class ProxyConfigs(KindHandlers[ProxyConfig, ProxyConfigSpec]):
    service = proxyconfig_pb2.DESCRIPTOR.services_by_name["ProxyConfigService"]
    table = TABLE
    noun = "proxy config"
    spec_type = ProxyConfigSpec
    validate = staticmethod(validate_proxy_config)
    put_command = PutProxyConfig
    delete_command = DeleteProxyConfig

    def deletion(self, request: Named) -> Command:
        key = self.key(request)
        return DeleteProxyConfig(*key, remains_of(self._backend.state, key))

    def renderer(self, state: State) -> Callable[[ProxyConfig], Message]:
        """Returns a function that converts a proxy config, hiding Compose labels where they are hidden."""

        def render(record: ProxyConfig) -> Message:
            """Converts the proxy config to its message, and masks its middlewares' labels if they are hidden."""
            message = to_proto(record, proxyconfig_pb2.ProxyConfig)
            if compose_values.are_hidden(record.metadata):
                compose_values.hide_labels(middleware.defined_by for middleware in message.spec.middlewares)
            return message

        return render


SERVICERS: Final = (ProxyConfigs.servicer(),)
