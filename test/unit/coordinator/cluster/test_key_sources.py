"""Every source of the external master key, and its failures."""

from __future__ import annotations

import base64
import os
from pathlib import Path

import pytest

from cloudless.config import kinds
from cloudless.coordinator.cluster import key_sources
from cloudless.errors import FailedPrecondition

KEY = bytes(range(32))
TEXT = base64.b64encode(KEY).decode()
SALT = b"0123456789abcdef"


async def check(source: str, directory: Path, *, timeout_ms: int = 60_000) -> bytes:
    material = await key_sources.read(source, data_dir=directory / "data", trust_domain="home", timeout_ms=timeout_ms)
    return material.root_key(SALT).check


async def test_all_sources_and_spellings_of_one_key_agree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KEY", TEXT)
    for name, content in {"raw": KEY, "hex": KEY.hex().encode() + b"\n", "home": TEXT.encode()}.items():
        (tmp_path / name).write_bytes(content)
    command = f"""command:sh -c 'cat "$0/$CLOUDLESS_TRUST_DOMAIN"' {tmp_path}"""
    sources = ("env:KEY", f"file:{tmp_path}/raw", f"file:{tmp_path}/hex", command)
    assert {(await check(source, tmp_path)).hex()[:16] for source in sources} == {"3fc583b4bb97ab3c"}


async def test_a_passphrase_keeps_its_key_across_releases(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PHRASE", "correct horse battery staple\n")
    assert (await check("passphrase-env:PHRASE", tmp_path)).hex()[:16] == "e7ed618b8900099d"


@pytest.mark.parametrize(
    ("source", "cause"),
    [
        ("file:{}/absent", "No such file"),
        ("file:{}/fifo", "not a regular file"),
        ("file:{}/data/key", "inside the data directory"),
        ("file:{}/password", "did not give 32 bytes"),
        ("passphrase-file:{}/short", "shorter than 12"),
        ("env:NO_SUCH_KEY", "not set"),
        ("command:{}/absent", "cannot be run"),
        ("command:sh -c 'echo hunter2; exit 3'", "status 3"),
        ("command:echo hunter2", "did not give 32 bytes"),
        ("command:true", "printed nothing"),
        ("command:yes hunter2", "more than 4096 bytes"),
    ],
)
async def test_a_failure_names_its_cause_and_no_value(tmp_path: Path, source: str, cause: str) -> None:
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "password").write_text("hunter2!" * 4)
    (tmp_path / "short").write_text("hunter2")
    with pytest.raises(FailedPrecondition, match=cause) as raised:
        await check(source.format(tmp_path), tmp_path)
    assert "hunter2" not in str(raised.value)


async def test_a_command_that_hangs_times_out(tmp_path: Path) -> None:
    with pytest.raises(FailedPrecondition, match="no key within"):
        await check("command:sh -c 'sleep 600 & wait'", tmp_path, timeout_ms=100)


@pytest.mark.parametrize(
    "text", [TEXT, f"env:{TEXT}", f"env:a{KEY.hex()}", f"passphrase:{TEXT}", "command:'a", "file:"]
)
def test_a_bad_setting_is_refused_without_repeating_it(text: str) -> None:
    with pytest.raises(ValueError, match=r"use file:PATH|name of a variable|quotation") as raised:
        kinds.KEY_SOURCE.check(text)
    assert TEXT not in str(raised.value)
