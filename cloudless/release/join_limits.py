"""Finds the devices on which the command of `cloudlessctl join` cannot work, and the ports that it opens there."""

import ipaddress
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from cloudless.core.nodes.node_ports import NODE_PORTS_LABEL
from cloudless.errors import FailedPrecondition
from cloudless.release.metadata import ARCHITECTURES
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, exposure_pb2

WITHOUT_PORTS: Final = f"{NODE_PORTS_LABEL}=false"
_DEVICES: Final = {"amd64": "an x86-64 machine", "arm64": "an ARM device, such as a Raspberry Pi, a phone or a Mac"}


def check_reachable(addresses: Iterable[str]) -> None:
    """Raises FailedPrecondition if all these addresses (host:port) of a fabric are loopback."""
    if _are_loopback(addresses):
        raise FailedPrecondition(
            "no other device can join this fabric: it has only loopback addresses, as that of `dev up` does",
            reason="FabricOnLoopback",
            remedy="`cloudlessctl start` makes a fabric that other devices can join",
        )


def limits_of(download: control_pb2.JoinDownload) -> list[str]:
    """Returns sentences that say where the command for a `JoinDownload` message does not work."""
    limits = []
    if _are_loopback(download.addresses):
        limits.append("This command works only on the coordinator's computer: the fabric has only loopback addresses.")
    for other in sorted(set(ARCHITECTURES) - set(download.architectures)):
        limits.append(f"For {_DEVICES[other]}, first run `cloudlessctl join --arch {other}`.")
    return limits


def ports_warning(exposures: Iterable[exposure_pb2.Exposure], device: str) -> str:
    """Names the ports among these `Exposure` messages that a new node opens to anyone. Empty if there are none."""
    found = [exposure for exposure in exposures if exposure.type == "port" and exposure.audience_kind == "anyone"]
    if not found:
        return ""
    ports = listed([f"{port.address} ({port.namespace}/{port.name})" for port in found])
    return (
        "A published port opens on every node that runs containers, also a cordoned one. "
        f"Anyone who reaches {device} can then use {ports}."
    )


def _are_loopback(addresses: Iterable[str]) -> bool:
    """Returns whether every `HOST:PORT` has a loopback address or `localhost`; true for none."""
    for address in addresses:
        host = address.rpartition(":")[0].strip("[]")
        try:
            if not ipaddress.ip_address(host).is_loopback:
                return False
        except ValueError:
            if host != "localhost":
                return False
    return True
