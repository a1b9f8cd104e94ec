"""The agent reads what a step has written without trusting it."""

from __future__ import annotations

import base64
import json
import os

import pytest

from cloudless.agent.logs.files import rotated, write_base
from cloudless.agent.runtime.step_variables import FILES, OUTPUT
from cloudless.agent.steps import outputs
from cloudless.errors import InvalidArgument
from cloudless.observe import redaction

PLANTED = {
    "symlink": lambda path, other: path.symlink_to(other),
    "dangling symlink": lambda path, other: path.symlink_to("nowhere"),
    "symlink to a directory": lambda path, other: path.symlink_to(other.parent),
    "hard link": lambda path, other: path.hardlink_to(other),
    "fifo": lambda path, other: os.mkfifo(path),
}


def reason_of(work):
    with pytest.raises(InvalidArgument) as caught:
        work()
    return caught.value.reason


def files_of(directory):
    return {name: file.read() for name, file in outputs.output_files(directory)}


@pytest.mark.parametrize("plant", PLANTED.values(), ids=PLANTED)
def test_only_regular_files_are_read(tmp_path, plant):
    other = tmp_path / "other"
    other.write_text('"of the node"')
    plant(tmp_path / OUTPUT, other)
    assert reason_of(lambda: outputs.read_output(tmp_path, str)) == "InvalidOutput"
    plant(tmp_path / FILES, other)
    assert reason_of(lambda: files_of(tmp_path)) == "InvalidFiles"
    (tmp_path / FILES).unlink()
    (tmp_path / FILES).mkdir()
    plant(tmp_path / FILES / "file", other)
    assert reason_of(lambda: files_of(tmp_path)) == "InvalidFiles"


def test_the_limits_of_an_output(tmp_path):
    def read(data):
        (tmp_path / OUTPUT).write_bytes(data)
        return outputs.read_output(tmp_path, str)

    assert outputs.read_output(tmp_path, str) == read(b"\n") == "null"
    assert len(read(b' "' + b"x" * (2**18 - 2) + b'"\n')) == 2**18
    assert reason_of(lambda: read(b'"' + b"x" * 2**18 + b'"')) == "OutputTooLarge"
    for data in (b"{", b'"\xff"', rb'"\ud800"', b"[" * 100_000, b"1" * 10_000):
        assert reason_of(lambda data=data: read(data)) == "InvalidOutput"
    os.truncate(tmp_path / OUTPUT, 2**40)
    assert reason_of(lambda: outputs.read_output(tmp_path, str)) == "OutputTooLarge"


def test_whole_secrets_of_the_replica_are_redacted_and_nothing_else(tmp_path):
    kept = redaction.SecretValues([b'pa"ss-orders\n'], replica="r"), redaction.SecretValues([b"other"], replica="s")
    encoded = base64.b64encode(b'pa"ss-orders').decode()
    (tmp_path / OUTPUT).write_text(json.dumps({'pa"ss-orders': ['a pa"ss-orders b', encoded, "orders", "other", 1]}))
    read = json.loads(outputs.read_output(tmp_path, redaction.masker(kept[0].replica)))
    assert read == {"[redacted]": ["a [redacted] b", "[redacted]", "orders", "other", 1]}


def test_a_secret_of_digits_is_redacted_as_a_number_too(tmp_path):
    kept = redaction.SecretValues([b"48151623", b"true"], replica="r")
    (tmp_path / OUTPUT).write_text("[48151623, 148151623, 2.5, true, null]")
    assert outputs.read_output(tmp_path, redaction.masker(kept.replica)) == '["[redacted]",148151623,2.5,true,null]'


def test_files_are_found_below_their_directory_up_to_a_limit(tmp_path, monkeypatch):
    assert files_of(tmp_path) == {}
    (tmp_path / FILES / "d").mkdir(parents=True)
    (tmp_path / FILES / "d" / "ü .csv").write_text("1")
    assert files_of(tmp_path) == {"d/ü .csv": b"1"}
    monkeypatch.setattr(outputs, "FILES_MAX", 1)
    assert reason_of(lambda: files_of(tmp_path)) == "InvalidFiles"


def test_the_end_of_a_rotated_log(tmp_path):
    log = tmp_path / "main.log"
    assert outputs.read_log(log, 10) == (b"", 0)
    rotated(log).write_bytes(b"one\ntwo\n")
    log.write_bytes(b"three\n")
    write_base(rotated(log), 100)
    write_base(log, 108)
    assert outputs.read_log(log, 99) == (b"one\ntwo\nthree\n", 100)
    assert outputs.read_log(log, 10) == (b"two\nthree\n", 104)
    assert outputs.read_log(log, 2) == (b"e\n", 112)
    assert [outputs.tail_of(b"one\ntwo\n", size) for size in (8, 7, 4, 2)] == [
        b"one\ntwo\n",
        b"two\n",
        b"two\n",
        b"o\n",
    ]


def test_sparse_files_beyond_the_limit_are_refused_before_any_is_read(tmp_path):
    (tmp_path / FILES).mkdir()
    for name in ("a", "b"):
        with (tmp_path / FILES / name).open("wb") as file:
            file.truncate(outputs.FILES_BYTES_MAX // 2 + 1)
    assert reason_of(lambda: list(outputs.output_files(tmp_path))) == "InvalidFiles"
