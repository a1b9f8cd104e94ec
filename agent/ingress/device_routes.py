"""Decides which devices may use a route of the gateway's proxy. Pure."""

from typing import TYPE_CHECKING

from cloudless.resources.ingress.authentication import CALLBACK_PATH, LOGOUT_PATH

if TYPE_CHECKING:
    from cloudless.agent.access.devices import Device, Devices
    from cloudless.agent.ingress.routes import Route


def addresses_for(devices: Devices, route: Route) -> tuple[str, ...]:
    """Returns the sorted addresses of the devices that may use the route."""
    return tuple(sorted(address for address, device in devices.by_address.items() if _may_use(device, route)))


def _may_use(device: Device, route: Route) -> bool:
    """Returns whether the device reaches the route's service or ingress, or its host's login paths."""
    if device.reaches(route.namespace, route.service) or f"{route.namespace}/{route.ingress}" in device.ingresses:
        return True
    return not route.service and route.path in (CALLBACK_PATH, LOGOUT_PATH) and route.host in device.hosts
