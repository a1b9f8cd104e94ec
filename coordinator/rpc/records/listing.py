"""Implements list RPCs for any `Collection`: label selectors, namespaces, pagination and id prefixes."""

import base64
import binascii
import hashlib
import heapq
import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Protocol

from cloudless.coordinator.core.link_index import INDEXED
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import Named, namespace_or_default
from cloudless.coordinator.rpc.backend import required
from cloudless.coordinator.rpc.call import Call
from cloudless.coordinator.rpc.records.collection import Collection, Key
from cloudless.coordinator.store.store import Snapshot
from cloudless.core.model import Role
from cloudless.core.syntax import selectors
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, NAME_LENGTH_MAX, is_dns_label
from cloudless.core.syntax.selectors import Selector
from cloudless.errors import InvalidArgument, NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, policy_pb2, secret_pb2


PAGE_SIZE_DEFAULT: Final = 500
PAGE_SIZE_MAX: Final = 1000
# A page also ends at this size, well below the message limit (4 MiB), because one object can have 256 KiB.
PAGE_BYTES_MAX: Final = 3 * 2**20
_NAMED_MAX: Final = 3  # maximum ids listed in one error


@dataclass(frozen=True, slots=True)
class Query[T]:
    """Holds the filters of a list or watch. `visible`: whether the caller asked for a namespace and may see it; always
    true for cluster-wide resources. `where`: the kind's own filter. `digest` binds page tokens to these filters."""

    selector: Selector
    visible: Callable[[str], bool]
    where: Callable[[T], bool]
    digest: str
    namespace: str = ""  # the only one that was asked for

    def matches(self, collection: Collection[T], state: State, item: T) -> bool:
        """Returns whether the item's namespace is visible, and it passes the filter and the selector."""
        return (
            self.visible(collection.namespace(item))
            and self.where(item)
            and self.selector.matches(collection.labels(state, item))
        )


@dataclass(frozen=True, slots=True)
class Page:
    """Holds one page, whose `items` are messages. Every page has the first page's `revision`, so a watch from that
    revision misses no change made while the pages were read."""

    items: tuple[Any, ...]
    next_page_token: str
    revision: int


class Paging(Protocol):
    """Describes `ListOptions`, or a list request with these fields of its own."""

    page_size: int
    page_token: str


def everything(_item: object) -> bool:
    return True


def query(
    call: Call,
    options: control_pb2.ListOptions | policy_pb2.ListPoliciesRequest | secret_pb2.ListSecretsRequest,
    *,
    where: Callable[[Any], bool] = everything,
    filters: str = "",
    role: Role = Role.VIEWER,
) -> Query[Any]:
    """Builds the query for `ListOptions`. `filters` encodes the kind's own filters, for the page token. Raises
    InvalidArgument (BadSelector)."""
    namespace = namespace_or_default(options.namespace)
    every = bool(options.all_namespaces)

    def visible(of: str) -> bool:
        # The caller's bindings are read each time: they may change while a watch is open.
        return not of or (call.caller.may(role, of) if every else of == namespace)

    encoded = json.dumps([options.label_selector, every or namespace, filters])
    return Query(
        selector=selectors.parse(options.label_selector),
        visible=visible,
        where=where,
        digest=hashlib.sha256(encoded.encode()).hexdigest()[:12],
        namespace="" if every else namespace,
    )


def cluster_wide(where: Callable[[Any], bool] = everything) -> Query[Any]:
    """Returns the query for a cluster-wide kind that has no labels."""
    return Query(selectors.EVERYTHING, lambda namespace: True, where, "")


def page_size(paging: Paging) -> int:
    """Returns the requested page size, or the default. Raises InvalidArgument (BadPageSize)."""
    if not 0 <= paging.page_size <= PAGE_SIZE_MAX:
        raise InvalidArgument(f"page_size must be 0 to {PAGE_SIZE_MAX}", reason="BadPageSize")
    return paging.page_size or PAGE_SIZE_DEFAULT


def page[T](
    collection: Collection[T], snapshot: Snapshot[State], query: Query[T], paging: Paging, render: Callable[[T], Any]
) -> Page:
    """Returns one page of rendered items, ordered by key. It has fewer than requested if the items are large.

    A later page is read from the present state, after the last key of the page before. Items created or removed
    meanwhile may or may not appear; all others appear exactly once.

    Raises InvalidArgument (BadPageToken, BadPageSize).
    """
    size, token = page_size(paging), paging.page_token
    revision, last = decode_token(token, collection, query.digest) if token else (snapshot.index, None)
    candidates = _matching(collection, snapshot.state, query, last)
    # nsmallest is stable, bounded by the page, and sorts no more than it returns.
    chosen = heapq.nsmallest(size + 1, candidates, key=lambda pair: pair[0])
    messages: list[Any] = []
    size_bytes = 0
    for _, item in chosen[:size]:
        message = render(item)
        size_bytes += message.ByteSize()
        if messages and size_bytes > PAGE_BYTES_MAX:
            break
        messages.append(message)
    next_token = ""
    if len(chosen) > len(messages):
        next_token = encode_token(collection, query.digest, revision, chosen[len(messages) - 1][0])
    return Page(tuple(messages), next_token, revision)


def _matching[T](collection: Collection[T], state: State, query: Query[T], last: Key | None) -> Iterator[tuple[Any, T]]:
    """Yields the key and item of each record that matches the query and sorts after `last`."""
    for item in _candidates(collection, state, query):
        key: Any = collection.key(item)
        if (last is None or key > last) and query.matches(collection, state, item):
            yield key, item


def _candidates[T](collection: Collection[T], state: State, query: Query[T]) -> Iterable[T]:
    """Returns the items that may match: only its members for a list of one app or project, and otherwise all."""
    records, kind = collection.table(state), INDEXED.get(collection.name, "")
    for term in query.selector.requirements if kind and query.namespace else ():
        if term.key in (APP, COMPOSE_PROJECT) and term.operator == "in" and len(term.values) == 1:
            names = state.links.find(kind, query.namespace, (term.key, term.values[0]))
            return (records[query.namespace, name] for name in names)
    return records.values()


def encode_token(collection: Collection[Any], digest: str, revision: int, last: Key) -> str:
    """Returns an opaque token for where the next page starts, for this kind and query."""
    fields = [collection.name, digest, revision, list(last) if isinstance(last, tuple) else last]
    return base64.urlsafe_b64encode(json.dumps(fields, separators=(",", ":")).encode()).decode().rstrip("=")


def decode_token(token: str, collection: Collection[Any], digest: str) -> tuple[int, Key]:
    """Returns the first page's revision and the previous page's last key. Raises InvalidArgument (BadPageToken)."""
    bad = InvalidArgument(
        "the page token was not issued for this list",
        reason="BadPageToken",
        remedy="start again without a page token; keep the filters the same from page to page",
    )
    try:
        fields = json.loads(base64.b64decode(token + "=" * (-len(token) % 4), altchars=b"-_", validate=True))
        name, issued_for, revision, last = fields
    except ValueError, TypeError, binascii.Error, RecursionError:
        raise bad from None
    # Tokens are unsigned, so reject any whose key does not fit the kind, or whose revision overflows an int64.
    if name != collection.name or issued_for != digest or type(revision) is not int or not 0 <= revision < 2**63:
        raise bad
    parts = [last] if collection.key_parts == 1 else last
    if not isinstance(parts, list) or len(parts) != collection.key_parts:
        raise bad
    if not all(isinstance(part, str) for part in parts):
        raise bad
    return revision, parts[0] if len(parts) == 1 else tuple(parts)


def exact[T](collection: Collection[T], state: State, text: str, *, namespace: str = "") -> T:
    """Returns the item whose id is exactly `text`. Use it for changes: a prefix may match another item once the
    intended item is deleted. Raises NotFound, whose remedy lists the ids with that prefix."""
    found = collection.table(state).get(text)
    if found is not None and collection.namespace(found) == namespace:
        return found
    if named := collection.named(state, namespace, text):
        return named[0]
    names = sorted(str(collection.key(item)) for item in _with_prefix(collection, state, text, namespace))
    shown = ", ".join(map(repr, names[:_NAMED_MAX])) + (" or another one" if len(names) > _NAMED_MAX else "")
    remedy = f"did you mean {shown}? Give its whole name" if names else ""
    raise not_found(collection.name, text, namespace, remedy=remedy)


def by_prefix[T](collection: Collection[T], state: State, text: str, *, namespace: str = "") -> T:
    """Returns the item whose id is `text`, or the only item with that id prefix. Use it only for reads. Raises
    NotFound, and InvalidArgument (AmbiguousPrefix)."""
    whole = collection.table(state).get(text)
    if whole is not None and collection.namespace(whole) == namespace:
        return whole
    named = collection.named(state, namespace, text)
    found = _with_prefix(collection, state, text, namespace) if named is None else named[:1]
    if len(found) == 1:
        return found[0]
    if found:
        names = sorted(str(collection.key(item)) for item in found)
        shown = ", ".join(names[:_NAMED_MAX]) + (", ..." if len(names) > _NAMED_MAX else "")
        raise InvalidArgument(
            f"{text!r} is a prefix of {len(names)} {collection.name}s: {shown}",
            reason="AmbiguousPrefix",
            remedy="give more of the id",
        )
    raise not_found(collection.name, text, namespace)


def _with_prefix[T](collection: Collection[T], state: State, text: str, namespace: str) -> list[T]:
    """Returns the namespace's items whose keys start with the text, or none for empty text."""
    table = collection.table(state).items() if text else ()
    return [item for key, item in table if key.startswith(text) and collection.namespace(item) == namespace]


def not_found(noun: str, name: str, namespace: str, *, reason: str = "", remedy: str = "") -> NotFound:
    """Returns the NotFound error for a resource. `reason` follows from the noun by default."""
    where = f" in namespace {namespace}" if namespace else ""
    return NotFound(
        f"{noun} {name!r} was not found{where}", reason=reason or f"{noun.capitalize()}NotFound", remedy=remedy
    )


def checked_key(noun: str, request: Named) -> tuple[str, str]:
    """Returns the request's namespace and name. Raises NotFound unless both are DNS labels, so that arbitrarily long
    text reaches neither the log nor the deduplication cache."""
    namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
    if not is_dns_label(namespace) or not is_dns_label(name):
        raise not_found(noun, name[:NAME_LENGTH_MAX], namespace[:NAME_LENGTH_MAX])
    return namespace, name
