"""Splits a large protobuf message into chunks of whole fields, which can be parsed or written separately.

Parsing or writing 150 MB in one call holds the GIL for half a second. The wire format allows chunks, because a message
is the concatenation of its fields (https://protobuf.dev/programming-guides/encoding/#last-one-wins).
"""

import heapq
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, Final

_SORT_KEYS: Final = 2000  # keys sorted per call


def split(data: bytes, *, piece_bytes: int) -> Iterator[bytes]:
    """Splits `data` into chunks of whole fields, each of at least `piece_bytes` except the last. Raises ValueError if
    it is not a protobuf message."""
    size, at, start = len(data), 0, 0
    try:
        while at < size:
            wire_type = data[at] & 7
            while data[at] > 127:  # the rest of a long field number
                at += 1
            at += 1
            if wire_type == 2:
                length = data[at]
                if length > 127:
                    length, at = _varint(data, at)
                else:
                    at += 1
                at += length
            elif wire_type == 0:
                _, at = _varint(data, at)
            elif wire_type in _FIXED_BYTES:
                at += _FIXED_BYTES[wire_type]
            else:
                raise ValueError(f"wire type {wire_type} at offset {at}")
            if at - start >= piece_bytes:
                if at > size:
                    break
                yield data[start:at]
                start = at
    except IndexError:
        at = size + 1
    if at > size:
        raise ValueError("it ends inside a field")
    if start < size:
        yield data[start:]


_FIXED_BYTES: Final = {1: 8, 5: 4}


def _varint(data: bytes, at: int) -> tuple[int, int]:
    """Decodes the varint at the offset, and returns its value and the next offset."""
    value, shift = 0, 0
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 127) << shift
        if byte < 128:
            return value, at
        shift += 7
        if shift > 63:
            raise ValueError(f"a number of more than ten bytes at offset {at}")


def in_order[K](keys: Iterable[K]) -> Iterator[K]:
    """Sorts the keys in small runs and merges them: one sort of a million keys would hold the GIL too long."""
    remaining: Any = iter(keys)
    runs: list[Any] = []
    while run := sorted(islice(remaining, _SORT_KEYS)):
        runs.append(run)
    return iter(runs[0]) if len(runs) == 1 else heapq.merge(*runs)
