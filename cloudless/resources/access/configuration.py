"""Writes a device's configuration in the format of wg-quick(8), which the WireGuard apps also import."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

from cloudless.api.v1.access_pb2 import AddAccessDeviceResponse, ListAccessDevicesResponse
from cloudless.core.syntax.host_names import parse_address
from cloudless.errors import FailedPrecondition, Internal, InvalidArgument
from cloudless.resources.access.model import MTU, is_endpoint, is_key


def check_endpoint(given: str) -> None:
    """Checks a user's HOST or HOST:PORT, which may be empty. Raises InvalidArgument."""
    if given and not is_endpoint(given) and not is_endpoint(f"{given}:1"):
        raise InvalidArgument(
            f"the endpoint {given[:80]!r} is not HOST or HOST:PORT",
            reason="BadEndpoint",
            remedy="write it as home.example.com, 203.0.113.7:51820 or [2001:db8::7]:51820",
        )


def endpoint_of(added: AddAccessDeviceResponse, given: str) -> str:
    """Returns the gateway's endpoint, with the parts that the user has `given` instead."""
    if not given or is_endpoint(given):
        return given or added.gateway.endpoint
    return f"{given}:{added.gateway.endpoint.rpartition(':')[2]}"


def render(added: AddAccessDeviceResponse, *, private_key: str, endpoint: str) -> str:
    """Returns the text of the device's configuration. Without `private_key`, a comment marks its place. Every value is
    checked, because wg-quick runs the commands in such a file as root. Raises Internal."""
    try:
        address, dns = IPv4Address(added.device.address), IPv4Address(added.dns)
        networks = ", ".join(str(IPv4Network(cidr)) for cidr in added.allowed_ips)
        if not is_key(added.gateway.public_key) or not is_endpoint(endpoint):
            raise ValueError("the gateway's key or endpoint is not valid")
    except ValueError as error:
        raise Internal(f"the coordinator sent an invalid configuration: {error}") from None
    lines = (
        "[Interface]",
        f"PrivateKey = {private_key}" if private_key else "# Add your key here, as PrivateKey = KEY",
        f"Address = {address}/32",
        f"DNS = {dns}",
        f"MTU = {MTU}",
        "",
        "[Peer]",
        f"PublicKey = {added.gateway.public_key}",
        f"Endpoint = {endpoint}",
        f"AllowedIPs = {networks}",
        "PersistentKeepalive = 25",  # keeps the device's NAT open for idle connections
    )
    return "".join(f"{line}\n" for line in lines)


def warning(endpoint: str) -> str:
    """Returns why the endpoint will not work from everywhere; empty if it may."""
    host, _, port = endpoint.rpartition(":")
    address = parse_address(host.strip("[]"))
    if address is None or address.is_global:
        return ""
    return (
        f"{host} is a private address, so the device connects only from that network. To connect from anywhere, "
        f"forward UDP port {port} on the router to the gateway, and use the router's public name as the endpoint."
    )


def check_knows_apps(listed: ListAccessDevicesResponse) -> None:
    """Raises FailedPrecondition for an older coordinator, which would ignore a limit and add a device that reaches
    everything."""
    if not listed.knows_apps:
        raise FailedPrecondition(
            "the coordinator is too old to limit a device to apps, to add one for another person, or to replace one",
            reason="UpgradeNotFinished",
            remedy="upgrade the coordinators",
        )
