"""`upgrade`. test/integration/test_upgrade_ctl.py runs it against real coordinators."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from cloudless.ctl.commands.upgrade import command, report
from cloudless.testing.ctl import Ctl


def test_ctrl_c_says_that_the_upgrade_continues(ctl: Ctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "_start", Mock())
    monkeypatch.setattr(report, "follow", Mock(side_effect=KeyboardInterrupt))
    interrupted = ctl("upgrade", "--retry")
    assert (interrupted.code, "the upgrade continues" in interrupted.err) == (130, True)
