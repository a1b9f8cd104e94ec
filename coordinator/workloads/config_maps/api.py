"""ConfigMapService."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import configmap_pb2
from cloudless.coordinator.rpc.kind import KindHandlers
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


SERVICERS: Final = (ConfigMaps.servicer(),)
