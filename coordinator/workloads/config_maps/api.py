"""Implements ConfigMapService."""

from collections.abc import Callable
from typing import Final

from google.protobuf.message import Message

from cloudless.api.v1 import configmap_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.rpc.services import compose_values
from cloudless.coordinator.workloads.config_maps.state import TABLE, DeleteConfigMap, PutConfigMap
from cloudless.resources.configmap.model import ConfigMap, ConfigMapSpec, validate_config_map


class ConfigMaps(KindHandlers[ConfigMap, ConfigMapSpec]):
    service = configmap_pb2.DESCRIPTOR.services_by_name["ConfigMapService"]
    table = TABLE
    noun = "config map"
    spec_type = ConfigMapSpec
    validate = staticmethod(validate_config_map)
    put_command = PutConfigMap
    delete_command = DeleteConfigMap
    dotted_names = True

    def renderer(self, state: State) -> Callable[[ConfigMap], Message]:
        """Returns a function that converts a config map, hiding its files if they are hidden Compose values."""
        whole = super().renderer(state)

        def render(record: ConfigMap) -> Message:
            """Converts the config map to its message, and masks its files if its Compose values are hidden."""
            message = whole(record)
            if compose_values.are_hidden(record.metadata):
                compose_values.hide_files(message)
            return message

        return render


SERVICERS: Final = (ConfigMaps.servicer(),)
