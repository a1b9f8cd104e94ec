"""Fixtures shared by the unit tests."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl


@pytest.fixture
def control(request: pytest.FixtureRequest) -> Iterator[Control]:
    """A real coordinator without nodes, which starts at its first use. An indirect parameter asks for several."""
    with Control(getattr(request, "param", 1)) as started:
        yield started


@pytest.fixture
def ctl(control: Control, tmp_path: Path) -> Ctl:
    """Runs command lines of cloudlessctl against `control`."""
    return Ctl(control, tmp_path)
