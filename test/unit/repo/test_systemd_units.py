"""The systemd units: systemd understands every line, and they stay as confined as docs/install.md says."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

from cloudless.testing.missing import missing, require_program

UNITS = Path(__file__).parents[3] / "deployments" / "systemd"


def analyze(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    if os.geteuid() != 0 and not Path("/run/systemd").is_dir():
        missing("root or a booted systemd: systemd-analyze needs /run/systemd")
    return subprocess.run([require_program("systemd-analyze"), *arguments], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("role", ["coordinator", "agent", "updater"])
def test_systemd_understands_every_line(role: str, tmp_path: Path) -> None:
    unit = tmp_path / f"cloudless-{role}.service"
    text, programs = re.subn(r"^ExecStart=\S+", "ExecStart=/bin/true", (UNITS / unit.name).read_text(), flags=re.M)
    assert programs == 1
    unit.write_text(text)
    done = analyze("verify", unit)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


# In tenths of systemd's exposure level, from 0 to 100. The agent runs as root and creates networks and mounts for
# containerd. Its unit explains why that gives 6.9.
@pytest.mark.parametrize(("role", "tenths"), [("coordinator", 15), ("agent", 69)])
def test_systemd_exposure_score(role: str, tenths: int) -> None:
    done = analyze("security", "--offline=true", f"--threshold={tenths}", UNITS / f"cloudless-{role}.service")
    assert done.returncode == 0, done.stdout.splitlines()[-1]


@pytest.mark.parametrize("role", ["coordinator", "agent"])
def test_the_boot_id_is_readable(role: str) -> None:
    """Without it, a coordinator takes a node on its own machine for a safe place for its copy."""
    assert not re.search(r"^ProcSubset=", (UNITS / f"cloudless-{role}.service").read_text(), flags=re.M)
