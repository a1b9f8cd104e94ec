"""Implements AlertService."""

from collections.abc import Iterator
from typing import Final

from cloudless.api.v1 import alert_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.notifications.core.alert import (
    ChannelDelivery,
    PutSilence,
    RemoveSilence,
    Silence,
    alerts_of,
    silences_of,
)
from cloudless.coordinator.rpc.access import CLUSTER_OPERATOR, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import BaseHandlers, derived_id, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import NODES
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation
from cloudless.problems.model import FABRIC_KINDS, NAMESPACED_KINDS

DURATION_MS_MAX: Final = 366 * 86_400_000
_NAMELESS: Final = ("", "agents", "nodes", "upgrade", "versions")
_TEXT_MAX: Final = {"name": 253, "reason": 63, "comment": 200}


class Alerts(BaseHandlers):
    async def GetAlertStatus(self, request: pb.GetAlertStatusRequest, context: object) -> pb.GetAlertStatusResponse:
        """Returns the alerts, each channel's delivery state, and the silences that are still active."""
        state = self._backend.state
        deliveries = sorted(state.table(ChannelDelivery).values(), key=lambda delivery: delivery.channel)
        return pb.GetAlertStatusResponse(
            alerts=[to_proto(alert, pb.Alert) for alert in alerts_of(state).values()],
            deliveries=[to_proto(delivery, pb.ChannelDelivery) for delivery in deliveries],
            silences=[to_proto(silence, pb.Silence) for silence in silences_of(state, self._backend.clock.now_ms())],
        )

    async def CreateSilence(self, request: pb.CreateSilenceRequest, context: object) -> pb.CreateSilenceResponse:
        refuse_violations(_violations(request))
        if request.kind == "node" and request.name and not self._backend.remembers():
            listing.exact(NODES, self._backend.state, request.name)
        silence = Silence(
            id=derived_id("s", length=8),
            namespace=request.namespace,
            kind=request.kind,
            name=request.name,
            reason=request.reason,
            comment=request.comment,
            created_by=current().caller.actor,
            ends_at_ms=self._backend.clock.now_ms() + request.duration_ms,
        )
        await self._backend.write(PutSilence(silence))
        stored = self._backend.state.table(Silence).get(("", silence.id))
        return pb.CreateSilenceResponse(silence=to_proto(stored or silence, pb.Silence))

    async def DeleteSilence(self, request: pb.DeleteSilenceRequest, context: object) -> pb.DeleteSilenceResponse:
        await self._backend.write(RemoveSilence(required(request.id, "id")[: _TEXT_MAX["reason"]]))
        return pb.DeleteSilenceResponse()


def _violations(request: pb.CreateSilenceRequest) -> Iterator[Violation]:
    """Yields a silence request's violations. One that can match nothing is refused: its user would expect quiet."""
    if not 0 < request.duration_ms <= DURATION_MS_MAX:
        yield Violation("durationMs", "the duration is out of range", "use more than 0 and at most 366 days")
    if request.namespace and not is_dns_label(request.namespace):
        yield Violation("namespace", f"{request.namespace[:63]!r} is not the name of a namespace", "")
    if request.kind and request.kind not in (kinds := sorted({*FABRIC_KINDS, *NAMESPACED_KINDS})):
        yield Violation("kind", f"no problem is of the kind {request.kind[:63]!r}", f"use one of {', '.join(kinds)}")
    elif request.kind and request.namespace and request.kind not in NAMESPACED_KINDS:
        yield Violation("namespace", f"problems of the kind {request.kind} have no namespace", "leave it empty")
    if request.name and request.kind in _NAMELESS:
        yield Violation("kind", "a name needs the kind of a resource", "use one such as node or app")
    for field, most in _TEXT_MAX.items():
        if len(text := getattr(request, field)) > most or not text.isprintable():
            yield Violation(field, "it is too long or has control characters", f"use one line of at most {most}")


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["AlertService"],
        Alerts,
        (
            Method("GetAlertStatus", CLUSTER_VIEWER, READ, "GET /v1/alerts"),
            Method("CreateSilence", CLUSTER_OPERATOR, WRITE, "POST /v1/silences"),
            Method("DeleteSilence", CLUSTER_OPERATOR, WRITE, "DELETE /v1/silences/{id}"),
        ),
    ),
)
