"""Reads the address and mount options of an NFS or SMB share, as mount(8), Docker and Kubernetes take them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.core.rules.host_access import normalized
from cloudless.core.storage.volume_locations import NFS, SMB
from cloudless.manifest.foreign.reading import Reader
from cloudless.resources.volume.location import option_problem

TYPES: Final = {"nfs": NFS, "nfs4": NFS, "cifs": SMB, "smb3": SMB}  # by the kernel's name
# They concern fstab or the mount program, or state a default.
_WITHOUT_EFFECT: Final = re.compile(
    r"rw|defaults|exec|atime|(no)?auto|(no)?users?|_netdev|nofail|[bf]g|x-.*|retry=.*|clientaddr=.*"
)
_ALIASES: Final = {"user": "username", "pass": "password", "dom": "domain", "workgroup": "domain", "ip": "addr"}
_OPTION: Final = re.compile(r"pass(?:word)?=(?:[^,]|,,)*|[^,]+")  # a doubled comma is part of a password


@dataclass(slots=True)
class Share:
    type: str
    server: str = ""
    path: str = ""
    read_only: bool = False
    secret: str = ""
    options: list[str] = field(default_factory=list)
    login: dict[str, str] = field(default_factory=dict, repr=False)  # the values for a Secret

    def spec(self) -> dict[str, Any]:
        """Returns the `share` field of a Volume manifest."""
        stated = {"options": self.options, "secret": self.secret, "readOnly": self.read_only}
        return {"type": self.type, "server": self.server, "path": self.path} | {k: v for k, v in stated.items() if v}


def at_address(kind: str, text: str) -> Share:
    """Parses SERVER:/EXPORT or //SERVER/SHARE into a share. The server may be left to the option `addr`."""
    if kind == SMB:
        server, _, path = text.replace("\\040", " ").replace("\\", "/").lstrip("/").partition("/")
    else:
        server, _, path = text.partition(":/") if ":/" in text else ("", "", text)
    return Share(kind, server.strip("[]"), normalized(f"/{path}"))


def add_options(share: Share, texts: Iterable[str], source: Reader, key: str) -> None:
    """Adds mount options to a share, and reports their problems at `key`. No message quotes an option beside a
    password, of which it may be a part."""
    options = [part if part.startswith("pass") else part.strip() for text in texts for part in _OPTION.findall(text)]
    is_secret = any(option.lstrip().startswith("pass") or "%" in option for option in options)
    for option in options:
        name, equals, value = option.partition("=")
        name = _ALIASES.get(name, name) if equals else name
        if name == "addr" and value:
            share.server = value.strip("[]")
        elif share.type == SMB and equals and name in ("username", "password", "domain"):
            share.login[name] = value.replace(",,", ",")
        elif option == "ro":
            share.read_only = True
        elif option in ("suid", "dev"):
            source.translation.warn(source.place(key), source.below(key), f"ignored in part: it is mounted no{option}")
        elif name in ("credentials", "cred"):
            source.refuse(
                key, "a credentials file is not read", "write username= and password=, which go into a Secret"
            )
        elif _WITHOUT_EFFECT.fullmatch(option):
            continue
        elif problem := option_problem(share.type, option):
            hidden = ("one of the mount options is not allowed", "remove it; double each comma in a password")
            source.refuse(key, *(hidden if is_secret else (problem, "remove it")))
        else:
            share.options.append(option)
    user, percent, password = share.login.get("username", "").partition("%")
    if "username" in share.login:
        share.login |= {"username": user.replace("/", "\\")} | ({"password": password} if percent else {})
    if not share.login.get("password"):  # a guest, or a login whose Secret is named elsewhere
        share.options += [f"{name}={value}" for name, value in share.login.items() if value]
        share.login = {}
