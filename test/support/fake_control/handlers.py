"""Helpers shared by the handlers of `FakeControl`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import grpc

from cloudless.core.syntax import selectors
from cloudless.errors import CloudlessError, InvalidArgument, NotFound
from cloudless.identity.channel import ERROR_TRAILER, REASON_TRAILER, REMEDY_TRAILER

if TYPE_CHECKING:
    from cloudless.testing.fake_control.control import FakeControl

NOW_MS: Final = 1_800_000_000_000


def refuse(context: Any, error: CloudlessError) -> None:
    """Ends a call as the coordinator does."""
    trailers: list[tuple[str, str | bytes]] = [(ERROR_TRAILER, error.code), (REASON_TRAILER, error.reason)]
    if error.remedy:
        trailers.append((REMEDY_TRAILER, error.remedy.encode()))
    context.set_trailing_metadata(tuple(trailers))
    context.abort(grpc.StatusCode[error.grpc_status], error.message)


class Handlers:
    """Lookup and pagination for the handlers of all services."""

    _c: FakeControl

    def _page(self, rows: list[Any], options: Any) -> tuple[list[Any], str]:
        start = int(options.page_token or 0)
        end = start + min(options.page_size or 500, self._c.page_size_max)
        return rows[start:end], str(end) if end < len(rows) else ""


def visible(options: Any, namespace: str, labels: Any) -> bool:
    if not options.all_namespaces and namespace != (options.namespace or "default"):
        return False
    return selectors.parse(options.label_selector).matches(dict(labels))


def exact(table: dict[str, Any], text: str, kind: str) -> Any:
    """Looks up the exact name, as the coordinator does for writes."""
    if text not in table:
        names = ", ".join(repr(key) for key in sorted(table) if text and key.startswith(text))
        remedy = f"did you mean {names}? Give its whole name" if names else ""
        raise NotFound(f"{kind} {text!r} was not found", reason=f"{kind.capitalize()}NotFound", remedy=remedy)
    return table[text]


def by_prefix(table: dict[str, Any], text: str, kind: str) -> Any:
    found = [key for key in table if key == text] or [key for key in table if key.startswith(text)]
    if not found:
        raise NotFound(f"{kind} {text!r} was not found", reason=f"{kind.capitalize()}NotFound")
    if len(found) > 1:
        raise InvalidArgument(f"{text!r} is a prefix of {len(found)} {kind}s", reason="AmbiguousPrefix")
    return table[found[0]]


def copy(message: Any) -> Any:
    copy = type(message)()
    copy.CopyFrom(message)
    return copy
