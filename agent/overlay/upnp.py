"""Requests a UPnP port mapping from a router: `python -m cloudless.agent.overlay.upnp ROUTER PORT LIFETIME_S`.

The agent runs this as a separate program every few minutes, because its dependencies use more memory than the rest of
the mesh. It prints the external address and port, or writes the error to stderr and exits with status 1. A lifetime of
0 releases the port.
"""

import asyncio
import socket
import sys
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

_GATEWAYS: Final = tuple(f"urn:schemas-upnp-org:device:InternetGatewayDevice:{version}" for version in (1, 2))
_SERVICES: Final = (
    "urn:schemas-upnp-org:service:WANIPConnection:1",
    "urn:schemas-upnp-org:service:WANIPConnection:2",
    "urn:schemas-upnp-org:service:WANPPPConnection:1",
)
_SEARCH_S: Final = 2
_REQUEST_S: Final = 4
_ONLY_PERMANENT: Final = 725  # the router supports only permanent leases


async def ask(router: str, port: int, lifetime_s: int) -> str:
    """Requests or releases a mapping, and returns its external host:port, or "" once released. Raises OSError."""
    from async_upnp_client.aiohttp import AiohttpRequester
    from async_upnp_client.client_factory import UpnpFactory
    from async_upnp_client.exceptions import UpnpActionError, UpnpError

    try:
        factory = UpnpFactory(AiohttpRequester(_REQUEST_S), non_strict=True)
        device = await factory.async_create_device(await _find(router))
        service = next((found for name in _SERVICES if (found := device.find_service(name))), None)
        if service is None or urlsplit(service.control_url).hostname != router:
            raise OSError("the router does not offer port mapping")
        mapping: dict[str, Any] = {"NewRemoteHost": "", "NewExternalPort": port, "NewProtocol": "UDP"}
        if not lifetime_s:
            await service.action("DeletePortMapping").async_call(**mapping)
            return ""
        mapping |= {
            "NewInternalPort": port,
            "NewInternalClient": _own_address(router),
            "NewEnabled": True,
            "NewPortMappingDescription": "cloudless",
        }
        opening = service.action("AddPortMapping")
        try:
            await opening.async_call(**mapping, NewLeaseDuration=lifetime_s)
        except UpnpActionError as error:
            if error.error_code != _ONLY_PERMANENT:
                raise
            await opening.async_call(**mapping, NewLeaseDuration=0)
        response = await service.action("GetExternalIPAddress").async_call()
        return f"{response['NewExternalIPAddress']}:{port}"
    except UpnpError as error:
        raise OSError(f"the router refused the request: {error}") from None


async def _find(router: str) -> str:
    """Returns the URL of the router's device description. Responses from other hosts are ignored."""
    from async_upnp_client.search import async_search

    found: list[str] = []

    async def take(answer: Mapping[str, Any]) -> None:
        """Collects the location in an SSDP response, if it points to the router."""
        location = str(answer.get("location", ""))
        if urlsplit(location).hostname == router:
            found.append(location)

    await asyncio.gather(*(async_search(take, timeout=_SEARCH_S, search_target=kind) for kind in _GATEWAYS))
    if not found:
        raise OSError("the router does not respond")
    return found[0]


def _own_address(router: str) -> str:
    """Returns this host's local IPv4 address on the route to the router."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((router, 1900))  # sends nothing
        return str(probe.getsockname()[0])


def main() -> int:
    """Requests the mapping and prints its result, or prints the error and returns 1."""
    router, port, lifetime_s = sys.argv[1:]
    try:
        print(asyncio.run(ask(router, int(port), int(lifetime_s))))  # noqa: T201
    except (OSError, ImportError) as error:
        print(error, file=sys.stderr)  # noqa: T201
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
