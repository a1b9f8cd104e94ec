"""Defines the HTTP routes of RPCs, and looks them up by path."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from urllib.parse import unquote


@dataclass(frozen=True, slots=True)
class Route:
    """Maps an HTTP verb and path to an RPC. `method` is the gRPC name; `plain` is the content type of a response that
    is not JSON."""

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

    def parameters(self, variables: Mapping[str, str], query: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
        """Returns a request's parameters, in the order in which they are set."""
        return [*self.defaults.items(), *variables.items(), *query, *self.fixed]


@cache
def _pattern(path: str) -> re.Pattern[str]:
    """Compiles a path template to a regex with a named group for each `{parameter}`."""
    return re.compile(re.sub(r"\\\{(\w+)\\\}", r"(?P<\1>[^/:]+)", re.escape(path)))


def find_among(routes: Iterable[Route], path: str) -> dict[str, tuple[Route, dict[str, str]]]:
    """Returns the routes that match a raw (percent-encoded) path, by verb, each with its variables."""
    found = {}
    for route in routes:
        if match := _pattern(route.path).fullmatch(path):
            found[route.verb] = (route, {name: unquote(text) for name, text in match.groupdict().items()})
    return found
