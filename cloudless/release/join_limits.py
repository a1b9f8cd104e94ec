"""Finds the devices on which the command of `cloudlessctl join` cannot work."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Any

from cloudless.errors import FailedPrecondition
from cloudless.release.metadata import ARCHITECTURES


def check_reachable(addresses: Iterable[str]) -> None:
    """Raises FailedPrecondition if all these addresses (host:port) of a fabric are loopback."""
    if _are_loopback(addresses):
        raise FailedPrecondition(
            "no other device can join this fabric: it has only loopback addresses, as that of `dev up` does",
            reason="FabricOnLoopback",
            remedy="`cloudlessctl start` makes a fabric that other devices can join",
        )


def limits_of(download: Any) -> list[str]:
    """Sentences that say where the line for a `JoinDownload` message does not work."""
    limits = []
    if _are_loopback(download.addresses):
        limits.append("This command works only on the coordinator's computer: the fabric has only loopback addresses.")
    if download.architectures and set(download.architectures) != set(ARCHITECTURES):
        limits.append(f"This command works only on a device with {' or '.join(download.architectures)}.")
    return limits


def _are_loopback(addresses: Iterable[str]) -> bool:
    for address in addresses:
        host = address.rpartition(":")[0].strip("[]")
        try:
            if not ipaddress.ip_address(host).is_loopback:
                return False
        except ValueError:
            if host != "localhost":
                return False
    return True
