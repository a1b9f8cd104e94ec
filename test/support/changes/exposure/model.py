"""The user's files, and whom the user has asked to let in. It uses nothing of the planner."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.testing.changes.exposure.fabric import IN_OFFICE, OFFICE, OUTSIDE, Client, Fabric
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import Said

APP: Final = "shop"
STRANGER, COLLEAGUE, GUEST, PHONE, VIEWER = VISITORS = "stranger", "colleague", "guest", "phone", "viewer"
# The visitors of each audience that the user can choose.
AUDIENCES: Final[Mapping[str, frozenset[str]]] = {
    "anyone": frozenset(VISITORS),
    "office": frozenset({COLLEAGUE}),
    "guest": frozenset({GUEST}),
    "both": frozenset({GUEST, VIEWER}),
    "devices": frozenset({PHONE}),
    "nobody": frozenset(),
}
USERS: Final = {"guest": "guest", "both": "guest,viewer"}
SITES: Final = {"web": "web.test", "admin": "admin.test"}  # by service
DOMAIN: Final = "extra.test"  # in no file
HOSTS: Final = (*SITES.values(), DOMAIN)

Files = Mapping[str, str]  # the audience of each service


def compose_file(files: Files, release: int) -> str:
    def service(name: str, audience: str) -> dict[str, Any]:
        router = f"traefik.http.routers.{name}"
        labels = {f"{router}.rule": f"Host(`{SITES[name]}`)"} if audience != "nobody" else {}
        if audience == "office":
            labels |= {
                f"{router}.middlewares": name,
                f"traefik.http.middlewares.{name}.ipallowlist.sourcerange": OFFICE,
            }
        labels |= {"cloudless.dev/login-users": USERS[audience]} if audience in USERS else {}
        labels |= {"cloudless.dev/private": "true"} if audience == "devices" else {}
        return {"image": f"{name}:{release}", "expose": [80], "labels": labels}

    return f"name: {APP}\nservices: {json.dumps({name: service(name, each) for name, each in files.items()})}\n"


@dataclass
class Model:
    fabric: Fabric
    chance: random.Random
    log: Callable[[str], None]
    files: dict[str, str] = field(default_factory=lambda: dict.fromkeys(SITES, "nobody"))  # on the laptop
    deployed: dict[str, str] = field(default_factory=lambda: dict.fromkeys(SITES, "nobody"))  # of those, last
    revisions: list[Files] = field(default_factory=list)  # the files of each, as the console shows them
    release: int = 1
    is_down: bool = True
    allowed: dict[str, frozenset[str]] = field(default_factory=lambda: dict.fromkeys(HOSTS, frozenset()))  # at most
    seen: dict[str, frozenset[str]] = field(default_factory=lambda: dict.fromkeys(HOSTS, frozenset()))  # last got in
    promised: dict[str, frozenset[str]] = field(default_factory=dict)  # by this step: at least these get in
    clients: dict[str, Client] = field(
        default_factory=lambda: {STRANGER: Client(OUTSIDE), COLLEAGUE: Client(IN_OFFICE)}
    )
    removed: set[str] = field(default_factory=set)  # visitors whose credential has ended
    has_proxy: bool = False
    had_proxy: bool = False  # nobody has asked to lift its allow list
    phone_app: str = ""
    counts: Counter[str] = field(default_factory=Counter)

    async def ctl(self, *words: str) -> Said:
        done = await in_thread(self.fabric.c.admin_context, *words)
        return self.report(f"cloudlessctl {' '.join(words)}", Said(done.code == 0, done.out + done.err))

    def report(self, what: str, said: Said) -> Said:
        self.log(f"  {what}: {'ok' if said.is_applied else 'failed'}")
        for line in said.text.splitlines() if "invite" not in what and "access add" not in what else ():
            self.log(f"    {line}")
        return said

    def record(self, files: Files) -> None:
        """After a command that may have added a revision."""
        self.revisions += [dict(files)] * (self.fabric.user.revision - len(self.revisions))

    async def visitors(self, host: str) -> frozenset[str]:
        """Those who get in."""
        return frozenset([name for name, each in self.clients.items() if await self.fabric.gets_in(each, host)])

    def has(self, visitor: str) -> bool:
        return visitor in self.clients and visitor not in self.removed
