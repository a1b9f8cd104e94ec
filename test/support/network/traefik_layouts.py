"""Seeded layouts for Traefik: its own project, and others whose labels have sound and unsound values."""

from __future__ import annotations

import random
from typing import Any, Final, NamedTuple

from cloudless.testing.network.translated_sites import HASH

_M: Final = "traefik.http.middlewares"
_SHARED: Final = {
    f"{_M}.near.ipallowlist.sourcerange": "127.0.0.0/8",
    f"{_M}.far.ipallowlist.sourcerange": "192.0.2.0/24",
    f"{_M}.sec.basicauth.users": f"al:{HASH}",
    f"{_M}.both.chain.middlewares": "near,sec",
    f"{_M}.gzip.compress": "true",
    f"{_M}.to-https.redirectscheme.scheme": "https",
}
FILE: Final = {
    "http": {
        "middlewares": {
            "far": {"ipAllowList": {"sourceRange": ["192.0.2.0/24"]}},
            "near": {"chain": {"middlewares": ["zip"]}},
            "zip": {"compress": {}},
        }
    }
}
_USED: Final = ("near", "far@docker", "sec", "both@docker", "gzip", "to-https", "far@file", "near@file")
_UNSOUND: Final = ("", "true", "false", "no", "yes", "1", "0", "T", "tRue", "true ", "on", "-1", "10", "1.5", "a,", ",")
# Each key, with sound values. % stands for the service's name, and a key that starts with a dot for its router.
_LABELS: Final = {
    ".entrypoints": ("web", "websecure", "web,websecure", "lan", "websecure-wg", "web, lan", "nowhere,websecure"),
    ".middlewares": (*_USED, "own-%", "near,own-%", "sec,far", "own-%", "own-%", "absent", "sec@file", "gzip, sec"),
    ".tls": ("true", "false"),
    ".priority": ("5",),
    ".service": ("%", "absent"),
    ".observability.metrics": ("false",),
    "traefik.docker.network": ("bridge",),
    "traefik.docker.lbswarm": ("false",),
    "traefik.enabled": ("true",),
    "traefik.http.services.%.loadbalancer.passhostheader": ("true", "false"),
    "traefik.http.services.%.loadbalancer.sticky.cookie": ("true",),
    "traefik.http.services.%.loadbalancer.sticky.cookie.secure": ("true",),
    "traefik.http.services.%.loadbalancer.server.prot": ("80",),
    "traefik.http.services.%.loadbalancer.healthcheck.followredirects": ("true",),
}
_OWN: Final = {
    "ipallowlist.sourcerange": ("127.0.0.1", "10.0.0.0/8", "10.0.0.0/8, 127.0.0.0/24", "127.0.0.1,"),
    "basicauth.users": (f"al:{HASH}",),
    "headers.stsseconds": ("60",),
    "headers.framedeny": ("true",),
    "ratelimit.average": ("0",),
    "retry.attempts": ("2",),
    "inflightreq.amount": ("100",),
    "compress": ("true",),
    "addprefix.prefix": ("/x",),
}


class Layout(NamedTuple):
    flags: list[str]  # without addresses and providers
    proxy_labels: dict[str, str]
    projects: dict[str, dict[str, dict[str, str]]]  # the labels of each service. Its host is NAME.test.


def layout(seed: int, *, projects: int) -> Layout:
    chance = random.Random(seed)
    flags = [f"--providers.docker.exposedByDefault={chance.choice(('true', 'false', 'false'))}"]
    flags += _some(chance, 0.3, "--providers.docker.constraints=Label(`zone`,`out`) || !LabelRegex(`zone`,`.+`)")
    flags += _some(chance, 0.5, "--entrypoints.websecure.http.tls=true")
    flags += _some(chance, 0.2, "--entrypoints.web.http.redirections.entrypoint.to=websecure")
    for entry in ("web", "websecure", "lan"):
        flags += _some(chance, 0.3, f"--entrypoints.{entry}.http.middlewares={_qualified(chance.choice(_USED[:5]))}")
        flags += _some(chance, 0.15, f"--entrypoints.{entry}.asDefault=true")
    own = _SHARED | dict(_some(chance, 0.9, ("traefik.enable", "true")))
    made = {
        f"p{n}": {f"s{n}{end}": _labels(chance, f"s{n}{end}") for end in "ab"[: 1 + n % 2]} for n in range(projects)
    }
    return Layout(flags, own, made)


def _qualified(name: str) -> str:
    return name if "@" in name else f"{name}@docker"


def _some(chance: random.Random, probability: float, item: Any) -> list[Any]:
    return [item] if chance.random() < probability else []


def _labels(chance: random.Random, name: str) -> dict[str, str]:
    def value(sound: tuple[str, ...]) -> str:
        return chance.choice(_UNSOUND if chance.random() < 0.15 else sound)

    labels = {".rule": "Host(`%.test`)"}
    labels |= _some(chance, 0.85, ("traefik.enable", value(("true",))))
    labels |= _some(chance, 0.3, ("zone", chance.choice(("in", "out"))))
    for key, sound in _LABELS.items():
        labels |= _some(chance, 0.45 if key in (".entrypoints", ".middlewares", ".tls") else 0.03, (key, value(sound)))
    for key in (
        chance.sample(sorted(_OWN), chance.choice((1, 1, 1, 2))) if "own" in labels.get(".middlewares", "") else ()
    ):
        labels[f"{_M}.own-%.{key}"] = value(_OWN[key])
    router = "traefik.http.routers.%"
    return {
        (router * (key[0] == ".") + key).replace("%", name): text.replace("%", name) for key, text in labels.items()
    }
