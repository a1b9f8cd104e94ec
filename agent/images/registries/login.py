"""Authenticates registry requests: anonymously, with a user name and password, or with a bearer token.

No credentials are sent before the registry asks for them (401 with WWW-Authenticate). Tokens are cached by host,
repository and identity until shortly before they expire; a token that the registry rejects is replaced. A host that
a registry redirects to may ask for its own token, which is requested anonymously.

Sources: the distribution project's token authentication specification, and its OAuth2 specification for identity
tokens.
"""

import asyncio
import base64
import json
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import urlencode, urlsplit
from weakref import WeakValueDictionary

from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries import registry_errors
from cloudless.agent.images.registries.challenge import Challenge
from cloudless.agent.images.registries.credentials import Credentials
from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.registries.transport import Transport, origin, quoted, read_all
from cloudless.core.syntax.registry_credentials import Credential
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.observe.redaction import SecretValues

UNAUTHORIZED: Final = "RegistryUnauthorized"
_ANSWER_BYTES_MAX: Final = 2**20
_LIFE_S: Final = 60.0  # the specification's default
_LIFE_S_MAX: Final = 24 * 3600.0
_USED_SHARE: Final = 0.8
_PASSWORD_LIFE_S: Final = 300.0  # after this time, the credentials file is read again
_KEPT_MAX: Final = 512
_CLIENT: Final = "cloudless-agent"
type _Key = tuple[str, str, PullSecrets | None]  # host, repository, the caller's secrets


@dataclass(frozen=True, slots=True)
class _Authorization:
    header: str = field(repr=False)
    until_s: float  # monotonic
    secrets: tuple[str, ...] = field(repr=False)  # the header's credential, and the credentials used to obtain it


class RegistryAuth:
    """Answers registries' challenges and caches the resulting headers. Event loop only. `now_s` is monotonic."""

    def __init__(
        self, transport: Transport, credentials: Credentials, *, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self._transport = transport
        self._credentials = credentials
        self._now_s = now_s
        self._cached: dict[_Key, _Authorization] = {}
        self._redacted: dict[_Key, SecretValues] = {}  # redacted from messages while referenced here
        self._offered: dict[_Key, Credential | None] = {}  # at the last challenge
        self._locks: WeakValueDictionary[_Key, asyncio.Lock] = WeakValueDictionary()

    def header(self, host: Host, reference: Reference) -> str:
        """Returns the Authorization header for the next request, or "" for none."""
        authorization = self._cached.get(_key(host, reference))
        return authorization.header if authorization is not None and self._now_s() < authorization.until_s else ""

    def secrets(self, host: Host, reference: Reference) -> tuple[str, ...]:
        """Returns the credentials behind `header`, which no message may repeat."""
        authorization = self._cached.get(_key(host, reference))
        return authorization.secrets if authorization is not None else ()

    def forget(self, host: Host, reference: Reference) -> None:
        """Drops the cached header, so that the next request is anonymous and is challenged again."""
        self._cached.pop(_key(host, reference), None)

    def close(self) -> None:
        """Drops all passwords and tokens."""
        self._cached.clear()
        self._redacted.clear()
        self._offered.clear()

    async def changed(self, host: Host, reference: Reference) -> bool:
        """Returns whether the credentials differ from those for the host's last challenge. If so, their token is
        dropped."""
        key = _key(host, reference)
        if key not in self._offered:
            return False
        offered = self._offered[key]
        try:
            if await self._credentials.find(host.account, reference.repository, reference.secrets) == offered:
                return False
        except CloudlessError:
            return False
        self.forget(host, reference)
        return True

    async def answer(self, host: Host, reference: Reference, challenges: Sequence[Challenge], *, refused: str) -> None:
        """Answers the registry's challenge; `refused` is the header that it rejected. Afterwards `header` returns a new
        value. Raises FailedPrecondition(RegistryUnauthorized), Unavailable, and the errors of `Credentials.find`."""
        repository = reference.repository
        key = _key(host, reference)
        async with self._locks.setdefault(key, asyncio.Lock()):
            known = self.header(host, reference)
            if known and known != refused:
                return
            credential = None
            # Not even the target's own: a registry could then name any private image of it, past every image policy.
            if not host.redirected_from:
                credential = await self._credentials.find(host.account, repository, reference.secrets)
                if len(self._offered) >= _KEPT_MAX:
                    self._offered.clear()
                self._offered[key] = credential
            self._redact(key, credential, refused)
            for challenge in challenges:
                if challenge.scheme == "bearer" and challenge.parameters.get("realm"):
                    authorization = await self._token(host, repository, challenge, credential)
                    break
                if challenge.scheme == "basic" and credential is not None and credential.password:
                    header = _basic(credential)
                    if header == refused:
                        raise _unauthorized(host, repository, credential)
                    authorization = _Authorization(header, self._now_s() + _PASSWORD_LIFE_S, _secrets(credential))
                    break
            else:
                raise _unauthorized(host, repository, credential)
            if len(self._cached) >= _KEPT_MAX:
                self._cached.clear()
            self._cached[key] = authorization
            self._redact(key, credential, refused, authorization.header)

    def _redact(self, key: _Key, credential: Credential | None, *headers: str) -> None:
        """Registers the credentials for redaction, because a registry may echo them into statuses and the log."""
        values = [header.partition(" ")[2] for header in headers]
        if credential is not None:
            values += _secrets(credential)
        self._redacted.pop(key, None)
        if len(self._redacted) >= _KEPT_MAX:
            del self._redacted[next(iter(self._redacted))]
        namespace = key[2].namespace if key[2] is not None else ""
        self._redacted[key] = SecretValues((value.encode() for value in values), namespace=namespace)

    async def _token(
        self, host: Host, repository: str, challenge: Challenge, credential: Credential | None
    ) -> _Authorization:
        """Fetches a bearer token from the challenge's realm."""
        realm, service = challenge.parameters["realm"], challenge.parameters.get("service", "")
        if _scheme(realm) not in ("https", host.scheme):
            raise FailedPrecondition(
                f"{host.address} refers to the insecure token endpoint {quoted(realm)}", reason=UNAUTHORIZED
            )
        asked = {"service": service} if service else {}
        asked["scope"] = challenge.parameters.get("scope") or f"repository:{repository}:pull"
        headers: dict[str, str] = {}
        if credential is not None and credential.identity_token:
            asked |= {"grant_type": "refresh_token", "client_id": _CLIENT, "refresh_token": credential.identity_token}
            request = self._transport.request(host, "POST", realm, headers=headers, data=asked)
        else:
            if credential is not None:
                headers["Authorization"] = _basic(credential)
            joint = "&" if urlsplit(realm).query else "?"
            request = self._transport.request(host, "GET", f"{realm}{joint}{urlencode(asked)}", headers=headers)
        async with request as response:
            status = response.status_code
            if status != 200:
                text = await registry_errors.explanation(host, response, _secrets(credential))
                if status in (400, 401, 403, 404):
                    raise _unauthorized(host, repository, credential, text)
                raise registry_errors.busy(
                    f"{urlsplit(realm).netloc}, the token service of {host.address}, returned {status}{text}", response
                )
            data = await read_all(host, response, limit=_ANSWER_BYTES_MAX)
        token, life_s = _read_token(data)
        if not token:
            raise FailedPrecondition(f"{urlsplit(realm).netloc} returned no token", reason=UNAUTHORIZED)
        return _Authorization(f"Bearer {token}", self._now_s() + life_s * _USED_SHARE, (token, *_secrets(credential)))


def _key(host: Host, reference: Reference) -> _Key:
    """Returns the cache key. It includes the origin of a redirect, which must not use a token that credentials for its
    target have obtained."""
    return f"{host.redirected_from} {host.url}", reference.repository, reference.secrets


def _read_token(data: bytes) -> tuple[str, float]:
    """Parses a token response into the token and its lifetime in seconds. The token is empty if there is none."""
    try:
        document = json.loads(data)
    except ValueError, RecursionError:
        return "", 0.0
    if not isinstance(document, dict):
        return "", 0.0
    token = document.get("token") or document.get("access_token")
    life = document.get("expires_in")
    if not isinstance(token, str) or not token.isascii() or not token.isprintable() or " " in token:
        return "", 0.0
    good = isinstance(life, int | float) and not isinstance(life, bool) and life > 0
    return token, float(min(life, _LIFE_S_MAX)) if good and life is not None else _LIFE_S


def _scheme(realm: str) -> str:
    """Returns the realm's URL scheme, or "" if it is not a valid URL."""
    try:
        return origin(realm).scheme
    except ValueError:
        return ""


def _basic(credential: Credential) -> str:
    return "Basic " + base64.b64encode(f"{credential.username}:{credential.password}".encode()).decode()


def _secrets(credential: Credential | None) -> tuple[str, ...]:
    """Returns the strings of a credential that must be hidden in messages."""
    if credential is None:
        return ()
    return credential.password, credential.identity_token, _basic(credential).removeprefix("Basic ")


def denied_after_redirect(host: Host, repository: str, text: str) -> FailedPrecondition:
    """Returns the error that a redirect's target denies access, since credentials do not follow it."""
    return FailedPrecondition(
        f"{host.redirected_from} redirects {repository} to {host.address}, which denies anonymous access{text}",
        reason=UNAUTHORIZED,
        remedy=f"credentials do not follow a redirect: name the image at {host.address}, and log in there",
    )


def _unauthorized(host: Host, repository: str, credential: Credential | None, text: str = "") -> FailedPrecondition:
    """Returns the error for a denied request. `text` comes from `registry_errors.explanation`."""
    if host.redirected_from:
        return denied_after_redirect(host, repository, text)
    if credential is None:
        return FailedPrecondition(
            f"{host.address} requires credentials for {repository}{text}",
            reason=UNAUTHORIZED,
            remedy="name a secret in the workload's imagePullSecrets (in Compose: `up --with-registry-auth`), or give "
            "the node credentials (registries.credentials_file); or check the image's name",
        )
    name = credential.username or "the identity token"
    return FailedPrecondition(
        f"{host.address} denies {name} access to {repository}{text}",
        reason=UNAUTHORIZED,
        remedy="check the credentials and the image name",
    )
