"""Filters, sorts and pages the results of a search. A filter compares for equality; a cursor is an offset."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from cloudless.coordinator.rpc.gateway.foreign import Exchange
from cloudless.coordinator.workflows.compat.camunda.fields import Fields, body, unsupported
from cloudless.errors import InvalidArgument

Item: TypeAlias = dict[str, Any]

EXAMINED_MAX: Final = 10_000
LIMIT: Final = 100
LIMIT_MAX: Final = 1000


@dataclass(frozen=True, slots=True)
class Search:
    filter: Mapping[str, Any]
    sort: Sequence[tuple[str, bool]]  # True: descending
    offset: int
    limit: int

    def matches(self, item: Item) -> bool:
        """`candidateUser` looks into `candidateUsers`."""
        return all(
            item[name] == value if name in item else value in item[f"{name}s"] for name, value in self.filter.items()
        )

    async def answer(self, items: AsyncIterator[Item], *, ordered: bool = False) -> Item:
        """`ordered`: the items come in the wanted order."""
        found: list[Item] = []
        examined, more = 0, False
        async for item in items:
            if more := (examined := examined + 1) > EXAMINED_MAX:
                break
            if self.matches(item):
                found.append(item)
        if more and ((self.sort and not ordered) or len(found) < self.offset + self.limit):
            raise InvalidArgument(
                f"this search would examine more than {EXAMINED_MAX:,} items",
                reason="SearchTooWide",
                remedy="filter by process definition or process instance",
            )
        for name, descending in () if ordered else reversed(self.sort):
            found.sort(key=lambda item: _rank(name, item[name]), reverse=descending)
        page = found[self.offset : self.offset + self.limit]
        ends = [
            base64.b64encode(str(at).encode()).decode() if page else None
            for at in (self.offset, self.offset + len(page))
        ]
        totals = {"totalItems": len(found), "hasMoreTotalItems": more}
        return {"items": page, "page": {**totals, "startCursor": ends[0], "endCursor": ends[1]}}


def _rank(name: str, value: Any) -> tuple[bool, Any]:
    return value is None, 0 if value is None else int(value) if name.endswith("Key") else value


async def read(exchange: Exchange, sortable: Sequence[str], /, **filters: type) -> Search:
    request = await body(exchange, filter=dict, sort=list, page=dict)
    plain = {}
    for name, value in request.get("filter", {}).items():
        if name in filters and isinstance(value, dict) and list(value) != ["$eq"]:
            raise unsupported(f"an operator other than $eq in filter.{name}")
        plain[name] = value["$eq"] if name in filters and isinstance(value, dict) else value
    given = Fields(plain, "filter.", **filters)
    sort = []
    for each in request.each("sort", field=str, order=str):
        order = each.get("order", "ASC").upper()  # @camunda8/sdk sends `asc`
        if each.need("field") not in sortable or order not in ("ASC", "DESC"):
            raise unsupported(f"sorting by {each.need('field')} {each.get('order', 'ASC')}")
        sort.append((each.need("field"), order == "DESC"))
    wanted = {name: given.get(name) for name in filters if given.get(name) is not None}
    return Search(wanted, list(dict.fromkeys(sort)), *_page(request.get("page", {})))


def _page(tree: Any) -> tuple[int, int]:
    page = Fields(tree, "page.", limit=int, after=str, before=str, **{"from": int})
    limit, offset = page.get("limit", LIMIT), page.get("from", 0)
    if sum(page.get(name) is not None for name in ("from", "after", "before")) > 1:
        raise InvalidArgument("page can have only one of from, after and before", reason="BadValue")
    if cursor := page.get("after") or page.get("before"):
        try:
            offset = int(base64.b64decode(cursor[:40], validate=True))
        except ValueError:
            raise InvalidArgument("the cursor is not one of a search", reason="BadPageToken") from None
    if not 0 <= limit <= LIMIT_MAX or offset < 0:
        raise InvalidArgument(f"page.limit must be 0 to {LIMIT_MAX}, and page.from at least 0", reason="BadValue")
    return (max(0, offset - limit), min(limit, offset)) if page.get("before") else (offset, limit)


async def listed(exchange: Exchange, rpc: str, request: Any, field: str) -> AsyncIterator[Any]:
    """The items of every page of a list RPC."""
    paging = getattr(request, "options", request)
    while True:
        response = await exchange.call(rpc, request)
        for item in getattr(response, field):
            yield item
        if not response.next_page_token:
            return
        paging.page_token = response.next_page_token
