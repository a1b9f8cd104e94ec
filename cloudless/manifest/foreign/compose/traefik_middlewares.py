"""Reads the middlewares of a Traefik router. Anything not known to be harmless is refused."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.ingress_annotations import PROTECT, UNPROTECTED
from cloudless.manifest.foreign.reading import Translation
from cloudless.resources.ingress import passwords

Settings: TypeAlias = dict[str, tuple[str, At]]  # the labels of one router, service or middleware, after its name

USES_MAX: Final = 64  # per router, including chains
_HARMLESS: Final = re.compile(
    r"(compress|retry|errors|circuitbreaker|contenttype)(\..*)?|buffering\.(mem.*|retryexpression|maxresponsebodybytes)"
    r"|basicauth\.removeheader|stripprefix\.forceslash|redirectscheme\.port|ip(allow|white)list\.rejectstatuscode"
    r"|headers\.(accesscontrol.*|addvaryheader|customrequestheaders\.x-forwarded-(proto|ssl))"
)
_REROUTING: Final = re.compile(r"(addprefix|replacepath(regex)?|redirectregex|stripprefixregex|grpcweb)\..*")


@dataclass(slots=True)
class Effects:
    redirects: bool = False
    users: str = ""  # an htpasswd file
    realm: str = ""
    networks: tuple[str, ...] = ()
    body_bytes: int = 0
    prefixes: tuple[str, ...] = ()
    obstacle: str = ""  # why the routes would not work

    @property
    def protection(self) -> tuple[str, tuple[str, ...], int]:
        return self.users, self.networks, self.body_bytes


def listed(text: str) -> tuple[str, ...]:
    return tuple(each.strip() for each in text.split(",") if each.strip())


def own_name(reference: str) -> str:
    return reference.lower().removesuffix("@docker").removesuffix("@swarm")


def effects_of(translation: Translation, names: str, at: At, defined: Mapping[str, Settings]) -> Effects:
    effects, waiting = Effects(), list(listed(names))
    for _ in range(USES_MAX):
        if not waiting:
            break
        name = waiting.pop(0)
        if (settings := defined.get(own_name(name))) is None:
            what = f"the middleware {name[:60]!r} is not defined in these labels: {UNPROTECTED}"
            translation.report(at, "", what, "define it with labels in this project, or remove it")
            continue
        translation.count(at, *(value for value, _ in settings.values()), values=len(settings))
        for key, (value, place) in settings.items():
            if key == "chain.middlewares":
                waiting[:0] = listed(value)
            elif problem := _apply(effects, key, value):
                translation.report(place, "", *problem)
            elif _HARMLESS.fullmatch(key):
                translation.warn(place, "", f"ignored: the routes are served without {key[:80]}")
        # Traefik rejects such a middleware, and its routers with it.
        for kind, needed in (("basicauth", "users"), ("ipallowlist", "sourcerange"), ("ipwhitelist", "sourcerange")):
            if any(key.startswith(kind) for key in settings) and not any(f"{kind}.{needed}" in key for key in settings):
                translation.report(at, "", f"the middleware {name[:60]!r} has no {needed}", f"set {kind}.{needed}")
    if waiting:
        translation.report(at, "", f"the router has more than {USES_MAX} middlewares", "check its chains for a cycle")
    return effects


def _apply(effects: Effects, key: str, value: str) -> tuple[str, str] | None:
    """The problem and its remedy, if the setting is refused."""
    match key:
        case "basicauth.users":
            users = "".join(f"{user}\n" for user in listed(value))
            if effects.users not in ("", users):
                return "the router asks for a password twice", "keep one basicauth middleware"
            effects.users = users
            try:
                passwords.parse_htpasswd(users.encode(errors="replace"))
            except passwords.BadUsers as error:
                return f"the users are not valid: {error}", "write the output of `htpasswd -nB NAME`, with each $ as $$"
        case "basicauth.realm":
            effects.realm = re.sub(r"[^ !#-\[\]-~]", "", value)[:128]
        case "ipallowlist.sourcerange" | "ipwhitelist.sourcerange":
            if not listed(value) or effects.networks not in ((), listed(value)):
                return "the allow list is empty, or the router's second one", "give the router one list of networks"
            effects.networks = listed(value)
        case "buffering.maxrequestbodybytes":
            if not re.fullmatch("[0-9]{1,15}", value):
                return f"{value[:40]!r} is not a number of bytes", "write digits only"
            effects.body_bytes = min(filter(None, (effects.body_bytes, int(value))), default=0)
        case "stripprefix.prefixes":
            effects.obstacle = "it strips prefixes twice" if effects.prefixes else effects.obstacle
            effects.prefixes = listed(value)
        case "redirectscheme.scheme" if value.lower() == "https":
            effects.redirects = True
        case "headers.sslredirect":
            effects.redirects |= value.lower() == "true"
        case "redirectscheme.permanent":
            pass  # redirects are always permanent
        case _ if _REROUTING.fullmatch(key) or key == "redirectscheme.scheme":
            effects.obstacle = f"{key.partition('.')[0]} is not supported"
        case _ if not _HARMLESS.fullmatch(key):
            return f"{key[:80]}: {UNPROTECTED}", PROTECT
    return None
