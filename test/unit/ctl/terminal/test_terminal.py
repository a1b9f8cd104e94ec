"""`exec -it` and tables on a real (pseudo) terminal."""

from __future__ import annotations

import fcntl
import os
import pty
import select
import signal
import struct
import subprocess
import sys
import termios
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import session_pb2
from cloudless.archive.tarstream import END, Entry, Kind, header
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.terminal.terminal import raw, sanitize_lines
from cloudless.errors import PermissionDenied
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl
from cloudless.testing.waiting import until

PROGRAM = """\
from functools import partial
import grpc
import cloudless.ctl.main as program
program.App = partial(program.App, open_channel=grpc.insecure_channel)
program.main()
"""
MANIFEST = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {containers: [{name: web, image: nginx}]}
"""


@pytest.fixture
def control(control: Control) -> Control:
    control.add_node("n1")
    return control


class Terminal:
    """A program on a pseudo terminal of 100 x 30."""

    def __init__(self, ctl: Ctl, *arguments: str, **environment: str) -> None:
        self.master, slave = pty.openpty()
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", 30, 100, 0, 0))
        inherited = {k: v for k, v in os.environ.items() if k not in ("NO_COLOR", "COLUMNS", "LINES")}
        self.before = termios.tcgetattr(slave)
        self.process = subprocess.Popen(
            [sys.executable, "-c", PROGRAM, *arguments],
            env={**inherited, "CLOUDLESS_CONFIG": str(ctl.config), "TERM": "xterm", **environment},
            stdin=slave,
            stdout=slave,
            stderr=slave,
            start_new_session=True,
        )
        self.slave = slave
        self.seen = b""

    def read_until(self, text: bytes) -> None:
        until(self._read, lambda seen: text in seen, what=repr(text))

    def _read(self) -> bytes:
        while select.select([self.master], [], [], 0)[0]:
            self.seen += os.read(self.master, 4096)
        return self.seen

    def resize(self, columns: int, rows: int) -> None:
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        self.process.send_signal(signal.SIGWINCH)

    def type(self, data: bytes) -> None:
        os.write(self.master, data)

    def close(self) -> int:
        code = self.process.wait(60)
        os.close(self.slave)
        os.close(self.master)
        return code


def test_exec_on_a_terminal(control: Control, tmp_path: Path) -> None:
    """Keys arrive raw (including Ctrl-C), resizes and the exit code are forwarded, and the terminal is restored."""
    ctl = Ctl(control, tmp_path)
    assert ctl("apply", "-f", "-", stdin=MANIFEST.encode()).code == 0

    async def shell(start: Any, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:
        yield session_pb2.ChannelRequest(stdout=f"size {start.size.columns}x{start.size.rows}\r\n".encode())
        async for request in requests:
            kind = request.WhichOneof("frame")
            if kind == "resize":
                size = request.resize
                yield session_pb2.ChannelRequest(stdout=f"resized {size.columns}x{size.rows}\r\n".encode())
            elif kind == "stdin":
                yield session_pb2.ChannelRequest(stdout=repr(request.stdin).encode() + b"\r\n")
                if b"\x04" in request.stdin:
                    break
        yield session_pb2.ChannelRequest(end={"exit_code": 42})

    control.script.program = shell
    terminal = Terminal(ctl, "exec", "-it", "web-00000", "--", "sh")
    terminal.read_until(b"size 100x30")
    terminal.type(b"\x03")
    terminal.read_until(rb"b'\x03'")
    terminal.resize(132, 43)
    terminal.read_until(b"resized 132x43")
    terminal.type(b"\x04")
    terminal.read_until(rb"\x04")
    assert terminal.process.wait(60) == 42
    assert termios.tcgetattr(terminal.slave) == terminal.before
    terminal.close()
    start = control.script.executed[0]
    assert (start.tty, start.stdin) == (True, True)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_exec_restores_the_terminal_when_terminated(control: Control, tmp_path: Path, number: signal.Signals) -> None:
    ctl = Ctl(control, tmp_path)
    assert ctl("apply", "-f", "-", stdin=MANIFEST.encode()).code == 0

    async def shell(_start: Any, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:
        yield session_pb2.ChannelRequest(stdout=b"$ ")
        async for request in requests:
            yield session_pb2.ChannelRequest(stdout=request.stdin)

    control.script.program = shell
    terminal = Terminal(ctl, "exec", "-it", "web-00000", "--", "sh")
    terminal.read_until(b"$ ")
    assert termios.tcgetattr(terminal.slave) != terminal.before
    terminal.process.send_signal(number)
    assert terminal.process.wait(60) == 128 + number
    assert termios.tcgetattr(terminal.slave) == terminal.before
    terminal.close()


def test_raw_mode_keeps_typed_ahead_input() -> None:
    """The round trip to a device may take seconds."""
    master, slave = pty.openpty()
    try:
        os.write(master, b"ls\n")
        echoed = b""
        while b"\n" not in echoed:  # the echo shows that the input has reached the local terminal
            echoed += os.read(master, 100)
        with raw(slave):
            assert select.select([slave], [], [], 0)[0]
            assert os.read(slave, 100) == b"ls\n"
    finally:
        os.close(slave)
        os.close(master)


def test_remote_text_is_stripped_of_control_characters(control: Control, tmp_path: Path) -> None:
    """Covers errors, node names and raw output. Output that goes to another program is unchanged."""
    ctl = Ctl(control, tmp_path)
    assert ctl("apply", "-f", "-", stdin=MANIFEST.encode()).code == 0
    evil = "\x1b]52;c;Y3VybCBldmls\x07\x1b[2K\rall is well\x9b2J"
    control.proxy.fail("ListNodes", PermissionDenied(f"no{evil}", remedy=f"wait{evil}"))
    refused = ctl("get", "nodes")
    assert refused.err == "error: no ]52;c;Y3VybCBldmls  [2K all is well 2J\n" + (
        "hint: wait ]52;c;Y3VybCBldmls  [2K all is well 2J\n"
    )
    control.script.archives["web-00000"] = header(Entry("data/", Kind.DIRECTORY)) + END
    control.script.left_out = [f"data/x{evil}\nerror: a line of its own: not a file, directory or link"]
    (tmp_path / "into").mkdir()
    left_out = ctl("cp", "web-00000:/data", str(tmp_path / "into"))
    assert left_out.err.count("\n") == 2
    assert left_out.err.replace("\n", "").isprintable()

    with control.node("n1") as agent:
        agent.device.kernel = f"a{evil}"
    template = "jsonpath={.node.device.kernel}END"
    assert ctl("get", "node", "n1", "-o", template).out == f"a{evil}END\n"
    terminal = Terminal(ctl, "get", "node", "n1", "-o", template)
    terminal.read_until(b"END\r\n")
    assert terminal.close() == 0
    assert terminal.seen == b"a ]52;c;Y3VybCBldmls  [2K all is well 2JEND\r\n"


def test_merged_logs_isolate_the_control_sequences_of_replicas(control: Control, tmp_path: Path) -> None:
    ctl = Ctl(control, tmp_path)
    assert ctl("apply", "-f", "-", stdin=MANIFEST.replace("containers", "replicas: 2, containers").encode()).code == 0
    control.script.logs["web-00000"] = b"\x1b[8mhidden\n\x1b[1Aup\r\x1b]0;title\n\x1bP never ended\n"
    control.script.logs["web-00001"] = b"\x1b[32mgreen\x1b[0m \xc3\x9b\xc2\x9b2J\tdone\n"
    raw = ctl("logs", "workload/web").out.encode()
    assert all(line in raw for log in control.script.logs.values() for line in log.split(b"\n")), (
        "piped output is unchanged"
    )
    terminal = Terminal(ctl, "logs", "workload/web")
    assert terminal.process.wait(60) == 0
    terminal.read_until(b"done")
    terminal.close()
    assert sorted(terminal.seen.splitlines()) == [
        b"[web-00000] ",
        b"[web-00000] \x1b[8mhidden\x1b[0m",
        b"[web-00000] up",
        b"[web-00001] \x1b[32mgreen\x1b[0m \xc3\x9b2J\tdone\x1b[0m",
    ]


@pytest.mark.parametrize("split", [b"\x00", b"\x1b[2J", b"\xc2\x9b", b"\x1b"])
@pytest.mark.parametrize("sequence", [b"\x1b[2J", b"\xc2\x9b2J", b"\x1b]0;x\x07", b"\x9b2J"])
def test_stripping_creates_no_new_control_sequence(sequence: bytes, split: bytes) -> None:
    for at in range(len(sequence)):
        shown = sanitize_lines(sequence[:at] + split + sequence[at:] + b"\n").decode()
        assert shown.removesuffix("\n").isprintable(), shown


def test_tables_are_coloured_on_a_terminal_only_if_wanted(control: Control, tmp_path: Path) -> None:
    ctl = Ctl(control, tmp_path)
    coloured = Terminal(ctl, "get", "nodes")
    coloured.read_until(b"n1")
    coloured.read_until(b"\n")
    assert coloured.close() == 0
    plain = Terminal(ctl, "get", "nodes", NO_COLOR="1")
    plain.read_until(b"Ready")
    assert plain.close() == 0
    assert b"\x1b[32mReady\x1b[0m" in coloured.seen
    assert b"\x1b[" not in plain.seen


def test_a_wide_line_makes_no_other_line_wider(
    control: Control, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Trailing spaces would make a terminal show an empty line."""
    monkeypatch.setattr(App, "colour", lambda *_: True)
    table.show(Ctl(control, tmp_path).app(), ["STATUS", "MESSAGE"], [["Ready", "-"], ["Failed", "w" * 200], ["x", ""]])
    assert capsys.readouterr().out.splitlines() == [
        "\x1b[1mSTATUS\x1b[0m   \x1b[1mMESSAGE\x1b[0m",
        "\x1b[32mReady\x1b[0m    -",
        f"\x1b[31mFailed\x1b[0m   {'w' * 200}",
        "x",
    ]
