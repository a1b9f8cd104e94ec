"""Sends requests to the OpenID provider: discovery, signing keys, device authorization, tokens and UserInfo."""

import asyncio
import base64
import json
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote_plus

from cloudless.aio.clock import Clock
from cloudless.config.oidc import OidcConfig, is_protected_url
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.host.tls_clients import client_context

ANSWER_BYTES_MAX: Final = 256 * 1024
TIMEOUT_S: Final = 10
CACHE_MS: Final = 10 * 60_000  # also how long a key that the provider has withdrawn stays trusted
REFETCH_MS: Final = 1_000  # minimum interval between two requests for the keys
KEYS_MAX: Final = 100
_SECRET_BYTES_MAX: Final = 4096
_CLIENT_ERRORS: Final = ("invalid_request", "invalid_client")


class Provider:
    """Sends requests to one OpenID provider. Requests raise Unavailable (ProviderUnreachable) and FailedPrecondition
    (ProviderMisconfigured). The constructor raises InvalidArgument (BadSetting)."""

    def __init__(self, config: OidcConfig, clock: Clock, *, ca_setting: str = "oidc.ca_file") -> None:
        """Checks the client id and secret, and loads the CA certificates, without contacting the provider."""
        self._ca_setting = ca_setting
        self._config = config
        self._clock = clock
        self._metadata: dict[str, Any] = {}
        self._metadata_until_ms = 0
        self._keys: list[dict[str, Any]] = []
        self._keys_until_ms = 0
        self._next_fetch_ms = 0
        self._fetching = asyncio.Lock()
        if not config.client_id:
            raise InvalidArgument("oidc.issuer is set, but oidc.client_id is not", reason="BadSetting")
        self._client_secret()
        try:
            self._tls = client_context(ca_file=config.ca_file if config.ca_file.name else None)
        except OSError:
            raise InvalidArgument(f"{ca_setting}: no certificates in {config.ca_file}", reason="BadSetting") from None

    async def metadata(self) -> Mapping[str, Any]:
        """Returns the cached or fetched discovery document (OpenID Connect Discovery 1.0, section 4)."""
        if not self._metadata or self._clock.monotonic_ms() >= self._metadata_until_ms:
            found = await self._get(self._config.issuer.rstrip("/") + "/.well-known/openid-configuration")
            if found.get("issuer") != self._config.issuer:
                raise misconfigured(f"its issuer is {quoted(found.get('issuer'))}, not {self._config.issuer!r}")
            self._metadata, self._metadata_until_ms = found, self._clock.monotonic_ms() + CACHE_MS
        return self._metadata

    async def endpoint(self, name: str) -> str:
        """Returns an endpoint's URL from the discovery document. Raises FailedPrecondition if it is absent or
        unsafe."""
        url = (await self.metadata()).get(name)
        if url is None and name == "device_authorization_endpoint":
            raise FailedPrecondition(
                "the identity provider does not offer login by device code",
                reason="ProviderMisconfigured",
                remedy="use `cloudlessctl login --browser`",
            )
        if not is_protected_url(url, issuer=self._config.issuer):
            raise misconfigured(f"its {name} is {quoted(url)}, which is not an HTTPS URL")
        return str(url)

    async def keys(self, *, instead_of: list[dict[str, Any]] | None = None) -> list[dict[str, Any]]:
        """Returns the signing keys as JWKs. `instead_of` is an earlier result that lacked a key: the keys are then
        fetched again, at most once per `REFETCH_MS`."""
        async with self._fetching:
            if self._keys is instead_of or self._clock.monotonic_ms() >= self._keys_until_ms or not self._keys:
                await asyncio.sleep(max(0, self._next_fetch_ms - self._clock.monotonic_ms()) / 1000)
                self._next_fetch_ms = self._clock.monotonic_ms() + REFETCH_MS
                keys = (await self._get(await self.endpoint("jwks_uri"))).get("keys")
                if not isinstance(keys, list) or not 0 < len(keys) <= KEYS_MAX:
                    raise misconfigured(f"its key set does not have 1 to {KEYS_MAX} keys")
                self._keys = [key for key in keys if isinstance(key, dict)]
                self._keys_until_ms = self._clock.monotonic_ms() + CACHE_MS
            return self._keys

    async def post(self, endpoint: str, form: Mapping[str, str]) -> dict[str, Any]:
        """Posts a form, authenticated as the client, and returns the answer. A refusal has the key `error`."""
        url, client_id = await self.endpoint(endpoint), self._config.client_id
        named, secret = {**form, "client_id": client_id}, self._client_secret()
        if not secret:
            return await self._post(url, named, {})
        methods = (await self.metadata()).get("token_endpoint_auth_methods_supported")
        if isinstance(methods, list) and "client_secret_basic" not in methods:
            return await self._post(url, {**named, "client_secret": secret}, {})
        pair = f"{quote_plus(client_id)}:{quote_plus(secret)}"  # RFC 6749, section 2.3.1
        headers = {"Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}
        # Okta refuses `client_id` beside this header, and others require it, mostly for device codes. Discovery does
        # not tell which, but a request that is refused for this reason spends no code.
        first, second = (form, named) if form.get("grant_type") == "authorization_code" else (named, form)
        answer = await self._post(url, first, headers)
        if answer.get("error") not in _CLIENT_ERRORS:
            return answer
        again = await self._post(url, second, headers)
        return answer if again.get("error") == "invalid_request" else again

    async def user_info(self, access_token: object, *, subject: str) -> dict[str, Any]:
        """Fetches the user's claims (OpenID Connect Core 1.0, section 5.3); empty if the provider has no such
        endpoint."""
        if not isinstance(access_token, str) or "userinfo_endpoint" not in await self.metadata():
            return {}
        claims = await self._get(await self.endpoint("userinfo_endpoint"), {"Authorization": f"Bearer {access_token}"})
        if claims.get("sub") != subject:
            raise misconfigured("its UserInfo endpoint describes another user than the ID token")
        return claims

    async def _post(self, url: str, form: Mapping[str, str], headers: Mapping[str, str]) -> dict[str, object]:
        """Posts the form and returns the JSON answer, which may be an OAuth error; other failures raise."""
        status, answer = await self._request("POST", url, form, headers)
        if status != 200 and "error" not in answer:
            raise misconfigured(f"{url} answered with status {status}")
        return answer

    async def _get(self, url: str, headers: Mapping[str, str] | None = None) -> dict[str, object]:
        """Returns the URL's JSON object, and raises unless the status is 200."""
        status, answer = await self._request("GET", url, None, headers or {})
        if status != 200:
            raise misconfigured(f"{url} answered with status {status}")
        return answer

    async def _request(
        self, method: str, url: str, form: Mapping[str, str] | None, headers: Mapping[str, str]
    ) -> tuple[int, dict[str, object]]:
        """Sends one request without following redirects, and returns its status and JSON object, or raises."""
        import aiohttp  # slow to import, and most fabrics have no provider

        headers = {**headers, "Accept": "application/json", "Accept-Encoding": "identity"}
        body = bytearray()
        try:
            async with (
                asyncio.timeout(TIMEOUT_S),
                aiohttp.ClientSession(auto_decompress=False) as session,
                session.request(method, url, data=form, headers=headers, ssl=self._tls, allow_redirects=False) as got,
            ):
                async for chunk in got.content.iter_any():
                    body += chunk
                    if len(body) > ANSWER_BYTES_MAX:
                        raise misconfigured(f"{url} answered with more than {ANSWER_BYTES_MAX} bytes")
        except aiohttp.ClientConnectorCertificateError:
            raise misconfigured(f"the certificate of {url} is not trusted ({self._ca_setting})") from None
        except TimeoutError:
            raise _unreachable(f"{url} did not answer within {TIMEOUT_S} s") from None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise _unreachable(f"{url}: {type(error).__name__}") from None
        if got.status >= 500:
            raise _unreachable(f"{url} answered with status {got.status}")
        try:
            answer = json.loads(body)
        except ValueError, RecursionError:
            answer = None
        if not isinstance(answer, dict):
            raise misconfigured(f"{url} answered with status {got.status} and no JSON object")
        return got.status, answer

    def _client_secret(self) -> str:
        """Reads the client secret; empty if none is set. It is read for each request, so replacing it needs no
        restart."""
        if not self._config.client_secret_file.name:
            return ""
        try:
            with self._config.client_secret_file.open("rb") as file:
                secret = file.read(_SECRET_BYTES_MAX + 1).decode().strip()
        except OSError, ValueError:
            secret = ""
        if not 0 < len(secret) <= _SECRET_BYTES_MAX:
            raise InvalidArgument(
                f"oidc.client_secret_file is not a readable file with 1 to {_SECRET_BYTES_MAX} bytes of text",
                reason="BadSetting",
            )
        return secret


def quoted(value: object) -> str:
    """Quotes and truncates a value from the provider for use in a message."""
    return ascii(value)[:200]


def misconfigured(cause: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"cannot use the identity provider: {cause}",
        reason="ProviderMisconfigured",
        remedy="ask an administrator to compare the coordinator's oidc settings with the provider's",
    )


def _unreachable(cause: str) -> Unavailable:
    return Unavailable(
        f"the coordinator cannot reach the identity provider: {cause}",
        reason="ProviderUnreachable",
        remedy="try again later; certificates and existing tokens still work",
    )
