"""Defines uptime monitors, whose requests neither wake a sleeping service nor keep it awake."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.fields import Declarations
from cloudless.core.quick import quick_frozen
from cloudless.core.syntax.host_names import parse_network
from cloudless.core.violations import Violation

LABEL: Final = "cloudless.dev/monitors"  # also an annotation
SCHEMA: Final = 18
ENTRIES_MAX: Final = 64  # of each list
# Parts of the User-Agent headers of monitors, which no browser sends.
KNOWN_USER_AGENTS: Final = (
    "Better Stack",
    "Better Uptime",
    "Blackbox Exporter",
    "Blackbox-Exporter",
    "Checkly",
    "check_http/",
    "cron-job.org",
    "FreshpingBot",
    "Gatus/",
    "HetrixTools",
    "Pingdom.com_bot",
    "Site24x7",
    "StatusCake",
    "updown.io",
    "Uptime-Kuma/",
    "UptimeRobot/",
)
_PATH: Final = re.compile(r"/(?:(?![?#])[!-~]){0,511}")
_USER_AGENT: Final = re.compile(r"[ -~]{3,128}")


@quick_frozen
class IngressMonitors:
    paths: tuple[str, ...] = ()
    user_agents: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    known: bool | None = None  # None: the default of the ingress


DOCS: Final[Declarations] = {
    IngressMonitors: {
        "paths": "Whole paths that only monitors request, such as /health.",
        "user_agents": "Parts of the User-Agent header, in any case.",
        "addresses": "Client addresses or networks.",
        "known": (
            "Whether well-known monitors such as Uptime Kuma and UptimeRobot are exempt too. When left out they are, "
            "unless the ingress was created before release 0.3."
        ),
    }
}


def effective(stated: IngressMonitors | None, *, known_by_default: bool) -> IngressMonitors | None:
    """Returns the monitors with the default of `known` filled in, or None if no request is exempt."""
    stated = stated or IngressMonitors()
    known = known_by_default if stated.known is None else stated.known
    found = IngressMonitors(stated.paths, stated.user_agents, stated.addresses, known)
    return found if known or found.paths or found.user_agents or found.addresses else None


def from_label(text: str) -> dict[str, object]:
    """Converts a value of `LABEL` to the manifest field. Its entries are told apart by their form."""
    lists: dict[str, list[str]] = {}
    found: dict[str, object] = {}
    for entry in filter(None, map(str.strip, text.split(","))):
        if entry.lower() in ("known", "true", "none", "false"):
            found["known"] = entry.lower() in ("known", "true")
        else:
            is_address = parse_network(entry) is not None or re.fullmatch(r"[0-9./]+", entry)
            key = "paths" if entry.startswith("/") else "addresses" if is_address else "userAgents"
            lists.setdefault(key, []).append(entry)
    return found | lists


def validate_monitors(monitors: IngressMonitors | None) -> Iterator[Violation]:
    if monitors is None:
        return
    lists = (
        ("paths", monitors.paths, _PATH.fullmatch, "write a path without a query, such as /health"),
        ("userAgents", monitors.user_agents, _USER_AGENT.fullmatch, "use 3 to 128 ASCII characters"),
        ("addresses", monitors.addresses, _is_network, "write it as 192.0.2.7 or 192.0.2.0/24"),
    )
    for name, entries, is_valid, remedy in lists:
        if len(entries) > ENTRIES_MAX:
            yield Violation(f"spec.monitors.{name}", f"{len(entries)} are too many", f"use at most {ENTRIES_MAX}")
        for at, entry in enumerate(entries[:ENTRIES_MAX]):
            if not is_valid(entry):
                yield Violation(f"spec.monitors.{name}[{at}]", f"{entry[:60]!r} is not valid", remedy)


def _is_network(text: str) -> bool:
    return "%" not in text and parse_network(text) is not None
