"""`cloudlessctl dev`: the fabric of `make demo`, wherever Cloudless is installed."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.ctl.commands import dev
from cloudless.dev import demo
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition
from cloudless.release import checkout
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl


def test_dev_execs_the_demo_program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Signals therefore reach the demo program directly."""
    ran = []
    monkeypatch.setattr(os, "execv", lambda program, line: ran.append((program, line)))
    with Control() as control:
        Ctl(control, tmp_path)("dev", "up", "--coordinators", "3")
    assert ran == [(sys.executable, [sys.executable, "-m", "cloudless.dev.demo", "up", "--coordinators", "3"])]


def test_dev_without_the_daemons_explains_how_to_install_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dev, "find_spec", lambda package: None if package == "psutil" else object())
    with Control() as control:
        shown = Ctl(control, tmp_path)("dev", "up")
    assert "this installation has no agent" in shown.err
    assert f"pip install -e '{checkout.find()}[coordinator,agent,ctl]'" in shown.err


@pytest.mark.parametrize("name", ["web.yaml", "web-process.yaml"])
def test_demo_is_part_of_the_package(name: str) -> None:
    assert (demo.HERE / name).read_text().startswith("#")


def test_second_up_waits_for_reconnecting_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a coordinator restart, the running agents need a moment to reconnect."""
    away = [FailedPrecondition("node desk is not connected")] * 2

    def ctl(_fabric: LocalFabric, *line: str) -> str:
        if away:
            raise away.pop()
        return " ".join(line)

    monkeypatch.setattr(LocalFabric, "ctl", ctl)
    demo.import_image(LocalFabric(tmp_path, tag="t"), tmp_path / "web.tar")
    assert not away


@pytest.mark.parametrize("reached", [0, 6])
def test_second_up_keeps_changes_to_the_workload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], reached: int
) -> None:
    """This holds even if the changes break it, because they are the user's."""
    ran = []

    def ctl(_fabric: LocalFabric, *line: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        ran.append(line[0])
        assert not check
        return subprocess.CompletedProcess(line, reached, "", "error: not available\n" if reached else "")

    monkeypatch.setattr(LocalFabric, "get", lambda *_: [{"metadata": {"name": "web"}}])
    monkeypatch.setattr(LocalFabric, "ctl", ctl)
    demo.run_web(LocalFabric(tmp_path, tag="t"), demo.HERE / "web.yaml", demo.Progress())
    assert ran == ["wait"]
    told = capsys.readouterr().out
    assert "workload/web: exists, left unchanged" in told
    assert "to reset it: cloudlessctl apply -f " in told
    assert ("error: not available" in told) == bool(reached)


def test_interrupted_up_explains_how_to_continue(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupted(_coordinators: int) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr(demo, "up", interrupted)
    monkeypatch.setattr(sys, "argv", ["demo", "up"])
    assert demo.main() == 130
    assert "run the same command to resume" in capsys.readouterr().err
