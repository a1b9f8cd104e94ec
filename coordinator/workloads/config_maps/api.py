"""ConfigMapService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import configmap_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    namespace_or_default,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.request_reading import read_manifest
from cloudless.coordinator.workloads.config_maps.state import TABLE, DeleteConfigMap, PutConfigMap
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.configmap.model import ConfigMap, ConfigMapSpec, validate_config_map

_CONFIGMAPS: Final = Collection.of(TABLE)


class ConfigMaps:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutConfigMap(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, ConfigMapSpec, validate_config_map)
        put = PutConfigMap(metadata, spec, request.expected_revision if request.HasField("expected_revision") else None)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        configmap = state.table(ConfigMap).get((metadata.namespace, metadata.name)) or ConfigMap(
            metadata, spec, result.revision
        )
        return configmap_pb2.PutConfigMapResponse(configmap=_to_proto(configmap), changed=result.changed)

    async def GetConfigMap(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        configmap = self._backend.state.table(ConfigMap).get(key)
        if configmap is None:
            raise NotFound(f"config map {name!r} was not found in namespace {namespace}", reason="ConfigMapNotFound")
        return configmap_pb2.GetConfigMapResponse(configmap=_to_proto(configmap))

    async def ListConfigMaps(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _CONFIGMAPS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=_to_proto,
        )
        return configmap_pb2.ListConfigMapsResponse(
            configmaps=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchConfigMaps(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _CONFIGMAPS, query, from_revision=request.from_revision):
            response = configmap_pb2.WatchConfigMapsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.configmap.CopyFrom(_to_proto(event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteConfigMap(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the config map exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteConfigMap(*_key(request)))
        return configmap_pb2.DeleteConfigMapResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata, dotted=True))
    return metadata.namespace, metadata.name


def _to_proto(configmap: ConfigMap) -> Any:
    return to_proto(configmap, configmap_pb2.ConfigMap)


SERVICERS: Final = (
    Servicer(
        configmap_pb2.DESCRIPTOR.services_by_name["ConfigMapService"],
        ConfigMaps,
        (
            Method("PutConfigMap", operate(in_metadata), WRITE, "PUT /v1/configmaps/{name}"),
            Method("GetConfigMap", view(in_namespace), READ, "GET /v1/configmaps/{name}"),
            Method("ListConfigMaps", view_visible(in_options), READ, "GET /v1/configmaps"),
            Method("WatchConfigMaps", view_visible(in_options), READ, "GET /v1/configmaps:watch"),
            Method("DeleteConfigMap", operate(in_namespace), WRITE, "DELETE /v1/configmaps/{name}"),
        ),
    ),
)
