"""`image import` of what the real gzip, xz and zstd write, from files, pipes and standard input."""

from __future__ import annotations

import functools
import hashlib
import os
import random
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

import pytest

from cloudless.ctl.commands.image import source as image_source
from cloudless.errors import InvalidArgument
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl
from cloudless.testing.missing import missing

CONTENT = random.Random(1).randbytes(600_000) + bytes(1_000_000)
FORMATS = ("gzip", "xz", "zstd")


@functools.cache
def compressed(command: str, content: bytes = CONTENT) -> bytes:
    if not shutil.which(command.split()[0]):
        missing(f"{command.split()[0]} is not installed")
    return subprocess.run([*command.split(), "-c"], input=content, capture_output=True, check=True).stdout


def imported(control: Control) -> dict[str, list[str]]:
    return dict(control.script.uploads)


def on_both(content: bytes = CONTENT) -> dict[str, list[str]]:
    return {node: [hashlib.sha256(content).hexdigest()] for node in ("n1", "n2")}


@pytest.fixture(autouse=True)
def _two_nodes(control: Control, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    control.add_node("n1")
    control.add_node("n2")
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("command", ["gzip", "xz -1", "zstd", "zstd --long", "pzstd -p2", "xz -1 -T2 --block-size=64k"])
def test_the_format_is_recognised_by_content(ctl: Ctl, control: Control, command: str) -> None:
    Path("web.tar").write_bytes(compressed(command))
    assert ctl("image", "import", "web.tar").code == 0
    assert imported(control) == on_both()


@pytest.mark.parametrize(("command", "padding"), [("gzip", b""), ("xz", b""), ("xz", bytes(8)), ("zstd", b"")])
def test_concatenated_streams_are_one_file(ctl: Ctl, control: Control, command: str, padding: bytes) -> None:
    Path("web").write_bytes(b"".join(compressed(command, part) + padding for part in (b"one", b"", b"two")))
    assert ctl("image", "import", "web").code == 0
    assert imported(control) == on_both(b"onetwo")


@pytest.mark.parametrize("command", ["", *FORMATS])
def test_standard_input_goes_to_several_nodes(ctl: Ctl, control: Control, command: str) -> None:
    assert ctl("image", "import", "-", stdin=compressed(command) if command else CONTENT).code == 0
    assert imported(control) == on_both()


def test_a_named_pipe_goes_to_several_nodes(ctl: Ctl, control: Control) -> None:
    os.mkfifo("pipe")
    threading.Thread(target=Path("pipe").write_bytes, args=(compressed("zstd"),), daemon=True).start()
    assert ctl("image", "import", "pipe").code == 0
    assert imported(control) == on_both()


def test_a_compressed_module_is_a_module(ctl: Ctl) -> None:
    refused = ctl("image", "import", "-", stdin=compressed("gzip", b"\0asm\1\0\0\0"))
    assert (refused.code, "--reference" in refused.err) == (2, True)


@pytest.mark.parametrize("command", FORMATS)
@pytest.mark.parametrize("end", [8, 590_000, -1])
def test_a_truncated_file_is_refused(ctl: Ctl, control: Control, command: str, end: int) -> None:
    Path("web.cut").write_bytes(compressed(command)[:end])
    refused = ctl("image", "import", "web.cut")
    assert refused.code == 2
    assert refused.err.count(f"error: web.cut is truncated: its {command} data ends early") == 1
    assert imported(control) == {}


@pytest.mark.parametrize("command", FORMATS)
def test_a_damaged_file_is_refused(ctl: Ctl, control: Control, command: str) -> None:
    data = bytearray(compressed(command))
    data[300_000] ^= 1
    refused = ctl("image", "import", "-", stdin=bytes(data))
    assert refused.code == 2
    assert f"cannot decompress standard input as {command}" in refused.err
    assert imported(control) == {}


@pytest.mark.parametrize("command", ["xz --lzma2=dict=512MiB,mf=hc3", "zstd --long=29"])
def test_the_memory_of_the_decoder_is_bounded(ctl: Ctl, command: str) -> None:
    refused = ctl("image", "import", "-", stdin=compressed(command, b"small"))
    assert refused.code == 2
    assert "256 MiB" in refused.err


@pytest.mark.parametrize("command", ["", *FORMATS])
def test_the_size_is_bounded(ctl: Ctl, control: Control, monkeypatch: pytest.MonkeyPatch, command: str) -> None:
    monkeypatch.setattr(image_source, "SIZE_BYTES_MAX", 2**20)
    refused = ctl("image", "import", "-", stdin=compressed(command) if command else CONTENT)
    assert refused.code == 2
    assert "standard input exceeds the limit of 1Mi" in refused.err
    assert imported(control) == {}


@pytest.mark.parametrize("command", FORMATS)
def test_content_is_decompressed_in_bounded_chunks(command: str) -> None:
    Path("zeros").write_bytes(compressed(f"{command} -1", bytes(2**24)))
    with image_source.opened("zeros") as source:
        sizes = [len(chunk) for chunk in source.chunks()]
    assert (sum(sizes), max(sizes)) == (2**24, image_source.CHUNK_BYTES)


def test_errors_name_the_file(ctl: Ctl, control: Control, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "standard input is empty" in ctl("image", "import", "-").err
    Path("notes.txt").write_text("no image")
    control.proxy.fail("ImportImage", InvalidArgument("the file is not an image archive"))
    refused = ctl("image", "import", "notes.txt", "--node", "n1")
    assert refused.err.splitlines()[0] == "error: node/n1: cannot import notes.txt: the file is not an image archive"
    monkeypatch.setattr(tempfile, "tempdir", "/nonexistent")
    assert "TMPDIR" in ctl("image", "import", "-", stdin=b"x").err
