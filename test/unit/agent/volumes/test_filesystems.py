"""The real mkfs accepts every size that a manifest may state."""

from __future__ import annotations

import os
import subprocess

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.host import linux
from cloudless.testing.missing import missing

TIB = 2**40


@pytest.mark.parametrize(("kind", "dry_run"), [(filesystems.XFS, "-N"), (filesystems.EXT4, "-n")])
@pytest.mark.parametrize("size_bytes", [2**29, 2 * TIB - 2**20, 2 * TIB, 64 * TIB])
def test_every_size_can_be_formatted(kind: str, dry_run: str, size_bytes: int) -> None:
    if kind not in filesystems.available():
        missing(f"mkfs.{kind} is not on PATH")
    with open(linux.memory_file("image"), "wb") as image:  # sparse, and larger than a file on ext4 can be
        image.truncate(size_bytes)
        command = [*filesystems.format_command(kind, size_bytes), dry_run, f"/proc/{os.getpid()}/fd/{image.fileno()}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
