"""Records and restores the order of an XCom's keys, which becomes that of a table's columns. A step's output has sorted
keys, so the order travels beside it, as positions only: it holds no secret and needs no masking."""

from __future__ import annotations

import base64
import json
import zlib
from collections.abc import Iterator
from typing import Any

BYTES_MAX = 300  # rows with the same columns compress to far less; a failure's details have no room for more


def recorded(value: object) -> str:
    """Returns the order of the keys in a JSON value as a compact text, or "" if all are sorted."""
    orders = list(_orders(value))
    if all(order == sorted(order) for order in orders):
        return ""
    return base64.b64encode(zlib.compress(json.dumps(orders, separators=(",", ":")).encode(), 9)).decode()


def restored(value: Any, record: str) -> Any:
    """Returns the value with its keys in the recorded order. Raises ValueError if the record is not that of this
    value."""
    try:
        return _restored(value, iter(json.loads(zlib.decompress(base64.b64decode(record, validate=True)))))
    except zlib.error as error:
        raise ValueError(str(error)) from None


def _orders(value: object) -> Iterator[list[int]]:
    """Yields, for each nested dict, the sorted rank of each of its keys in their original order."""
    if isinstance(value, dict):
        ranks = {key: rank for rank, key in enumerate(sorted(value))}
        yield [ranks[key] for key in value]
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from _orders(item)


def _restored(value: object, orders: Iterator[list[int]]) -> object:
    """Returns a copy with each dict's keys in the recorded order; a mismatch raises ValueError."""
    if isinstance(value, list):
        return [_restored(item, orders) for item in value]
    if not isinstance(value, dict):
        return value
    keys, order = sorted(value), next(orders, None)
    if order is None or sorted(order) != list(range(len(keys))):
        raise ValueError("the keys have changed")
    return {keys[rank]: _restored(value[keys[rank]], orders) for rank in order}
