"""cloudlessctl as a subprocess, with closed pipes, closed streams, and locales that are not UTF-8."""

from __future__ import annotations

import dis
import fcntl
import io
import os
import subprocess
import sys
import termios
from pathlib import Path
from typing import Any

import pytest

from cloudless.contexts import Context, Contexts
from cloudless.ctl.terminal import streams
from cloudless.testing.waiting import until

MANIFEST = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, annotations: {note: Café ☕}}
spec: {containers: [{name: web, image: nginx}]}
"""
PEM = "-----BEGIN FAKE-----\n"
PROGRAM = [sys.executable, "-m", "cloudless.ctl.main"]


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    return {"CLOUDLESS_CONFIG": str(tmp_path / "none.yaml"), "PATH": os.environ["PATH"], "COLUMNS": "100"}


def program(
    environment: dict[str, str], *arguments: str, stdin: bytes = b"", redirected: str = ""
) -> subprocess.CompletedProcess[bytes]:
    """Runs cloudlessctl. `redirected` is a shell redirection of its streams, such as `>&-`."""
    command = ["sh", "-c", f'exec "$@" {redirected}', "sh", *PROGRAM, *arguments]
    return subprocess.run(command, env=environment, input=stdin, capture_output=True, timeout=60, check=False)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["explain", "--recursive"], 0),  # more output than the buffer holds
        (["version", "--client"], 0),  # fits in the buffer, so it is written at exit
        (["apply", "--help"], 0),
        (["config", "use-context", "nope"], 3),
    ],
)
def test_closed_pipe_does_not_change_the_exit_code(
    environment: dict[str, str], arguments: list[str], code: int
) -> None:
    """`cloudlessctl ... 2>&1 | head -1` under `set -o pipefail`."""
    reading, writing = os.pipe()
    os.close(reading)
    try:
        done = subprocess.run(
            [*PROGRAM, *arguments], env=environment, stdout=writing, stderr=writing, timeout=60, check=False
        )
    finally:
        os.close(writing)
    assert done.returncode == code


@pytest.mark.parametrize(
    ("redirected", "arguments", "code", "said"),
    [
        (">&-", ["version", "--client"], 0, b""),
        ("2>&-", ["config", "use-context", "nope"], 3, b""),
        ("2>/dev/full", ["config", "use-context", "nope"], 3, b""),
        ("<&- >&- 2>&-", ["apply", "-f", "-"], 2, b""),
        ("<&-", ["apply", "-f", "-"], 2, b"error: there is no manifest in -\n"),
        (">/dev/full", ["version", "--client"], 1, b"error: there is no space left to write "),
        (">/dev/full", ["explain", "--recursive"], 1, b"error: there is no space left to write "),
    ],
)
def test_closed_or_full_streams_are_handled(
    environment: dict[str, str], redirected: str, arguments: list[str], code: int, said: bytes
) -> None:
    done = program(environment, *arguments, redirected=redirected)
    assert (done.returncode, done.stdout) == (code, b"")
    assert done.stderr.startswith(said)
    assert done.stderr.count(b"\n") == (2 if said else 0), done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("locale", [{"PYTHONIOENCODING": "latin-1"}, {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0"},
                                    {"PYTHONIOENCODING": "ascii", "PYTHONUTF8": "0"}])  # fmt: skip
def test_pipe_output_is_utf_8_in_every_locale(environment: dict[str, str], locale: dict[str, str]) -> None:
    """The output must be UTF-8 so that it can be applied again."""
    wanted = ["apply", "--dry-run", "-f", "-", "-o", "yaml"]
    first = program(environment | locale, *wanted, stdin=MANIFEST.encode())
    assert (first.returncode, first.stderr) == (0, b"")
    assert "Café ☕" in first.stdout.decode()
    assert program(environment | locale, *wanted, stdin=first.stdout).stdout == first.stdout


def test_invalid_utf_8_input_is_reported(environment: dict[str, str], tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    here = Context("here", ("127.0.0.1:1",), "fabric.example", user="ann", certificate=PEM, key=PEM, bundle=PEM)
    Contexts().merge(here).save(file)
    done = program(environment | {"CLOUDLESS_CONFIG": str(file)}, "get", "nodes", os.fsdecode(b"caf\xe9"))
    assert (done.returncode, done.stdout) == (2, b"")
    assert done.stderr.startswith(b"error: 'caf\\udce9' is not valid UTF-8\nhint: "), done.stderr


def test_terminal_output_uses_the_locale_encoding(environment: dict[str, str]) -> None:
    master, slave = os.openpty()
    try:
        done = subprocess.run(
            [*PROGRAM, "apply", "--dry-run", "-f", "-", "-o", "yaml"],
            env=environment | {"PYTHONIOENCODING": "latin-1"},
            input=MANIFEST.encode(), stdout=slave, stderr=subprocess.PIPE, timeout=60, check=False,
        )  # fmt: skip
        shown = os.read(master, 65_536)
    finally:
        os.close(master)
        os.close(slave)
    assert (done.returncode, done.stderr) == (0, b"")
    assert "Café ?".encode("latin-1") in shown


@pytest.mark.parametrize(
    ("stream", "arguments", "code"), [("stdout", ["explain", "--recursive"], 0), ("stderr", ["nope" * 5000], 2)]
)
def test_slow_reader_receives_all_output(
    environment: dict[str, str], stream: str, arguments: list[str], code: int
) -> None:
    """This also holds if a parent process that shares the pipe has made it non-blocking."""
    reading, writing = os.pipe()
    size = fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4096)
    os.set_blocking(writing, False)
    process = subprocess.Popen([*PROGRAM, *arguments], env=environment, **{stream: writing})  # type: ignore[call-overload]
    os.close(writing)
    with open(reading, "rb") as reader:
        until(lambda: process.poll() is not None or _waiting(reading) >= size)
        text = reader.read()
    assert process.wait(timeout=60) == code
    assert len(text) > 4 * size


def _waiting(pipe: int) -> int:
    """The number of unread bytes in the pipe."""
    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)


def interrupted_at(place: int) -> tuple[bool, bytes]:
    """Writes a line with an interrupt at this opcode of the stream's write, then writes the rest. Returns whether the
    opcode was reached, and the output that a reader received."""
    reader, writer = os.pipe()
    out = io.BufferedWriter(streams._BlockingWriter(writer, "w", closefd=False))
    out.write(b"one\n")
    left = place

    def trace(frame: Any, event: str, _argument: object) -> Any:
        nonlocal left
        if frame.f_code is not streams._BlockingWriter.write.__code__:
            return None
        frame.f_trace_opcodes = True
        # Python looks for signals after calls, not between a value and its return.
        left -= event == "opcode" and frame.f_code.co_code[frame.f_lasti] != dis.opmap["RETURN_VALUE"]
        if left < 0:
            sys.settrace(None)
            raise KeyboardInterrupt
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        out.flush()
    except KeyboardInterrupt:
        pass
    finally:
        sys.settrace(before)
    out.flush()
    os.close(writer)
    with os.fdopen(reader, "rb") as read:
        return left < 0, read.read()


def test_interrupted_write_is_not_duplicated() -> None:
    place = 0
    while (found := interrupted_at(place))[0]:
        assert found[1] == b"one\n", place
        place += 1
    assert place > 20
