"""Checks whether this device can run a storage process, without importing its libraries."""

import functools
import importlib.util
from typing import Final

_MODULES: Final = ("aiohttp", "uvloop", "blake3", "anycrc", "xxhash", "pyeclib")


@functools.cache
def missing() -> str:
    """Returns the reason why the device cannot run a storage process, or "" if it can."""
    absent = [name for name in _MODULES if importlib.util.find_spec(name) is None]
    return f"these Python packages are not installed: {', '.join(absent)}" if absent else ""
