"""Fixtures shared by the unit tests."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.testing.ctl import Ctl
from cloudless.testing.fake_control import FakeControl


@pytest.fixture
def control() -> Iterator[FakeControl]:
    """An empty in-memory coordinator."""
    with FakeControl() as started:
        yield started


@pytest.fixture
def ctl(control: FakeControl, tmp_path: Path) -> Ctl:
    """Runs command lines of cloudlessctl against `control`."""
    return Ctl(control, tmp_path)
