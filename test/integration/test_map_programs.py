"""A real program of conda-forge in a batch, under containerd, proot and the sandbox of processes."""

from __future__ import annotations

import wave
from pathlib import Path

import pytest

from cloudless.errors import FailedPrecondition
from cloudless.testing import conda_mirror

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

SHM = ("--shm-size", "96Mi", "--allow-unsandboxed")  # with these, the phone runs the built-in image under proot


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", conda_mirror.alias())
    with wave.open("a.wav", "w") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(1600))


@pytest.mark.parametrize(("node", "flags"), [("server", SHM), ("phone", ()), ("phone", SHM)])
def test_a_program_goes_along_and_items_cannot_change_it(pool, node, flags):
    script = 'sox {} {.}.flac && ! touch "$CONDA_PREFIX/bin/spoilt" && { df -k /dev/shm || true; }'
    pool.map("a.wav", "--with", "sox", "--results", "out", "-l", f"node={node}", *flags, "--", script)
    assert Path("out/a.wav/a.flac").read_bytes().startswith(b"fLaC")
    assert "spoilt" in Path("out/a.wav/stderr").read_text()
    assert node != "server" or " 98304 " in Path("out/a.wav/stdout").read_text()


def test_a_program_comes_unasked_and_an_unknown_one_leaves_no_batch(pool):
    out, _ = pool.map("a.wav", "--retries", "0", "-l", "node=server", "--", "soxi", "-r", "{}")
    assert out == "8000\n"
    _, said = pool.map("a.wav", "--with", "sox=0.0.1", "--", "soxi", status=FailedPrecondition.exit_code)
    assert "conda-forge has no package sox" in said
    assert pool.fabric.get("workflows") == []
