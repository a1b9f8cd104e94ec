"""Postpones modules that a library imports unconditionally and a short command rarely uses.

`importlib.util.LazyLoader` cannot do this: a later `import` statement reads the module's spec, which loads it.
"""

from __future__ import annotations

import contextlib
import importlib
import sys
import threading
from collections.abc import Iterator
from types import ModuleType
from typing import Final

_replacing: Final = threading.Lock()


class _Deferred(ModuleType):
    def __getattr__(self, attribute: str) -> object:
        """Removes the proxy, imports the real module, and returns its attribute."""
        _remove_proxy(self.__name__)
        return getattr(importlib.import_module(self.__name__), attribute)


@contextlib.contextmanager
def deferred(*names: str) -> Iterator[None]:
    """Within the block, importing one of these modules gives a proxy. The real import runs on first attribute access.

    The block must not import their submodules, or a module would be executed twice.
    """
    for name in names:
        sys.modules.setdefault(name, _Deferred(name))
    try:
        yield
    finally:
        for name in names:
            _remove_proxy(name)


def _remove_proxy(name: str) -> None:
    """Removes a module from `sys.modules` if it is still a deferred proxy."""
    with _replacing:
        if isinstance(sys.modules.get(name), _Deferred):
            del sys.modules[name]
