"""Reads the facts for `find_problems` with the list RPCs, which coordinators of every version have."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.methods import Unary
from cloudless.ctl.app import App
from cloudless.errors import CloudlessError
from cloudless.problems.model import SOURCES, Facts, Source

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

_PAGE_SIZE: Final = 500


def read_facts(
    app: App, coordinators: Sequence[control_pb2.GetStatusResponse], namespace: str | None
) -> tuple[Facts, dict[str, CloudlessError]]:
    """Returns the facts, and the error of each field that could not be read. `namespace` None: all."""
    found: dict[str, Any] = {}
    unread: dict[str, CloudlessError] = {}
    for source in SOURCES:
        try:
            found[source.field] = _read(app, source, namespace)
        except CloudlessError as error:
            unread[source.field] = error
            if error.retryable:
                break  # each of the others would wait as long
    return Facts(app.clock.now_ms(), coordinators, **found), unread


def _read(app: App, source: Source, namespace: str | None) -> Any:
    """Calls the source's RPC, and returns the items of its pages, or the response if it is no list."""
    items: list[Any] = []
    token, pages = "", 0
    method: Unary[Any, Any] = getattr(rpc, source.method)
    while True:
        request = source.request(method.request, namespace=namespace, page_size=_PAGE_SIZE, page_token=token)
        response = method(app.client, request)
        if not source.items:
            return response
        items += getattr(response, source.items)
        token, pages = response.next_page_token, pages + 1
        if not token or pages == source.pages_max:
            return items
