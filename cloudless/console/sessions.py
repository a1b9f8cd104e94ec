"""Implements sessions that the server does not store. The cookie holds the credential, encrypted with the page's CSRF
token.

A browser sends a host's cookies to all its ports, so a workload on the same host may receive this one. It cannot read
the CSRF token, which is in the storage of the console's origin. A script there cannot read the cookie.
"""

import base64
import hmac
import os
import secrets
from typing import Final

from aiohttp import web
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from cloudless.console.guards import port_of
from cloudless.errors import Unauthenticated

CSRF_HEADER: Final = "X-Cloudless-CSRF"
SESSION: Final = "session"
LOGIN: Final = "login"  # an OIDC login in progress
_VERSION: Final = "v1"
_NONCE_BYTES: Final = 12


def seal(secret: bytes, purpose: str, binding: str, text: str) -> str:
    """Encrypts the text, so that only `unseal` with the same first three arguments recovers it."""
    nonce = os.urandom(_NONCE_BYTES)
    sealed = nonce + _cipher(secret, purpose, binding).encrypt(nonce, text.encode(), None)
    return base64.urlsafe_b64encode(sealed).decode().rstrip("=")


def unseal(secret: bytes, purpose: str, binding: str, sealed: str) -> str | None:
    """Returns the decrypted text, or None if it is malformed or was sealed with other parameters."""
    try:
        data = base64.urlsafe_b64decode(sealed + "==")
        return _cipher(secret, purpose, binding).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], None).decode()
    except InvalidTag, ValueError:
        return None


def _cipher(secret: bytes, purpose: str, binding: str) -> AESGCM:
    return AESGCM(hmac.digest(secret, f"{_VERSION}\0{purpose}\0{binding}".encode(errors="replace"), "sha256"))


def begin(secret: bytes, credential: str) -> tuple[str, str]:
    """Returns the cookie and the CSRF token of a new session."""
    csrf_token = secrets.token_urlsafe(32)
    return seal(secret, SESSION, csrf_token, credential), csrf_token


def credential_of(secret: bytes, request: web.BaseRequest, csrf_token: str) -> str:
    """Returns the credential in the request's session cookie. Raises Unauthenticated (NotLoggedIn)."""
    credential = unseal(secret, SESSION, csrf_token, cookie(request, SESSION))
    if credential is None:
        raise not_logged_in()
    return credential


def not_logged_in() -> Unauthenticated:
    return Unauthenticated("you are not logged in", reason="NotLoggedIn", remedy="log in to the console")


def cookie(request: web.BaseRequest, kind: str) -> str:
    """Returns the value of the console's cookie, or an empty string. It avoids `request.cookies`: another program's
    malformed cookie on this host must not hide ours."""
    wanted = _name(request, kind)
    for pair in ";".join(request.headers.getall("Cookie", ())).split(";"):
        name, _, value = pair.strip().partition("=")
        if name == wanted:
            return value
    return ""


def set_cookie(request: web.BaseRequest, response: web.StreamResponse, kind: str, value: str) -> None:
    """Sets a cookie that lasts until the browser closes. An empty value removes it."""
    response.set_cookie(
        _name(request, kind),
        value,
        max_age=None if value else 0,
        httponly=True,
        samesite="Strict",
        secure=request.secure or None,
    )


def _name(request: web.BaseRequest, kind: str) -> str:
    """Returns the cookie's name. It includes the port, so that consoles on one host keep separate cookies."""
    return f"{'__Host-' if request.secure else ''}cloudless-{kind}{port_of(request)}"
