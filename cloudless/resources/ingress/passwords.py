"""Reads the users for basic authentication from the values of a secret."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from typing import Final

USERS_MAX: Final = 1000
FILE_BYTES_MAX: Final = 256 * 2**10
PASSWORD_BYTES_MAX: Final = 256
BCRYPT_COST_MAX: Final = 12  # the proxy serves nothing while it computes a hash
SHA_ROUNDS_MAX: Final = 100_000
FILE_KEYS: Final = ("auth", "users")  # as ingress-nginx and Traefik call them

_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,127}")
_BCRYPT: Final = re.compile(r"\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{53}")
_SHA_CRYPT: Final = re.compile(r"\$([56])\$(?:rounds=([1-9][0-9]{3,8})\$)?[./A-Za-z0-9]{1,16}\$([./A-Za-z0-9]+)")
_CHEAP: Final = re.compile(r"\$(1|apr1)\$[./A-Za-z0-9]{1,8}\$[./A-Za-z0-9]{22}|\{SHA\}[+/A-Za-z0-9]{27}=")
_ROUNDS: Final = 1000  # the fewest that the format allows
REMEDY: Final = "write the users with `htpasswd -B`, or use the keys username and password"


class BadUsers(ValueError):
    """Reports invalid users in a secret. The message never quotes the secret."""


def hash_problem(text: str) -> str:
    """Returns why the proxy cannot check a password against this hash, or "" if it can."""
    if found := _BCRYPT.fullmatch(text):
        return "" if 4 <= int(found[1]) <= BCRYPT_COST_MAX else f"a bcrypt cost outside 4 to {BCRYPT_COST_MAX}"
    if (found := _SHA_CRYPT.fullmatch(text)) and len(found[3]) == (43 if found[1] == "5" else 86):
        return "" if int(found[2] or 0) <= SHA_ROUNDS_MAX else f"a hash of more than {SHA_ROUNDS_MAX} rounds"
    return "" if _CHEAP.fullmatch(text) else "no bcrypt, MD5 or SHA hash of the password"


def parse_htpasswd(data: bytes) -> dict[str, str]:
    """Returns the password hash of each user in the file. Raises BadUsers."""
    if len(data) > FILE_BYTES_MAX:
        raise BadUsers(f"the file is longer than {FILE_BYTES_MAX} bytes")
    users: dict[str, str] = {}
    for number, raw in enumerate(data.splitlines(), 1):
        line = raw.strip().decode("latin-1")
        if not line or line.startswith("#"):
            continue
        name, _, rest = line.partition(":")
        hashed = rest.partition(":")[0]  # a comment may follow
        if not _NAME.fullmatch(name):
            raise BadUsers(f"line {number} does not start with a user name of letters, digits and _.@+-")
        if problem := hash_problem(hashed):
            raise BadUsers(f"line {number} has {problem}")
        users.setdefault(name, hashed)  # as in Apache, the first counts
    if not 0 < len(users) <= USERS_MAX:
        raise BadUsers(f"the file must have 1 to {USERS_MAX} users")
    return users


def users_of(values: Mapping[str, bytes], *, seed: str) -> dict[str, str]:
    """Returns the password hash of each user of a secret. A plain password is salted from `seed`. Raises BadUsers."""
    for key in FILE_KEYS:
        if key in values:
            return parse_htpasswd(values[key])
    if "username" not in values or "password" not in values:
        raise BadUsers("it has neither the key auth or users, nor the keys username and password")
    # Files and `echo` end with a newline, which nobody can type into a browser.
    name, password = values["username"].rstrip(b"\r\n").decode("latin-1"), values["password"].rstrip(b"\r\n")
    if not _NAME.fullmatch(name):
        raise BadUsers("the user name is not made of letters, digits and _.@+-")
    if not 0 < len(password) <= PASSWORD_BYTES_MAX or b"\0" in password:
        raise BadUsers(f"the password must have 1 to {PASSWORD_BYTES_MAX} bytes, none of them zero")
    from passlib.hash import sha256_crypt  # only coordinators have it

    salt = hashlib.sha256(seed.encode()).hexdigest()[:16]
    return {name: sha256_crypt.using(rounds=_ROUNDS, salt=salt).hash(password)}
