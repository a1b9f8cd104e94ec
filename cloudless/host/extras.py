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
def hidden(*packages: str) -> Iterator[None]:
    """Makes these packages look uninstalled to the imports in the block, except those that are imported already."""
    absent = [package for package in packages if package not in sys.modules]
    sys.modules.update(dict.fromkeys(absent))  # type: ignore[arg-type]
    try:
        yield
    finally:
        for package in absent:
            del sys.modules[package]
