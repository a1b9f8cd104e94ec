"""Frees the annotations of a daemon's functions, which only type checkers read.

Since Python 3.14, each annotated function has a second function that computes its annotations. A coordinator
has more than 12,000 of them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from importlib.machinery import SourceFileLoader
from types import FunctionType, ModuleType
from typing import Final

# Other libraries may read their functions' annotations at run time.
_PACKAGES: Final = frozenset({"cloudless", "aiohttp", "cryptography", "grpc", "prometheus_client", "structlog"})


@contextlib.contextmanager
def dropped() -> Iterator[None]:
    """Drops the annotations of the functions in the modules that the block imports. Classes keep theirs.

    Each module is handled as soon as it has run, so that the next one reuses the memory. Freeing it all at the end
    would only leave gaps between live objects.
    """
    execute = SourceFileLoader.exec_module

    def execute_and_drop(loader: SourceFileLoader, module: ModuleType) -> None:
        """Executes a module, and drops its functions' annotations if it is one of Cloudless's own."""
        execute(loader, module)
        if module.__name__.partition(".")[0] in _PACKAGES:
            for function in _functions(module):
                function.__annotate__ = None  # type: ignore[attr-defined,unused-ignore]

    SourceFileLoader.exec_module = execute_and_drop  # type: ignore[assignment,method-assign]
    try:
        yield
    finally:
        SourceFileLoader.exec_module = execute  # type: ignore[method-assign]


def _functions(module: ModuleType) -> Iterator[FunctionType]:
    """Yields the functions and methods that the module defines."""
    # `isinstance` would read an attribute of a lazy proxy, and so load it.
    members = list(vars(module).values())
    classes = [member for member in members if issubclass(type(member), type) and member.__module__ == module.__name__]
    for member in members + [attribute for cls in classes for attribute in vars(cls).values()]:
        function = member.fget if type(member) is property else member
        if type(function) is FunctionType and function.__module__ == module.__name__:
            yield function
