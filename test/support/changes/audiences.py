"""Whom the user has asked to let in, by way into the web server. It uses nothing of the planner."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.testing.changes.sites import IN_OFFICE, OFFICE, OUTSIDE, Visitor

STRANGER, COLLEAGUE, GUEST, PHONE, VIEWER = "stranger", "colleague", "guest", "phone", "viewer"
EVERYBODY: Final = frozenset({STRANGER, COLLEAGUE, GUEST, PHONE, VIEWER})
NOBODY: Final[frozenset[str]] = frozenset()
# The visitors of each audience that the user can choose.
AUDIENCES: Final[Mapping[str, frozenset[str]]] = {
    "anyone": EVERYBODY,
    "office": frozenset({COLLEAGUE}),
    "guest": frozenset({GUEST}),
    "both": frozenset({GUEST, VIEWER}),
    "devices": frozenset({PHONE}),
    "nobody": NOBODY,
}
_USERS: Final = {"guest": "guest", "both": "guest,viewer"}
SITE: Final = "web.test"  # the files route it
DOMAIN: Final = "extra.test"  # it is in no file
HOSTS: Final = (SITE, DOMAIN)
PORT: Final = "the published port"


def labels_of(audience: str) -> dict[str, str]:
    """Returns the labels of a Compose service that route SITE to it."""
    router = "traefik.http.routers.web"
    labels = {f"{router}.rule": f"Host(`{SITE}`)"} if audience != "nobody" else {}
    if audience == "office":
        labels |= {f"{router}.middlewares": "web", "traefik.http.middlewares.web.ipallowlist.sourcerange": OFFICE}
    labels |= {"cloudless.dev/login-users": _USERS[audience]} if audience in _USERS else {}
    return labels | ({"cloudless.dev/private": "true"} if audience == "devices" else {})


def flags_of(audience: str) -> list[str]:
    """Returns the flags of `domain add`."""
    flags = {"anyone": ["--anyone"], "office": ["--network", OFFICE], "devices": ["--devices"]}
    return flags.get(audience) or ["--user", _USERS[audience]]


@dataclass
class Audiences:
    visitors: dict[str, Visitor] = field(
        default_factory=lambda: {STRANGER: Visitor(OUTSIDE), COLLEAGUE: Visitor(IN_OFFICE)}
    )
    removed: set[str] = field(default_factory=set)  # visitors whose credential has ended
    allowed: dict[str, frozenset[str]] = field(default_factory=lambda: dict.fromkeys((*HOSTS, PORT), NOBODY))  # at most
    seen: dict[str, frozenset[str]] = field(default_factory=lambda: dict.fromkeys(HOSTS, NOBODY))  # who got in last
    by_hand: dict[str, frozenset[str]] = field(default_factory=dict)  # by host, from `domain add`
    guards: set[str] = field(default_factory=set)  # the hosts whose restriction also holds for other ways to the data
    agreed: set[str] = field(default_factory=set)  # the ways around them to which the user has agreed, once for all
    overruled: str = ""  # the audience in the user's files, if SITE has got another one since
    is_overruled_in_console: bool = False
    may_not_answer: bool = False  # a command has said that a domain has lost its service
    has_proxy: bool = False
    had_proxy: bool = False  # nobody has asked to lift its allow list
    is_phone_of_app: bool = False

    def has(self, visitor: str) -> bool:
        return visitor in self.visitors and visitor not in self.removed

    def granted(self, audience: str, *, has_port: bool) -> dict[str, frozenset[str]]:
        """Returns whom a deployment of such files may let in, by way. Beside a restriction that was set by hand, files
        admit nobody who has no way in yet."""
        asked = {SITE: NOBODY if audience == self.overruled else AUDIENCES[audience], PORT: NOBODY}
        asked[PORT] = EVERYBODY if has_port else NOBODY
        inside = NOBODY.union(*self.allowed.values(), *self.by_hand.values())
        # Files that state the restriction themselves may also state a way around it.
        guards = self.guards - {SITE} if AUDIENCES[audience] == self.by_hand.get(SITE) else self.guards
        granted = {
            way: wanted & inside if guards - {way} and way not in self.agreed else wanted
            for way, wanted in asked.items()
        }
        granted[SITE] |= self.by_hand.get(SITE, NOBODY)
        return granted

    def consent(self, audience: str, *, has_port: bool) -> None:
        """The user has added --allow-wider to such files, or has approved a commit that said so."""
        self.agreed |= {way for way, is_stated in ((SITE, audience != "nobody"), (PORT, has_port)) if is_stated}
        if self.overruled and audience not in ("anyone", "nobody"):  # the restriction of the files replaces it
            self.guards.discard(SITE)
        self.allowed |= {SITE: EVERYBODY, PORT: EVERYBODY}
        self.overruled = ""
