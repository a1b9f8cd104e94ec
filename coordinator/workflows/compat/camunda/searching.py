"""Filters, sorts and pages the results of a search. A cursor is an offset."""

import base64
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from cloudless.coordinator.rpc.gateway.foreign import Exchange
from cloudless.coordinator.workflows.compat.camunda import conditions, keys
from cloudless.coordinator.workflows.compat.camunda.conditions import Condition
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, Fields, body, unsupported
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.values import json_values

type Item = dict[str, Any]

EXAMINED_MAX: Final = 10_000
LIMIT: Final = 100
LIMIT_MAX: Final = 1000


@dataclass(frozen=True, slots=True)
class Search:
    conditions: Sequence[Condition]
    sort: Sequence[tuple[str, bool]]  # True: descending
    offset: int
    limit: int
    variables: Mapping[str, Sequence[tuple[str, Sequence[Condition]]]]  # by filter: names, with conditions on values

    @property
    def filter(self) -> dict[str, Any]:
        """Returns the fields that must have exactly one value, with those values. A list RPC can select by them."""
        single = (test for test in self.conditions if test.operator in ("$eq", "$in") and len(test.operand) == 1)
        return {test.field: next(iter(test.operand)) for test in single}

    def names(self, *fields: str) -> bool:
        """Returns whether a condition is about one of these fields."""
        return any(test.field in fields for test in self.conditions)

    def admits(self, field: str, value: Any) -> bool:
        return all(test.holds(value) for test in self.conditions if test.field == field)

    def without(self, *fields: str) -> Search:
        return replace(self, conditions=[test for test in self.conditions if test.field not in fields])

    def matches(self, item: Item) -> bool:
        """Returns whether the item meets all conditions. A singular field such as `candidateUser` looks into its
        plural."""
        return all(test.holds(item[test.field if test.field in item else f"{test.field}s"]) for test in self.conditions)

    def variable_names(self) -> list[str]:
        return sorted({name for listed in self.variables.values() for name, _ in listed})

    def has_variables(self, field: str, scopes: Iterable[Mapping[str, Any]]) -> bool:
        """Returns whether each variable of that filter has its value in one of the scopes. Values compare as JSON
        text."""
        scopes = list(scopes)
        for name, wanted in self.variables.get(field, ()):
            values = [json_values.encode(scope[name]) for scope in scopes if name in scope]
            if not any(all(test.holds(value) for test in wanted) for value in values or (None,)):
                return False
        return True

    async def answer(self, items: AsyncIterator[Item], *, ordered: bool = False) -> Item:
        """Filters, sorts and pages the items into a response body. `ordered` means that they already come in the wanted
        order."""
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
                remedy="filter by process definition, process instance or state",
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


def run_in(search: Search) -> int:
    """Returns the run id that the filter's `processInstanceKey` names, or 0."""
    key = search.filter.get("processInstanceKey")
    return 0 if key is None else keys.number(key, "filter.processInstanceKey")


def _rank(name: str, value: Any) -> tuple[bool, object]:
    """Returns a sort key that puts `None` last and compares `...Key` fields as numbers."""
    return value is None, 0 if value is None else int(value) if name.endswith("Key") else value


async def read(exchange: Exchange, sortable: Sequence[str], /, **filters: type) -> Search:
    """Parses a search request. `filters` gives each filter's type; one of type `list` is a filter of variables."""
    request = await body(exchange, filter=dict, sort=list, page=dict)
    stated = {name: value for name, value in request.get("filter", {}).items() if value is not None}
    if stated.get("tenantId") in ({"$eq": TENANT}, {"$in": [TENANT]}):
        del stated["tenantId"]
    Fields({name: value for name, value in stated.items() if name not in filters}, "filter.")  # refuses them
    wanted: list[Condition] = []
    variables = {}
    for name in (known for known in filters if known in stated):
        if filters[name] is list:
            variables[name] = list(map(_variable, Fields({name: stated[name]}, "filter.", **{name: list}).get(name)))
        else:
            wanted += conditions.read(name, stated[name], filters[name], "filter.")
    sort = []
    for entry in request.each("sort", field=str, order=str):
        order = entry.get("order", "ASC").upper()  # @camunda8/sdk sends `asc`
        if entry.need("field") not in sortable or order not in ("ASC", "DESC"):
            raise unsupported(f"sorting by {entry.need('field')} {entry.get('order', 'ASC')}")
        sort.append((entry.need("field"), order == "DESC"))
    return Search(wanted, list(dict.fromkeys(sort)), *_page(request.get("page", {})), variables)


def _variable(stated: Any) -> tuple[str, list[Condition]]:
    """Parses a variable filter into the variable's name and the conditions on its value."""
    operators = isinstance(stated, dict) and isinstance(stated.get("value"), dict)
    given = Fields(stated, "a filter of variables: ", name=str, value=dict if operators else str)
    return given.need("name"), list(conditions.read("value", given.need("value"), str, "a filter of variables: "))


def _page(tree: Any) -> tuple[int, int]:
    """Parses the `page` object into an offset and a limit."""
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
    """Yields the items of every page of a list RPC."""
    paging = getattr(request, "options", request)
    while True:
        response = await exchange.call(rpc, request)
        for item in getattr(response, field):
            yield item
        if not response.next_page_token:
            return
        paging.page_token = response.next_page_token
