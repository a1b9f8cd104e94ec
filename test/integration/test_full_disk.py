"""An agent must start on a full disk, so that it can stop the replica that fills it."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest

from cloudless.identity.spiffe import NODE
from cloudless.testing.identity import Fabric

pytestmark = pytest.mark.timeout(300)

# Every file write fails, for any user. Directories can still be created.
FULL = "ulimit -f 0; trap '' XFSZ; exec \"$@\""


def start(data: Path, *, until: str, full: bool) -> tuple[int, Sequence[str]]:
    """Runs an agent until it logs `until`, and stops it gracefully. Returns its exit status and log lines."""
    program = [sys.executable, "-m", "cloudless.agent.main", "--data-dir", str(data), "--coordinators", "127.0.0.1:1"]
    settings = ["--runtime-names", "process", "--metrics-listen", "", "--log-format", "json"]
    argv = ["/bin/sh", "-c", FULL if full else 'exec "$@"', "sh", *program, *settings]
    with subprocess.Popen(argv, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as agent:
        assert agent.stderr is not None
        late = threading.Timer(60, agent.kill)
        late.start()
        try:
            lines = []
            for line in agent.stderr:
                lines.append(line)
                if until in line:
                    agent.send_signal(signal.SIGTERM)
            return agent.wait(), lines
        finally:
            late.cancel()
            agent.kill()


@pytest.mark.parametrize("first", [True, False], ids=["first", "again"])
def test_agent_starts_and_stops_on_a_full_disk(tmp_path: Path, first: bool) -> None:
    data = tmp_path / "agent"
    Fabric(tmp_path / "ca").member(NODE, "n1").save(data / "identity")
    if not first:
        assert start(data, until="session.connect", full=False)[0] == 0
    code, lines = start(data, until="session.connect", full=True)
    text = "".join(lines)
    assert "agent.started" in text, text
    assert code == 0, text
    assert "Traceback" not in text


def test_unusable_data_directory_gives_a_clear_error(tmp_path: Path) -> None:
    data = tmp_path / "agent"
    Fabric(tmp_path / "ca").member(NODE, "n1").save(data / "identity")
    (data / "journal").touch()
    code, lines = start(data, until="session.connect", full=False)
    assert code == 1
    assert lines[-1].startswith("cloudless-agent: FileExists: ")
    assert str(data / "journal") in lines[-1]
