"""Reads query parameters and bodies as Airflow does, and filters, orders and pages the rows of small lists."""

import fnmatch
import operator
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from cloudless.coordinator.rpc.gateway.foreign import Exchange
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, invalid, unsupported

LIMIT_DEFAULT: Final = 50
PAGING: Final = ("limit", "offset")
LIMIT_MAX: Final = 100  # a larger one is lowered to it, as in Airflow
ORDERS_MAX: Final = 10
VALUES_MAX: Final = 32  # of one parameter
TEXT_CHARS_MAX: Final = 256
ALL: Final = "~"

type Parser = Callable[[str, str], Sequence[Any]]  # from a parameter's name and one of its values

_BOOLEANS: Final = dict.fromkeys(("true", "1", "yes", "on"), True) | dict.fromkeys(("false", "0", "no", "off"), False)
_is_integer = re.compile(r"[+-]?\d{1,9}", re.ASCII).fullmatch


def text(_: str, value: str) -> list[str]:
    """Parses a text parameter by returning it unchanged in a list of one."""
    return [value]


def integer(name: str, value: str) -> list[int]:
    """Returns the parameter as a list of one integer, or raises Airflow's validation error."""
    if not _is_integer(value):
        raise invalid("query", name, "int_parsing", "Input should be a valid integer, of at most 9 digits")
    return [int(value)]


def boolean(name: str, value: str) -> list[bool]:
    """Returns the parameter as a list of one boolean, or raises Airflow's validation error."""
    if value.lower() not in _BOOLEANS:
        raise invalid("query", name, "bool_parsing", "Input should be a valid boolean, unable to interpret input")
    return [_BOOLEANS[value.lower()]]


def seconds(name: str, value: str) -> list[int]:
    """Parses a number of seconds, and returns it in milliseconds as a one-element list."""
    try:
        return [max(-(2**62), min(round(float(value) * 1000), 2**62))]
    except ValueError, OverflowError:
        raise invalid("query", name, "float_parsing", "Input should be a valid number") from None


def time_ms(where: str, name: str, value: str) -> int:
    """Parses an ISO 8601 time, in UTC if it has no zone, into epoch milliseconds, or refuses it."""
    try:
        found = datetime.fromisoformat(value)
        return round((found if found.tzinfo else found.replace(tzinfo=UTC)).timestamp() * 1000)
    except ValueError, OverflowError:
        raise invalid(where, name, "datetime_from_date_parsing", "Input should be a valid datetime or date") from None


def instant(name: str, value: str) -> list[int]:
    """Returns the ISO 8601 query parameter as a list of one time in epoch milliseconds."""
    return [time_ms("query", name, value)]


def one_of(*choices: str, none: bool = False) -> Parser:
    """Returns a parser that accepts only the choices, and with `none` maps "none" or "no_status" to None."""

    def parse(name: str, value: str) -> list[str | None]:
        if none and value in ("none", "no_status"):
            return [None]
        if value not in choices:
            raise Refusal(422, f"Invalid value for {name}. Valid values are {', '.join(choices)}")
        return [value]

    return parse


def _alternatives(_: str, value: str) -> list[str]:
    """Splits a pattern at `|`. `~` gives the empty pattern, which matches everything."""
    return [""] if value == ALL else [term.strip() for term in value.split("|") if term.strip()] or [value]


class Filter(NamedTuple):
    field: str
    operator: str
    parse: Parser


class Condition(NamedTuple):
    """Tests a field. It holds if it does for any of its values."""

    field: str
    operator: str
    values: list[Any]


def equal(field: str, parse: Parser = text, *, name: str = "") -> dict[str, Filter]:
    """Returns the filter for a parameter that a field must equal."""
    return {name or field: Filter(field, "eq", parse)}


def ranges(*fields: str, parse: Parser = instant) -> dict[str, Filter]:
    """Returns the `_gt`, `_gte`, `_lt` and `_lte` filters of the fields."""
    return {f"{field}_{end}": Filter(field, end, parse) for field in fields for end in ("gt", "gte", "lt", "lte")}


def patterns(*fields: str) -> dict[str, Filter]:
    """Returns the `_pattern` and `_prefix_pattern` filters of the fields."""
    kinds = {"pattern": "like", "prefix_pattern": "prefix"}
    return {f"{field}_{name}": Filter(field, kind, _alternatives) for field in fields for name, kind in kinds.items()}


def _like(value: str, pattern: str) -> bool:
    """Returns whether the value contains the SQL LIKE pattern, ignoring case."""
    glob = "".join({"%": "*", "_": "?"}.get(char, f"[{char}]" if char in "*?[" else char) for char in pattern)
    return fnmatch.fnmatchcase(value.lower(), f"*{glob.lower()}*")  # unlike a plain regex, it does not backtrack


_TESTS: Final[Mapping[str, Callable[[Any, Any], bool]]] = {
    "gt": operator.gt,
    "gte": operator.ge,
    "lt": operator.lt,
    "lte": operator.le,
    "like": _like,
    "prefix": str.startswith,
}


def _holds(condition: Condition, value: object) -> bool:
    """Returns whether the value, or for `eq` any entry of a list, meets any operand of the condition."""
    if condition.operator == "eq":
        return any(entry in condition.values for entry in (value if isinstance(value, list) else [value]))
    return value is not None and any(_TESTS[condition.operator](value, operand) for operand in condition.values)


def single(exchange: Exchange, name: str, parse: Parser, default: Any) -> Any:
    """Returns the parsed last value of a query parameter, or `default`."""
    return parse(name, exchange.query.getall(name)[-1])[0] if name in exchange.query else default


@dataclass(frozen=True, slots=True)
class Query:
    conditions: list[Condition]
    order: list[str]  # fields; a leading minus reverses one
    limit: int
    offset: int

    def page(self, rows: Sequence[Mapping[str, Any]]) -> tuple[list[Mapping[str, Any]], int]:
        """Filters and sorts the rows, and returns the page and the number of all matches. Ties keep their order, in the
        direction of the first field."""
        found = [row for row in rows if all(_holds(test, row[test.field]) for test in self.conditions)]
        if self.order[0].startswith("-"):
            found.reverse()
        for name in reversed(self.order):
            field = name.removeprefix("-")
            found.sort(key=lambda row: (row[field] is not None, row[field]), reverse=name != field)
        return found[self.offset : self.offset + self.limit], len(found)


@dataclass(frozen=True, slots=True)
class Listing:
    """Describes the parameters of one list. `orders` are the values of `order_by`, the default first; `aliases` maps
    some of them to the field that they sort by."""

    filters: Mapping[str, Filter]
    orders: tuple[str, ...]
    aliases: Mapping[str, str] | None = None

    @property
    def names(self) -> tuple[str, ...]:
        return ("limit", "offset", "order_by", *self.filters)

    def read(self, exchange: Exchange) -> Query:
        """Parses the request's filters, order, limit and offset into a query."""
        conditions = []
        for name, (field, test, parse) in self.filters.items():
            given = exchange.query.getall(name, [])
            values = [parsed for value in (given if test == "eq" else given[-1:]) for parsed in parse(name, value)]
            if len(values) > VALUES_MAX or any(len(value) > TEXT_CHARS_MAX for value in given):
                raise unsupported("query", name, f"give at most {VALUES_MAX} values of {TEXT_CHARS_MAX} characters")
            if values:
                conditions.append(Condition(field, test, values))
        limit, offset = _count(exchange, "limit", LIMIT_DEFAULT), _count(exchange, "offset", 0)
        return Query(conditions, self.order(exchange), min(limit, LIMIT_MAX), offset)

    def order(self, exchange: Exchange) -> list[str]:
        """Returns the validated `order_by` fields with aliases resolved; `-` marks descending order."""
        names, order = exchange.query.getall("order_by", [self.orders[0]]), []
        if len(names) > ORDERS_MAX:
            raise Refusal(400, f"Ordering with more than {ORDERS_MAX} parameters is not allowed.")
        for name in names:
            if (bare := name.removeprefix("-")) not in self.orders:
                raise Refusal(400, f"Ordering with '{bare}' is disallowed or the attribute does not exist on the model")
            order.append(name.removesuffix(bare) + (self.aliases or {}).get(bare, bare))
        return order


def page_of(exchange: Exchange, name: str, items: Sequence[Any]) -> dict[str, Any]:
    """Returns the response body of a list that takes only PAGING."""
    limit, offset = min(_count(exchange, "limit", LIMIT_DEFAULT), LIMIT_MAX), _count(exchange, "offset", 0)
    return {name: items[offset : offset + limit], "total_entries": len(items)}


def _count(exchange: Exchange, name: str, default: int) -> int:
    """Reads a query parameter that is a non-negative integer."""
    if exchange.query.get(name) == "":  # airflowctl sends this for an option that was left out
        return default
    if (value := int(single(exchange, name, integer, default))) < 0:
        raise invalid("query", name, "greater_than_equal", "Input should be greater than or equal to 0")
    return value


_TYPE_NAMES: Final = {bool: "bool", int: "int", str: "string", dict: "dict", list: "list"}


async def body(
    exchange: Exchange,
    types: Mapping[str, type],
    *,
    required: Collection[str] = (),
    fixed: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Validates the JSON body, and returns its fields of `types` that are not null. `fixed` has the fields that Airflow
    knows and this API supports with only one value: clients send their defaults."""
    return fields_of(await exchange.json(), types, required=required, fixed=fixed or {})


def fields_of(
    given: Mapping[str, object], types: Mapping[str, type], *, required: Collection[str], fixed: Mapping[str, object]
) -> dict[str, Any]:
    """Validates an object as `body` does, and returns its fields that are not null."""
    for name in required:
        if name not in given:
            raise invalid("body", name, "missing", "Field required")
    for name, value in given.items():
        if name not in types and name not in fixed:
            raise invalid("body", name, "extra_forbidden", "Extra inputs are not permitted")
        if value is not None and name in fixed and value != fixed[name]:
            raise unsupported("body", name)
        if name in types and not isinstance(value, types[name]) and (value is not None or name in required):
            kind = _TYPE_NAMES[types[name]]
            raise invalid("body", name, f"{kind}_type", f"Input should be a valid {kind}")
    return {name: value for name, value in given.items() if name in types and value is not None}
