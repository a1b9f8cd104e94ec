"""Lets a function with `functools.cache` in a script or notebook travel, and keep its cache in each worker.

Pickle sends such a function by its name, which a worker cannot import from `__main__`. A plain global variable is no
substitute: each task gets its own copy, and would load its model again.
"""

from __future__ import annotations

import functools
import secrets
import weakref
from collections.abc import Callable, Mapping
from typing import Any

import cloudpickle

_sent: weakref.WeakValueDictionary[str, Any] = weakref.WeakValueDictionary()
_keys: weakref.WeakKeyDictionary[Any, str] = weakref.WeakKeyDictionary()
_received: dict[str, Any] = {}  # never emptied, because the caches must outlive their tasks


def register() -> None:
    """Makes cloudpickle send these functions by value. It could not send them at all before."""
    cloudpickle.Pickler.dispatch_table[type(functools.cache(print))] = _reduce


def _reduce(cached: Any) -> Any:
    """Returns the pickle reduction of a cached function: by value if it is from `__main__`, and else by name."""
    if cached.__module__ != "__main__":
        return cached.__reduce__()
    key = _keys.setdefault(cached, secrets.token_hex(16))
    _sent[key] = cached
    # The function is the state, and not an argument, because it may refer to its own wrapper.
    return _wrapper, (key, cached.cache_parameters()), cached.__wrapped__, None, None, _set_function


def _wrapper(key: str, parameters: Mapping[str, Any]) -> Any:
    """Returns this process's cached wrapper for the key, and creates one without a function if there is none."""
    if (known := _sent.get(key) or _received.get(key)) is not None:
        return known

    def call(*arguments: Any, **keywords: Any) -> Any:
        return cached.__wrapped__(*arguments, **keywords)

    cached: Any = functools.lru_cache(**parameters)(call)
    _keys[cached] = key
    return _received.setdefault(key, cached)


def _set_function(cached: Any, function: Callable[..., Any]) -> None:
    """Copies a function's metadata onto a cached placeholder that does not have it yet."""
    if cached.__module__ == __name__:
        functools.update_wrapper(cached, function)
