"""Implements AccessDeviceService."""

from collections.abc import Iterator
from ipaddress import IPv4Network, collapse_addresses
from typing import Final

from cloudless.api.v1 import access_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.config.coordinator import NetworkConfig
from cloudless.coordinator.network.devices import gateways, rights
from cloudless.coordinator.network.devices.state import AddAccessDevice, RevokeAccessDevice, find, not_found, reaches
from cloudless.coordinator.rpc import origin
from cloudless.coordinator.rpc.access import ANY_USER, DELEGATING_USER
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations, required
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation
from cloudless.errors import FailedPrecondition
from cloudless.resources.access.model import AccessDevice, is_key

NAMESPACES_MAX: Final = 20
APPS_MAX: Final = 20
_OWNER_LENGTH_MAX: Final = 205
TTL_MS_MAX: Final = 3650 * 24 * 3_600_000


class AccessDevices(BaseHandlers):
    async def AddAccessDevice(self, request: pb.AddAccessDeviceRequest, context: object) -> pb.AddAccessDeviceResponse:
        """Stores the device with the access that the caller may grant, and returns its tunnel's settings."""
        backend, plan = self._backend, self._backend.config.network
        refuse_violations(_violations(request))
        wanted = rights.granted(backend.state, current().caller, request, now_ms=backend.clock.now_ms())
        wanted = replace(wanted, made_with=origin.of_caller(backend))
        routed, gateway = _routed(plan), gateways.choose(backend.state, request.gateway)
        reach = ",".join((*wanted.namespaces, *wanted.apps))
        note_for_audit(detail=f"public_key={wanted.public_key} namespaces={reach} owner={wanted.owner}")
        await backend.write(AddAccessDevice(wanted, plan.devices, request.replace))
        if (device := find(backend.state, owner=wanted.owner, name=wanted.name)) is None:  # revoked meanwhile
            raise not_found()
        return pb.AddAccessDeviceResponse(
            device=to_proto(device, pb.AccessDevice),
            gateway=to_proto(gateway, pb.AccessGateway),
            dns=str(IPv4Network(plan.devices)[1]),
            allowed_ips=routed,
        )

    async def ListAccessDevices(
        self, request: pb.ListAccessDevicesRequest, context: object
    ) -> pb.ListAccessDevicesResponse:
        """Lists the devices that the caller manages, and the gateways if the caller may see them."""
        state, caller, now_ms = self._backend.state, current().caller, self._backend.clock.now_ms()
        response = pb.ListAccessDevicesResponse(knows_apps=True)
        for device in sorted(state.table(AccessDevice).values(), key=lambda entry: (entry.owner, entry.name)):
            if rights.manages(caller, device) and (namespaces := reaches(state, device)) is not None:
                expired, own = device.is_expired(now_ms), device.owner == caller.actor
                message = to_proto(device, pb.AccessDevice)
                response.devices.add(device=message, reaches=() if expired else namespaces, expired=expired, own=own)
        if rights.sees_gateways(caller):
            response.gateways.extend(to_proto(gateway, pb.AccessGateway) for gateway in gateways.statuses(state))
        return response

    async def RevokeAccessDevice(
        self, request: pb.RevokeAccessDeviceRequest, context: object
    ) -> pb.RevokeAccessDeviceResponse:
        """Revokes a device that the caller manages; any other is NotFound, unless the call is a retry."""
        caller = current().caller
        device = find(self._backend.state, owner=request.owner or caller.actor, name=required(request.name, "name"))
        if device is not None and rights.manages(caller, device):
            note_for_audit(detail=f"owner={device.owner}")
            await self._backend.write(RevokeAccessDevice(device.owner, device.name))
        elif not self._backend.remembers():
            raise not_found()
        return pb.RevokeAccessDeviceResponse()


def _violations(request: pb.AddAccessDeviceRequest) -> Iterator[Violation]:
    if not is_dns_label(request.name):
        yield Violation("name", "it must be 1 to 63 lower-case letters, digits and hyphens", "for example, work-phone")
    if not is_key(request.public_key):
        yield Violation("public_key", "it is not a WireGuard key", "give the 44 characters that `wg pubkey` prints")
    if len(request.namespaces) > NAMESPACES_MAX or not all(map(is_dns_label, request.namespaces)):
        yield Violation("namespaces", f"it must be at most {NAMESPACES_MAX} names", "leave it out for all of yours")
    parts = [app.split("/") for app in request.apps]
    if len(parts) > APPS_MAX or not all(len(pair) == 2 and all(map(is_dns_label, pair)) for pair in parts):
        yield Violation("apps", f"it must be at most {APPS_MAX} names", "write each as NAMESPACE/APP")
    if len(request.owner) > _OWNER_LENGTH_MAX or not request.owner.isprintable() or request.owner.endswith("/"):
        yield Violation("owner", "it is not a person's name", "see `cloudlessctl user list`")
    if not 0 <= request.ttl_ms <= TTL_MS_MAX:
        yield Violation("ttl_ms", "it must be between 0 and 10 years", "leave it out for no expiry")


def _routed(plan: NetworkConfig) -> list[str]:
    """Returns the networks that a device sends into its tunnel. Headless services need those of the replicas."""
    devices = IPv4Network(plan.devices)
    fabric = [IPv4Network(cidr) for cidr in (plan.services, plan.replicas, *plan.own_subnets)]
    if any(devices.overlaps(network) for network in fabric):
        raise FailedPrecondition(
            f"network.devices ({devices}) overlaps the network of services or replicas",
            reason="BadSetting",
            remedy="set network.devices of the coordinators to an unused network",
        )
    return [str(network) for network in collapse_addresses([IPv4Network(devices[1]), *fabric])]


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["AccessDeviceService"],
        AccessDevices,
        (
            Method("AddAccessDevice", DELEGATING_USER, WRITE, "POST /v1/accessdevices"),
            Method("ListAccessDevices", ANY_USER, READ, "GET /v1/accessdevices"),
            Method("RevokeAccessDevice", ANY_USER, WRITE, "DELETE /v1/accessdevices/{name}"),
        ),
    ),
)
