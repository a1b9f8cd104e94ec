"""Reports missing optional dependencies. Each daemon has an extra with its own name."""

from __future__ import annotations

import contextlib
import shlex
import sys
from collections.abc import Iterator


@contextlib.contextmanager
def required(extra: str) -> Iterator[None]:
    """Wraps the imports of the daemon `cloudless-EXTRA`. If a third-party package is missing, raises SystemExit
    (status 1) with one line that names the extra."""
    try:
        yield
    except ModuleNotFoundError as error:
        package = (error.name or "").partition(".")[0]
        if package in ("", "cloudless") or package in sys.stdlib_module_names:
            raise  # a damaged installation, which no extra repairs
        raise SystemExit(
            f"cloudless-{extra}: the extra [{extra}] is not installed (no module {package}); "
            f"run: {shlex.quote(sys.executable)} -m pip install 'cloudless[{extra}]'"
        ) from None


@contextlib.contextmanager
def hidden(package: str) -> Iterator[None]:
    """Makes a package look uninstalled to the imports in the block, unless it is imported already."""
    if package in sys.modules:
        yield
        return
    sys.modules[package] = None  # type: ignore[assignment]
    try:
        yield
    finally:
        del sys.modules[package]
