"""Provides `Map`, the persistent map that holds the replicated state: an update returns a new map and shares the rest.

Iteration order is arbitrary, so neither apply nor a snapshot may depend on it. A key must not be a class: rpds compares
keys with `key.__eq__(other)`, and panics.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, overload

from rpds import HashTrieMap

_ABSENT: Any = object()


class _Lookup[K, V]:
    __slots__ = ("_trie",)

    _trie: HashTrieMap[K, V]

    def __len__(self) -> int:
        return len(self._trie)

    def __contains__(self, key: object) -> bool:
        return key in self._trie

    def __getitem__(self, key: K) -> V:
        return self._trie[key]

    @overload
    def get(self, key: K, /) -> V | None: ...

    @overload
    def get[D](self, key: K, default: D, /) -> V | D: ...

    def get(self, key: K, default: object = None, /) -> object:
        return self._trie.get(key, default)


class Map[K, V](_Lookup[K, V], Mapping[K, V]):
    """Implements an immutable mapping. `set` and `delete` take O(log n) and return a new one."""

    __slots__ = ()

    def __init__(self, items: Mapping[K, V] | Iterable[tuple[K, V]] = ()) -> None:
        self._trie = HashTrieMap(dict(items))

    def __iter__(self) -> Iterator[K]:
        return iter(self.keys())

    def keys(self) -> list[K]:  # type: ignore[override]
        return [key for key, _ in self.items()]

    def values(self) -> list[V]:  # type: ignore[override]
        return [value for _, value in self.items()]

    def items(self) -> list[tuple[K, V]]:  # type: ignore[override]
        # The arguments that would rebuild the trie are its entries. Its iterators remove each entry from a copy as they
        # go, which takes 20 times as long.
        reduced: Any = self._trie.__reduce__()
        entries: list[tuple[K, V]] = reduced[1][0]
        return entries

    def set(self, key: K, value: V) -> Map[K, V]:
        # Callers detect changes by identity.
        return self if self._trie.get(key, _ABSENT) is value else _wrap(self._trie.insert(key, value))

    def delete(self, key: K) -> Map[K, V]:
        """Returns the map without the key. Raises KeyError."""
        return _wrap(self._trie.remove(key))

    def update(self, items: Mapping[K, V] | Iterable[tuple[K, V]]) -> Map[K, V]:
        return _wrap(self._trie.update(dict(items)))

    def mutate(self) -> MapMutation[K, V]:
        return MapMutation(self._trie)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Map):
            return NotImplemented
        if self._trie is other._trie:
            return True
        # The trie's own comparison treats an absent key as equal to one whose value is None.
        return len(self) == len(other) and all(
            (found := other.get(key, _ABSENT)) is value or found == value for key, value in self.items()
        )

    def __hash__(self) -> int:
        return hash(frozenset(self.items()))

    def __reduce__(self) -> tuple[object, ...]:
        return Map, (dict(self.items()),)

    def __repr__(self) -> str:
        return f"Map({dict(self.items())!r})"


class MapMutation[K, V](_Lookup[K, V]):
    """Collects a batch of changes to a `Map`. The original is not modified."""

    __slots__ = ()

    def __init__(self, trie: HashTrieMap[K, V]) -> None:
        self._trie = trie

    def set(self, key: K, value: V) -> None:
        self._trie = self._trie.insert(key, value)

    __setitem__ = set

    def __delitem__(self, key: K) -> None:
        self._trie = self._trie.remove(key)

    def finish(self) -> Map[K, V]:
        return _wrap(self._trie)


def _wrap[K, V](trie: HashTrieMap[K, V]) -> Map[K, V]:
    made: Map[K, V] = Map.__new__(Map)
    made._trie = trie
    return made
