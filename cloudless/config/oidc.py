"""Defines the settings of the coordinator's login through an OpenID Connect provider."""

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
CI_ISSUERS: Final = {"github": "https://token.actions.githubusercontent.com", "gitlab": "https://gitlab.com"}
_CI_OWNERS: Final = (
    *("repository", "repository_id", "repository_owner", "repository_owner_id"),
    *("project_path", "project_id", "namespace_path", "namespace_id", "sub"),
)
_URL_LENGTH_MAX: Final = 2048
_TOKEN_TTL_MS_MAX: Final = 30 * 24 * 3_600_000


def is_protected_url(url: object, *, issuer: str = "http://") -> bool:
    """Returns whether `url` is HTTPS, or HTTP on loopback. An HTTPS `issuer` may name only HTTPS URLs."""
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
    """Parses `operator@shop viewer` into roles and namespaces; `*` is every namespace. Raises ValueError."""
    pairs = []
    for word in text.split() or [""]:
        role, at, namespace = word.partition("@")
        if role not in _ROLES or (at and namespace != "*" and not is_dns_label(namespace)):
            raise ValueError(f"{word[:80]!r} is not ROLE or ROLE@NAMESPACE, with a role of {', '.join(_ROLES)}")
        pairs.append((role, namespace or "*"))
    return pairs


@dataclasses.dataclass(frozen=True)
class CiRule:
    issuer: str
    roles: list[tuple[str, str]]
    claims: dict[str, list[str]]  # each claim must match one of its patterns


def parse_ci_rule(text: str) -> CiRule:
    """Reads words such as `issuer=github repository=example/shop role=operator@shop`. Raises ValueError."""
    claims: dict[str, list[str]] = {}
    for word in text.split():
        name, _, value = word.partition("=")
        if not name or not value:
            raise ValueError(f"{word[:80]!r} is not NAME=VALUE")
        claims.setdefault(name, []).append(value)
    issuers, roles = [CI_ISSUERS.get(issuer, issuer) for issuer in claims.pop("issuer", ())], claims.pop("role", ())
    if len(issuers) != 1 or not is_protected_url(issuers[0]) or not roles:
        raise ValueError("it needs one of issuer=github, issuer=gitlab and issuer=HTTPS_URL, and role=ROLE@NAMESPACE")
    # Anyone can get a token from a public CI system, with any audience, branch and project name.
    if not any(
        all("*" not in value.partition("/")[0] for value in claims[name]) for name in claims.keys() & _CI_OWNERS
    ):
        raise ValueError(f"it matches other owners' jobs; add one of {', '.join(_CI_OWNERS)}, with no * in the owner")
    return CiRule(issuers[0], parse_roles(" ".join(roles)), claims)


def _check_ci_rules(rules: Mapping[str, str]) -> None:
    for name, text in rules.items():
        if not is_dns_label(name):
            raise ValueError(f"{name[:80]!r} is not a name of lower-case letters, digits and hyphens")
        try:
            parse_ci_rule(text)
        except ValueError as error:
            raise ValueError(f"rule {name}: {error}") from None


def _urls(urls: tuple[str, ...]) -> None:
    """Raises ValueError unless each URL is HTTPS, or HTTP on loopback."""
    for url in urls:
        if not is_protected_url(url):
            raise ValueError(f"{url[:200]!r} is not an HTTPS URL, or an HTTP URL on loopback")


def _check_group_roles(roles: Mapping[str, str]) -> None:
    for text in roles.values():
        parse_roles(text)


def _check_token_ttl(ttl_ms: int) -> None:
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
        kinds.Kind("LIST", _check_group_roles),
    )
    redirect_uris: tuple[str, ...] = setting(
        (), "Redirect URIs of web applications that may log users in.", kinds.Kind("LIST", _urls)
    )
    token_ttl_ms: int = setting(
        12 * 3_600_000, "Lifetime of the API token that a login yields.", kinds.Kind("DURATION", _check_token_ttl)
    )
    ci_rules: dict[str, str] = setting(
        {},
        "CI jobs that may log in, such as shop=issuer=github repository=example/shop role=operator@shop.",
        kinds.Kind("LIST", _check_ci_rules),
    )
    ci_audience: str = setting("", "Audience of CI jobs' ID tokens: the host name at which they reach this fabric.")
    ci_ca_file: Path = setting(Path(), "CA certificates of self-hosted CI systems (PEM); empty: those of the system.")
    ci_token_ttl_ms: int = setting(
        3_600_000, "Lifetime of a CI job's API token.", kinds.Kind("DURATION", _check_token_ttl)
    )
