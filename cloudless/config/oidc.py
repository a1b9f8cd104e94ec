"""Settings of the coordinator's login through an OpenID Connect provider."""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from cloudless.config import kinds
from cloudless.config.fields import setting
from cloudless.core.syntax.labels import is_dns_label

_ROLES: Final = ("tasks", "viewer", "operator", "admin")
_URL_LENGTH_MAX: Final = 2048
_TOKEN_TTL_MS_MAX: Final = 30 * 24 * 3_600_000


def is_protected_url(url: object, *, issuer: str = "http://") -> bool:
    """Whether it is an HTTPS URL, or an HTTP URL on loopback. An HTTPS `issuer` may name only HTTPS URLs."""
    if not isinstance(url, str) or len(url) > _URL_LENGTH_MAX or not url.isprintable() or " " in url:
        return False
    try:
        parts = urlsplit(url)
        if not parts.hostname or "@" in parts.netloc or parts.fragment or parts.port == 0:
            return False
        if parts.scheme == "http" and issuer.startswith("http://"):
            return parts.hostname == "localhost" or ipaddress.ip_address(parts.hostname).is_loopback
    except ValueError:
        return False
    return parts.scheme == "https"


def parse_roles(text: str) -> list[tuple[str, str]]:
    """Role and namespace of each word of `operator@shop viewer`; `*` is every namespace. Raises ValueError."""
    pairs = []
    for word in text.split() or [""]:
        role, at, namespace = word.partition("@")
        if role not in _ROLES or (at and namespace != "*" and not is_dns_label(namespace)):
            raise ValueError(f"{word[:80]!r} is not ROLE or ROLE@NAMESPACE, with a role of {', '.join(_ROLES)}")
        pairs.append((role, namespace or "*"))
    return pairs


def _urls(urls: tuple[str, ...]) -> None:
    for url in urls:
        if not is_protected_url(url):
            raise ValueError(f"{url[:200]!r} is not an HTTPS URL, or an HTTP URL on loopback")


def _group_roles(roles: Mapping[str, str]) -> None:
    for text in roles.values():
        parse_roles(text)


def _token_ttl(ttl_ms: int) -> None:
    if not 0 < ttl_ms <= _TOKEN_TTL_MS_MAX:
        raise ValueError("it must be longer than 0, and at most 720h")


@dataclasses.dataclass(frozen=True)
class OidcConfig:
    """Login through an OpenID Connect provider; give all coordinators the same settings."""

    issuer: str = setting(
        "",
        "Issuer URL of the OpenID Connect provider, exactly as in its ID tokens; empty: no login.",
        kinds.Kind("URL", lambda url: _urls((url,) if url else ())),
    )
    client_id: str = setting("", "The fabric's client id at the provider.")
    client_secret_file: Path = setting(Path(), "File that contains the client secret; empty: a public client.")
    ca_file: Path = setting(Path(), "CA certificates of the provider (PEM); empty: those of the system.")
    scopes: tuple[str, ...] = setting(("email", "profile"), "Scopes to request besides openid.")
    user_claim: str = setting("email", "ID token claim with the user's name; an email must be verified.")
    groups_claim: str = setting("groups", "ID token claim with the user's groups.")
    roles: dict[str, str] = setting(
        {},
        "Roles of each group, such as dev=operator@shop viewer; a role without a namespace applies to all.",
        kinds.Kind("LIST", _group_roles),
    )
    redirect_uris: tuple[str, ...] = setting(
        (), "Redirect URIs of web applications that may log users in.", kinds.Kind("LIST", _urls)
    )
    token_ttl_ms: int = setting(
        12 * 3_600_000, "Lifetime of the API token that a login yields.", kinds.Kind("DURATION", _token_ttl)
    )
