"""Parses registry credentials from the file that `docker login` writes and from workloads' secrets.

Passwords are held only in memory and never appear in a repr or an error.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

DOCKER_HUB: Final = "docker.io"
CONFIG_BYTES_MAX: Final = 2**20
_HUB_HOSTS: Final = ("index.docker.io", "registry-1.docker.io", "docker.io")
_SCHEMES: Final = ("https://", "http://")
_API_PREFIXES: Final = ("v1", "v2")

# The keys of a secret of type `REGISTRY`: either the whole file, or one registry.
CONFIG: Final = ".dockerconfigjson"
SERVER, USERNAME, PASSWORD = "server", "username", "password"


@dataclass(frozen=True, slots=True)
class Credential:
    """Either a name with a password, or an identity token (OAuth2 refresh token) in place of both."""

    username: str = ""
    password: str = field(default="", repr=False)
    identity_token: str = field(default="", repr=False)


def find(known: Mapping[str, Credential], registry: str, repository: str) -> Credential | None:
    """Returns the credential with the longest matching prefix of `registry/repository`, or None."""
    name = f"{canonical(registry)}/{repository}"
    fitting = [key for key in known if name == key or name.startswith(f"{key}/")]
    return known[max(fitting, key=len)] if fitting else None


def parse(data: bytes) -> Mapping[str, Credential] | None:
    """Parses a file written by `docker login` into credentials by registry or registry path; None if it is malformed.
    Keys that are empty of credentials or name no registry are skipped."""
    try:
        document = json.loads(data) if len(data) <= CONFIG_BYTES_MAX else None
    except (ValueError, RecursionError):
        return None
    auths = document.get("auths") if isinstance(document, dict) else None
    if not isinstance(auths, dict):
        return None
    found: dict[str, Credential] = {}
    for key, entry in auths.items():
        credential = _credential(entry)
        if credential is None or not _is_text(key):
            return None
        if canonical(key) and credential != Credential():
            found[key] = credential
    return _by_scope(found)


def of_secret(data: Mapping[str, bytes]) -> Mapping[str, Credential] | None:
    """Returns the credentials in a secret's data; None if it is not a registry secret."""
    if set(data) == {CONFIG}:
        return parse(data[CONFIG])
    if set(data) != {SERVER, USERNAME, PASSWORD}:
        return None
    try:
        server, username, password = (data[key].decode() for key in (SERVER, USERNAME, PASSWORD))
    except UnicodeDecodeError:
        return None
    return _by_scope({server: Credential(username, password)}) if canonical(server) and username and password else None


def canonical(key: str) -> str:
    """Returns the registry or registry path that a key names. `https://index.docker.io/v1/`, as Docker writes it, is
    docker.io; the API's prefix in a URL (`https://quay.io/v2/`) is not part of a repository's name."""
    host, _, path = key.removeprefix("https://").removeprefix("http://").rstrip("/").partition("/")
    first, _, rest = path.partition("/")
    # Elsewhere, `v2` may be the name of a namespace.
    if first in _API_PREFIXES and (
        key.startswith(_SCHEMES) or (not rest and (key.endswith("/") or host in _HUB_HOSTS))
    ):
        path = rest
    return (DOCKER_HUB if host in _HUB_HOSTS else host) + (f"/{path}" if path else "")


def _by_scope(by_key: Mapping[str, Credential]) -> dict[str, Credential]:
    """Returns the credentials by canonical registry or path. A key that is spelled canonically wins over other
    spellings. As in Docker and Podman, a URL with any path also stands for its whole host, unless another key names
    that host."""
    hosts = {canonical(key).partition("/")[0]: login for key, login in by_key.items() if key.startswith(_SCHEMES)}
    scopes = {canonical(key): login for key, login in by_key.items()}
    exact = {key: login for key, login in by_key.items() if key == canonical(key)}
    return {scope: login for scope, login in (hosts | scopes | exact).items() if scope}


def _credential(entry: object) -> Credential | None:
    """Parses one entry of `auths`; returns None if it is malformed."""
    if not isinstance(entry, dict):
        return None
    values = [entry.get(key, "") for key in ("username", "password", "identitytoken", "auth")]
    if not all(map(_is_text, values)):
        return None
    username, password, identity_token, auth = values
    if auth:
        try:
            username, _, password = base64.b64decode(auth, validate=True).decode().partition(":")
        except ValueError:  # invalid base64 or UTF-8
            return None
    return Credential(username, password.rstrip("\0"), identity_token)


def _is_text(value: object) -> bool:
    """Returns whether this is a string without lone surrogates, which JSON allows but which cannot be encoded."""
    return isinstance(value, str) and not any("\ud800" <= character <= "\udfff" for character in value)
