"""Sends one HTTP request to a registry and streams the response. The HTTP library is loaded at the first pull."""

import contextlib
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urljoin, urlsplit

from cloudless import __version__
from cloudless.agent.images.registries.settings import Host
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.host.tls_clients import client_context

if TYPE_CHECKING:
    import httpx

CONNECT_TIMEOUT_S: Final = 10.0
SILENCE_TIMEOUT_S: Final = 30.0
REDIRECTS_MAX: Final = 5
UNAVAILABLE: Final = "RegistryUnavailable"
_CONNECTIONS_MAX: Final = 32
_REDIRECTS: Final = (301, 302, 303, 307, 308)
_PORTS: Final = {"http": 80, "https": 443}


class Origin(NamedTuple):
    """Holds the normalized origin of a URL."""

    scheme: str
    host: str
    port: int


def origin(url: str) -> Origin:
    """Returns the origin of a URL. Raises ValueError for an invalid one."""
    parts = urlsplit(url)
    port = _PORTS.get(parts.scheme, 0) if parts.port is None else parts.port
    return Origin(parts.scheme, parts.hostname or "", port)


def redirect_target(host: Host, url: str) -> Host:
    """Returns the host that serves `url`, where a request to `host` ended."""
    found = origin(url)
    if found == origin(host.url):
        return host
    name = f"[{found.host}]" if ":" in found.host else found.host
    address = name if found.port == _PORTS.get(found.scheme) else f"{name}:{found.port}"
    return Host(address, "", found.scheme, host.verify, redirected_from=host.address)


class Transport:
    """Sends HTTP requests to registries. `ca_file` has CAs in addition to the machine's own. Event loop only."""

    def __init__(self, ca_file: Path | None = None) -> None:
        self._ca_file = ca_file
        self._clients: dict[tuple[bool, str], httpx.AsyncClient] = {}  # by (verifies certificates, proxy)

    async def close(self) -> None:
        clients, self._clients = list(self._clients.values()), {}
        for client in clients:
            await client.aclose()

    @contextlib.asynccontextmanager
    async def request(
        self,
        host: Host,
        method: str,
        url: str,
        *,
        headers: Mapping[str, str],
        data: Mapping[str, str] | None = None,
        authorize: Callable[[str], str] = lambda _: "",
    ) -> AsyncIterator[httpx.Response]:
        """Sends a request, and yields the response with any status and an unread body. It follows redirects, but never
        from TLS to plain HTTP. The Authorization header is sent only to its original host; `authorize` gives the one
        for the URL of another host, if any. Raises Unavailable (RegistryUnavailable)."""
        import httpx

        sent = {"User-Agent": f"cloudless-agent/{__version__}", "Accept-Encoding": "identity", **headers}
        for _ in range(REDIRECTS_MAX + 1):
            try:
                client = self._client(host.verify, _proxy_for(url))
                response = await client.send(client.build_request(method, url, headers=sent, data=data), stream=True)
            except (httpx.HTTPError, httpx.InvalidURL, ssl.SSLError, OSError, ValueError) as error:
                raise unreachable(host, error) from None
            try:
                target = response.headers.get("location", "")
                if response.status_code not in _REDIRECTS or not target or data is not None:
                    yield response
                    return
            finally:
                await response.aclose()
            before = origin(url)
            try:
                url = urljoin(url, target)
                after = origin(url)
            except ValueError:
                raise Unavailable(
                    f"{host.address} redirects to {quoted(target)}, which is not a valid URL", reason=UNAVAILABLE
                ) from None
            if after.scheme not in ("https", before.scheme):
                raise Unavailable(
                    f"{host.address} redirects from {before.scheme} to {after.scheme}, which is not allowed",
                    reason=UNAVAILABLE,
                )
            if before != after:
                sent.pop("Authorization", None)
                if header := authorize(url):
                    sent["Authorization"] = header
        raise Unavailable(f"{host.address} redirects too many times", reason=UNAVAILABLE)

    def _client(self, verify: bool, proxy: str) -> httpx.AsyncClient:
        """Returns the cached cookie-less HTTP client for this TLS mode and proxy, creating it if needed."""
        client = self._clients.get((verify, proxy))
        if client is None:
            from http.cookiejar import CookieJar, DefaultCookiePolicy

            import httpx

            context = self._context(verify)
            try:
                client = self._clients[verify, proxy] = httpx.AsyncClient(
                    verify=context,
                    proxy=proxy or None,
                    trust_env=False,  # httpx does not support networks in NO_PROXY
                    timeout=httpx.Timeout(SILENCE_TIMEOUT_S, connect=CONNECT_TIMEOUT_S),
                    limits=httpx.Limits(max_connections=_CONNECTIONS_MAX, keepalive_expiry=30),
                    # A session cookie would give every workload the rights of the workload that logged in.
                    cookies=CookieJar(DefaultCookiePolicy(allowed_domains=())),
                )
            # The messages of these errors name a package, or the URL with its password.
            except ImportError, ValueError, httpx.InvalidURL:
                raise FailedPrecondition(
                    "the agent's environment names a proxy that cannot be used",
                    reason="BadSetting",
                    remedy="HTTPS_PROXY, HTTP_PROXY and ALL_PROXY must be http://HOST:PORT; SOCKS is not supported",
                ) from None
        return client

    def _context(self, verify: bool) -> ssl.SSLContext:
        """Returns a TLS context with the system's or certifi's CAs and `ca_file`, verifying only if asked."""
        context = client_context()
        if not context.get_ca_certs():  # the device has no CA store
            import certifi

            context.load_verify_locations(cafile=certifi.where())
        if self._ca_file is not None:
            try:
                context.load_verify_locations(cafile=self._ca_file)
            except (OSError, ssl.SSLError) as error:
                raise FailedPrecondition(
                    f"cannot use the certificates in {self._ca_file}: {error}",
                    reason="BadSetting",
                    remedy="set registries.ca_file to a file of PEM certificates",
                ) from None
        if not verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context


def _proxy_for(url: str) -> str:
    """Returns the proxy that the environment names for a URL, or ""."""
    from urllib.request import getproxies_environment, proxy_bypass

    parts, named = urlsplit(url), getproxies_environment()
    proxy = named.get(parts.scheme) or named.get("all", "")
    if not proxy or proxy_bypass(parts.netloc, named) or _is_within(parts.hostname, named.get("no", "")):
        return ""
    return proxy if "://" in proxy else f"http://{proxy}"


def _is_within(host: str | None, networks: str) -> bool:
    """Returns whether the host is an address in one of the networks (`10.0.0.0/8,fd00::/8`). Other entries are
    ignored."""
    for entry in networks.split(","):
        with contextlib.suppress(ValueError):
            if ip_address(host or "") in ip_network(entry.strip(), strict=False):
                return True
    return False


def quoted(address: str) -> str:
    """Quotes an address from a registry for a message. A long one is omitted, never truncated: credentials in it are
    redacted only when whole."""
    return repr(address) if len(address) <= 200 else f"an address of {len(address)} characters"


def unreachable(host: Host, error: BaseException) -> Unavailable:
    """Returns the Unavailable error for a failed connection, with a remedy for TLS problems."""
    text = str(error) or type(error).__name__
    remedy = ""
    if "certificate has expired" in text or "certificate is not yet valid" in text:
        remedy = "check this device's clock; if it is correct, the registry needs a new certificate"
    elif "certificate is not valid for" in text:
        remedy = "use a name that is in its certificate's subjectAltName, or give it a certificate for this name"
    elif "CERTIFICATE_VERIFY_FAILED" in text:
        remedy = "add its CA to registries.ca_file, or list it in registries.insecure"
    elif "WRONG_VERSION_NUMBER" in text or "record layer failure" in text:
        remedy = f"if it serves plain HTTP, list http://{host.address} in registries.insecure"
    kind = type(error).__name__
    if kind.endswith("Timeout"):
        text = "the connection timed out" if kind == "ConnectTimeout" else "the request timed out"
    return Unavailable(f"the registry {host.address} cannot be reached: {text}", reason=UNAVAILABLE, remedy=remedy)


async def read_all(host: Host, response: Any, *, limit: int) -> bytes:
    """Reads a body of at most `limit` bytes. Raises Unavailable, or FailedPrecondition (BadManifest) if it is
    longer."""
    import httpx

    data = bytearray()
    try:
        async for piece in response.aiter_raw():
            data += piece
            if len(data) > limit:
                raise FailedPrecondition(
                    f"{host.address} sent a document of more than {limit >> 20} MiB", reason="BadManifest"
                )
    except (httpx.HTTPError, OSError) as error:
        raise unreachable(host, error) from None
    return bytes(data)
