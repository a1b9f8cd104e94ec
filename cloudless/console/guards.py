"""Refuses requests that another site's page caused, and restricts what the console's own pages may do."""

import re
from collections.abc import Callable
from typing import Final

from aiohttp import web

from cloudless.errors import PermissionDenied

# xterm.js and the diagram libraries create style elements. Styles cannot send data out: every source is local.
_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; "
    "font-src 'self'; connect-src 'self'; worker-src 'self'; manifest-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'"
)
_COMMON: Final = {
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "same-origin",  # with no-referrer, some browsers send `Origin: null`
    "Cross-Origin-Resource-Policy": "same-origin",
}
PAGE_HEADERS: Final = {**_COMMON, "Content-Security-Policy": _POLICY, "Cross-Origin-Opener-Policy": "same-origin"}
DATA_HEADERS: Final = {
    **_COMMON,
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads",
    "Cache-Control": "no-store",
}
_HOST: Final = re.compile(r"(?:([a-z0-9._-]{1,253})|\[([0-9a-f:.]{2,45})\])(?::([0-9]{1,5}))?")


def check_host(request: web.BaseRequest, is_named: Callable[[str], bool]) -> None:
    """Raises PermissionDenied for an unknown Host header. That stops DNS rebinding, by which another site's name comes
    to mean this server."""
    match = _HOST.fullmatch(_authority(request))
    if match is None or not is_named(match[1] or match[2]):
        raise PermissionDenied(
            f"the console is not served under the name {_authority(request)[:100]!r}",
            reason="HostUnknown",
            remedy="use the URL that `cloudlessctl console` printed; on a coordinator, add the name to listen.names",
        )


def check_origin(request: web.BaseRequest) -> None:
    """Raises PermissionDenied for a request of another origin. That includes another port of this host, which is
    the same site for cookies."""
    own = origin_of(request)
    fetched_by = request.headers.get("Sec-Fetch-Site", "none")
    if request.headers.get("Origin", own) != own or fetched_by not in ("none", "same-origin"):
        raise PermissionDenied("requests from other web pages are not allowed", reason="WebPage")


def origin_of(request: web.BaseRequest) -> str:
    """Returns the scheme and authority to which the request was sent, not its Origin header."""
    return f"{request.scheme}://{_authority(request)}"


def port_of(request: web.BaseRequest) -> str:
    """Returns the server's port as the browser sees it; empty for the scheme's default."""
    match = _HOST.fullmatch(_authority(request))
    return (match[3] or "") if match else ""


def _authority(request: web.BaseRequest) -> str:
    """Returns the Host header in lower case."""
    return request.headers.get("Host", "").lower()
