"""Provides the libraries for expressions, cel-expr-python and google-re2, also where they are not installed.

They are large, and cel-expr-python has no build for Python 3.15. Most commands leave expressions to the coordinator.
Those that work without a fabric borrow the libraries: RE2 is fetched, and CEL runs in a Python that has it.

remote  the part of the CEL library that Cloudless uses, forwarded to another process
server  the program of that process
"""

from __future__ import annotations

import contextlib
import importlib
from collections.abc import Iterator
from contextvars import ContextVar
from types import ModuleType
from typing import Any, Final

from cloudless.errors import FailedPrecondition
from cloudless.host.expression_libraries import server

_may_borrow: Final = ContextVar("may_borrow", default=False)


@contextlib.contextmanager
def borrowed() -> Iterator[None]:
    """Lets the block borrow a missing library on first use, which then stays available."""
    token = _may_borrow.set(True)
    try:
        yield
    finally:
        _may_borrow.reset(token)


def cel_environment(variables: tuple[str, ...], *, extended: bool) -> Any:
    """Returns an environment of the CEL library, as `server.environment` does. Raises ImportError."""
    try:
        return server.environment(variables, extended)
    except ImportError:
        if not _may_borrow.get():
            raise
    from cloudless.host.expression_libraries import remote

    return remote.Environment(remote.connect(), variables, extended)


def re2() -> ModuleType:
    """Raises ImportError."""
    if not _may_borrow.get():
        return importlib.import_module("re2")
    from cloudless.host import package_tools

    try:
        return package_tools.load("re2")
    except (FailedPrecondition, OSError) as error:
        raise ImportError(str(error)) from None
