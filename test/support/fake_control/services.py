"""DiscoveryService of `FakeControl`: it stores services, which have no endpoints."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from typing import Any

from cloudless.api.v1 import discovery_pb2, service_pb2
from cloudless.errors import NotFound
from cloudless.testing.fake_control.handlers import Handlers, visible


class ServiceHandlers(Handlers):
    def _PutService(self, request: Any) -> Any:
        key = (request.metadata.namespace, request.metadata.name)
        before = self._c.services.get(key)
        service = service_pb2.Service(metadata=request.metadata, spec=request.spec, virtual_ip="10.96.0.1", revision=1)
        changed = "created" if before is None else "unchanged" if before == service else "updated"
        if not request.dry_run:
            self._c.services[key] = service
        return discovery_pb2.PutServiceResponse(service=service, changed=changed)

    def _ListServices(self, request: Any) -> Any:
        rows = [
            service
            for (namespace, _), service in sorted(self._c.services.items())
            if visible(request.options, namespace, service.metadata.labels)
        ]
        page, token = self._page(rows, request.options)
        return discovery_pb2.ListServicesResponse(services=page, next_page_token=token, revision=self._c.revision)

    def _DeleteService(self, request: Any) -> Any:
        if self._c.services.pop((request.namespace, request.name), None) is None:
            raise NotFound(f"service {request.name!r} was not found", reason="ServiceNotFound")
        return discovery_pb2.DeleteServiceResponse()
