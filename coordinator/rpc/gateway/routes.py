"""Matches HTTP requests to RPCs, by the routes in the `Method` declarations."""

from collections.abc import Iterator
from typing import Final
from urllib.parse import parse_qsl

from cloudless.coordinator.rpc.registry import METHODS
from cloudless.transcoding.routes import Route, find_among

_VERBS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")  # in the order of the Allow header


def _routes() -> Iterator[Route]:
    """Yields a route for each HTTP binding, primary or additional, of every declared method."""
    for name, method in METHODS.items():
        for position, route in enumerate(() if method.http is None else (method.http, *method.http_also)):
            verb, address = route.split()
            path, _, query = address.partition("?")
            plain, fixed = method.http_content_type, tuple(parse_qsl(query))
            yield Route(verb, path, name, plain, method.http_defaults, method.http_status, fixed, position > 0)


ROUTES: Final = tuple(sorted(_routes(), key=lambda route: _VERBS.index(route.verb)))


def find(path: str) -> dict[str, tuple[Route, dict[str, str]]]:
    """Returns the routes that match the path, with their path variables, by HTTP verb."""
    return find_among(ROUTES, path)
