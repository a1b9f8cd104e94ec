"""Matches HTTP requests to RPCs, by the routes in the `Method` declarations."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Final
from urllib.parse import parse_qsl, unquote

from cloudless.coordinator.rpc.registry import METHODS

_VERBS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")  # in the order of the Allow header


@dataclass(frozen=True, slots=True)
class Route:
    """`method` as gRPC names it; `plain` is the type of an answer that is not JSON."""

    verb: str
    path: str
    method: str
    plain: str
    defaults: Mapping[str, str]
    status: int = 200
    fixed: tuple[tuple[str, str], ...] = ()  # parameters that the route itself sets
    alias: bool = False  # the method has another route before it

    @property
    def variables(self) -> tuple[str, ...]:
        return tuple(re.findall(r"\{(\w+)\}", self.path))


def _routes() -> Iterator[Route]:
    for name, method in METHODS.items():
        for position, route in enumerate(() if method.http is None else (method.http, *method.http_also)):
            verb, address = route.split()
            path, _, query = address.partition("?")
            plain, fixed = method.http_content_type, tuple(parse_qsl(query))
            yield Route(verb, path, name, plain, method.http_defaults, method.http_status, fixed, position > 0)


ROUTES: Final = tuple(sorted(_routes(), key=lambda route: _VERBS.index(route.verb)))


@cache
def _pattern(path: str) -> re.Pattern[str]:
    return re.compile(re.sub(r"\\\{(\w+)\\\}", r"(?P<\1>[^/:]+)", re.escape(path)))


def find(path: str) -> dict[str, tuple[Route, dict[str, str]]]:
    """The calls at a path (as it stands in the request line) by verb, each with its variables."""
    found = {}
    for route in ROUTES:
        if match := _pattern(route.path).fullmatch(path):
            found[route.verb] = (route, {name: unquote(text) for name, text in match.groupdict().items()})
    return found
