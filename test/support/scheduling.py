"""Decides which tests share a pytest-xdist worker, and in which order they start."""

from __future__ import annotations

import zlib
from typing import Final

import pytest
from xdist.scheduler.loadgroup import LoadGroupScheduling

# Each takes minutes in one worker, so the others would wait for it if it started late.
_LONGEST: Final = (
    "test/integration/test_compose.py",
    "test/integration/test_install.py",
    "test/browser",
    "test/smoke",
    "test/sim/test_lifecycle_mutants.py",
)
# Many short files, which keep every worker busy until the end.
_LAST: Final = "test/unit"


class FileScheduling(LoadGroupScheduling):  # type: ignore[misc]
    """Keeps an `xdist_group` in one worker, and so each file that has none, whose module fixtures then run once."""

    def _split_scope(self, nodeid: str) -> str:
        return str(super()._split_scope(nodeid)).partition("::")[0]


def rank(item: pytest.Item) -> tuple[int, int]:
    """A sort key. The checksum mixes tests that compute with tests that wait. A group keeps its order."""
    if item.nodeid.startswith(_LONGEST):
        return 0, 0
    if item.nodeid.startswith(_LAST):
        return 2, 0
    group = item.get_closest_marker("xdist_group")
    return 1, zlib.crc32((str(group.args) if group else item.nodeid.partition("::")[0]).encode())
