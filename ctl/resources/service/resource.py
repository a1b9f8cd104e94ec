"""Services: names and virtual IPs that lead to replicas. Their calls are in `cloudless.ctl.resources.service.calls`."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import discovery_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column, Resource, Watch
from cloudless.ctl.resources.service import calls as services

SERVICE: Final = Resource(
    "service",
    "services",
    ("svc",),
    True,
    (
        Column("NAME", lambda s, _: s.metadata.name),
        Column("VIRTUAL IP", lambda s, _: s.virtual_ip or "None"),
        Column("PORTS", lambda s, _: ",".join(map(services.port, s.spec.ports))),
        Column("ENDPOINTS", lambda s, _: str(len(s.endpoints))),
        Column("AGE", lambda s, at: age(s.created_at_ms, at.now_ms)),
        Column("SERVES", lambda s, _: services.selects(s), wide=True),
        Column("DNS NAME", lambda s, _: services.name(s), wide=True),
    ),
    services.listed,
    services.get,
    lambda s: s.metadata.name,
    lambda s: s.metadata.namespace,
    services.document,
    watch=Watch(
        "Discovery",
        "WatchServices",
        lambda query, revision: discovery_pb2.WatchServicesRequest(options=query.options(), from_revision=revision),
        "service",
        lambda message: message.deleted_name,
    ),
)
