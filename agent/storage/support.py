"""Whether this device can run a storage process, found without importing its libraries."""

from __future__ import annotations

import functools
import importlib.util
from typing import Final

_MODULES: Final = ("aiohttp", "uvloop", "blake3", "anycrc", "xxhash", "pyeclib")


@functools.cache
def missing() -> str:
    """Why the device cannot run a storage process; empty if it can."""
    absent = [name for name in _MODULES if importlib.util.find_spec(name) is None]
    return f"these Python packages are not installed: {', '.join(absent)}" if absent else ""
