"""Defines FEEL's functions of lists and contexts."""

from __future__ import annotations

from decimal import Decimal
from functools import cmp_to_key
from typing import Any

from cloudless.workflow.expressions.feel.builtin import builtin, require
from cloudless.workflow.expressions.feel.operators import equal
from cloudless.workflow.expressions.feel.values import DECIMAL, Function, whole
from cloudless.workflow.expressions.meter import Meter

builtin("count", "list:list")(lambda _, items: Decimal(len(items)))
builtin("is empty", "list:list")(lambda _, items: not items)
builtin("reverse", "list:list")(lambda _, items: items[::-1])
builtin("list contains", "list:list, element:any")(lambda meter, items, x: any(equal(e, x, meter) for e in items))


def _index(items: list[object], position: Decimal) -> int:
    """Converts a FEEL position, from 1 or negative from the end, into a Python index."""
    at = whole(position)
    require(0 < abs(at) <= len(items))
    return at - 1 if at > 0 else len(items) + at


@builtin("sublist", "list:list, start position:number, length:number?")
def _sublist(_meter: Meter, items: list[object], position: Decimal, length: Decimal | None = None) -> list[object]:
    require(length is None or length >= 0)
    return items[_index(items, position) :][: None if length is None else whole(length)]


@builtin("insert before", "list:list, position:number, newItem:any")
def _insert_before(_meter: Meter, items: list[object], position: Decimal, item: object) -> list[object]:
    at = _index(items, position)
    return [*items[:at], item, *items[at:]]


@builtin("remove", "list:list, position:number")
def _remove(_meter: Meter, items: list[object], position: Decimal) -> list[object]:
    """Returns a copy of the list without the item at the FEEL position."""
    at = _index(items, position)
    return items[:at] + items[at + 1 :]


@builtin("list replace", "list:list, position:number, newItem:any")
def _replace_at(_meter: Meter, items: list[object], position: Decimal, item: object) -> list[object]:
    at = _index(items, position)
    return [*items[:at], item, *items[at + 1 :]]


@builtin("list replace", "list:list, match:function, newItem:any")
def _replace_matching(_meter: Meter, items: list[object], match: Function, item: object) -> list[object]:
    return [item if _ask(match, old, item) else old for old in items]


def _ask(function: Function, first: object, second: object) -> bool:
    """Calls a FEEL function with two values, and returns its answer. Raises ValueError unless that is a boolean."""
    answer = function.call(first, second)
    require(type(answer) is bool)
    return bool(answer)


@builtin("append", "list:any*")
def _append(meter: Meter, arguments: list[object]) -> list[object]:
    """Returns a new list of the first argument's items followed by the other arguments."""
    require(len(arguments) > 1)
    return _concatenate(meter, [arguments[0], arguments[1:]])


@builtin("concatenate", "list:any*")
def _concatenate(meter: Meter, lists: list[object]) -> list[object]:
    """Joins the lists into a new one, taking a non-list as one item; null is an invalid argument."""
    result: list[Any] = []
    for part in lists:
        require(part is not None)
        items = part if type(part) is list else [part]
        meter.spend(1 + len(items) // 4)
        result += items
    return result


@builtin("index of", "list:list, match:any")
def _index_of(meter: Meter, items: list[object], match: object) -> list[Decimal]:
    """Returns all positions, counted from 1, at which the list has the value."""
    return [Decimal(at) for at, item in enumerate(items, 1) if equal(item, match, meter)]


def _groups(meter: Meter, items: list[object]) -> list[list[object]]:
    """Groups equal items, in order of first occurrence."""
    groups: list[list[Any]] = []
    candidates: dict[str, list[list[Any]]] = {}
    for item in items:
        key = item if type(item) is str else str(DECIMAL.normalize(item)) if type(item) is Decimal and item else ""
        meter.text(len(key))
        similar = candidates.setdefault(key, [])
        group = next((other for other in similar if equal(other[0], item, meter)), None)
        if group is None:
            similar.append(group := [])
            groups.append(group)
        group.append(item)
    return groups


builtin("distinct values", "list:list")(lambda meter, items: [group[0] for group in _groups(meter, items)])
builtin("duplicate values", "list:list")(lambda meter, items: [e[0] for e in _groups(meter, items) if len(e) > 1])
builtin("union", "list:any*")(lambda meter, lists: [group[0] for group in _groups(meter, _concatenate(meter, lists))])


@builtin("flatten", "list:list")
def _flatten(meter: Meter, items: list[Any]) -> list[Any]:
    result, todo = [], [items]
    while todo:
        if type(item := todo.pop()) is list:
            meter.spend(1 + len(item))
            todo += reversed(item)
        else:
            result.append(item)
    return result


@builtin("sort", "list:list, precedes:function")
def _sort(_meter: Meter, items: list[object], precedes: Function) -> list[object]:
    return sorted(items, key=cmp_to_key(lambda first, second: -_ask(precedes, first, second)))


@builtin("partition", "list:list, size:number")
def _partition(meter: Meter, items: list[object], size: Decimal) -> list[object]:
    """Splits the list into consecutive lists of `size` items, of which the last may be shorter."""
    step = whole(size)
    require(step > 0)
    meter.spend(len(items) // step)
    return [items[at : at + step] for at in range(0, len(items), step)]


@builtin("get value", "m:context, key:string")
@builtin("get value", "context:context, key:string")
def _get_value(_meter: Meter, context: dict[str, object], key: str) -> object:
    return context.get(key)


@builtin("get value", "context:context, keys:list")
def _get_nested(meter: Meter, value: Any, keys: list[Any]) -> object:
    """Returns the value at a path of keys, None if only the last is missing; other paths are invalid."""
    require(keys)
    for key in keys:
        require(type(value) is dict and type(key) is str)
        meter.text(len(key))
        value = value.get(key)
    return value


@builtin("get entries", "m:context")
@builtin("get entries", "context:context")
def _get_entries(meter: Meter, context: dict[str, object]) -> list[object]:
    meter.spend(len(context))
    return [{"key": key, "value": value} for key, value in context.items()]


@builtin("context", "entries:list")
def _context(meter: Meter, entries: list[Any]) -> dict[str, object]:
    """Builds a context from a list of entries with `key` and `value`."""
    result = {}
    for entry in entries:
        require(type(entry) is dict and type(entry.get("key")) is str and "value" in entry)
        meter.text(len(entry["key"]))
        require(entry["key"] not in result)
        result[entry["key"]] = entry["value"]
    return result


@builtin("context put", "context:context, keys:list, value:any")
def _put(meter: Meter, context: Any, keys: list[Any], value: Any, depth: int = 0) -> dict[str, object]:
    """Returns a copy of a context with the value set at a nested path of keys."""
    require(keys and type(keys[0]) is str and type(context) is dict)
    meter.spend((len(context) + len(keys)) // 4 + len(keys[0]) // 64)
    if len(keys) > 1:
        value = _put(meter, context.get(keys[0], {}), keys[1:], value, meter.descend(depth))
    return {**context, keys[0]: value}


builtin("context put", "context:context, key:string, value:any")(lambda _, old, key, value: {**old, key: value})


@builtin("context merge", "contexts:list...")
def _merge(meter: Meter, contexts: list[Any]) -> dict[str, Any]:
    """Returns a shallow merge of the contexts, in which later entries win."""
    result: dict[str, Any] = {}
    for context in contexts:
        require(type(context) is dict)
        meter.text(sum(16 + len(key) for key in context))
        result |= context
    return result
