"""A signal terminates cloudlessctl at any point, with the shell's conventional exit status and no leftovers."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import session_pb2
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

# Disables the fallback that would terminate the program later anyway.
PATIENT = "from cloudless.ctl.terminal import signals\nsignals.GRACE_S = 600\n"
# `at` is (file name suffix, function). Its first call after gRPC is loaded is interrupted on entry. If a caller is
# given too, the first call from that caller is interrupted on return.
INTERRUPTED_AT = """\
import signal, sys
def interrupt(frame, event, _):
    code = frame.f_code
    if event != ("return" if at[2:] else "call") or at[2:] and frame.f_back.f_code.co_name != at[2]:
        return
    if code.co_name == at[1] and code.co_filename.endswith(at[0]) and "grpc" in sys.modules:
        sys.setprofile(None)
        signal.raise_signal(signal.SIGINT)
sys.setprofile(interrupt)
"""
WHOLE = """\
from functools import partial
import cloudless.ctl.main as program
def channel(address):
    import grpc
    return grpc.insecure_channel(address)
program.App = partial(program.App, open_channel=channel)
program.main()
"""
MANIFEST = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {containers: [{name: web, image: nginx}]}
"""


def start(code: str, *arguments: str, **environment: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-c", code, *arguments],
        env={**os.environ, **environment},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def ended(process: subprocess.Popen[str]) -> tuple[int, str, str]:
    """(exit code, stdout, stderr) of a program that ends by itself."""
    try:
        out, err = process.communicate(timeout=60)
    finally:
        process.kill()
    return process.returncode, out, err


FINALIZER = """\
class Finalized:
    def __del__(self): signal.raise_signal(signal.SIGINT)
Finalized()
"""
CALLBACK = """\
class Referred: pass
it = Referred()
reference = weakref.ref(it, lambda _: signal.raise_signal(signal.SIGINT))
del it
"""


SWALLOWED = """\
try: signal.raise_signal(signal.SIGINT)
except BaseException: pass
"""
PREPARED = f"{PATIENT}signals.prepare()\n"


@pytest.mark.parametrize(
    ("prepared", "dropping"),
    [("", FINALIZER), ("", CALLBACK), (PREPARED, FINALIZER), (PREPARED, CALLBACK), (PREPARED, SWALLOWED)],
)
def test_dropped_interrupt_is_raised_again(prepared: str, dropping: str) -> None:
    """Any import during startup may swallow an interrupt."""
    code = f"import signal, time, weakref\nimport cloudless.aio.interrupts\n{prepared}{dropping}time.sleep(600)\n"
    assert ended(start(code)) == (-signal.SIGINT, "", "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "at"),
    [
        ("get workloads -w", ("importlib._bootstrap>", "cb")),  # Python swallows the exception here
        ("events -w", ("grpc/_channel.py", "__del__")),  # Python swallows the exception here
        ("get workloads -w", ("grpc/_channel.py", "_run_channel_spin_thread")),  # closing would wait for that thread
        ("events -w", ("threading.py", "_acquire_restore")),  # this causes a different error
        ("logs -f web-00000", ("grpc/_channel.py", "_next")),
        ("events -w", ("threading.py", "__enter__", "_next")),  # the call's lock stays held
        ("port-forward web-00000 :80", ("ctl/commands/port_forward/listener.py", "run")),
        ("get workloads", ("ctl/app.py", "close")),
    ],
)
def test_one_interrupt_ends_a_command_at_any_point(
    control: Control, tmp_path: Path, line: str, at: tuple[str, ...]
) -> None:
    control.add_node("n1")
    ctl = Ctl(control, tmp_path)
    assert ctl("apply", "-f", "-", stdin=MANIFEST.encode()).code == 0
    code = f"at = {at!r}\n{PATIENT}{INTERRUPTED_AT}{WHOLE}"
    result, _, err = ended(start(code, *line.split(), CLOUDLESS_CONFIG=str(ctl.config)))
    assert (result, err.strip()) == (130, "")


BUSY = """\
import sys, time
from cloudless.ctl.terminal import signals
signals.GRACE_S, signals._SAME_WITHIN_S = {grace_s}, {same_s}
signals.prepare()
while True:
    try:
        print("ready", flush=True)
        for _ in range(12_000):  # a signal that comes just before a sleep is handled only after it
            time.sleep(0.05)
    except KeyboardInterrupt as heard:
        signals.keep(heard)
"""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_second_signal_exits_immediately(number: signal.Signals) -> None:
    process = start(BUSY.format(grace_s=600, same_s=0))
    assert process.stdout is not None
    for _ in range(2):
        assert process.stdout.readline() == "ready\n"
        process.send_signal(number)
    assert ended(process) == (128 + number, "", "")


def test_process_exits_after_the_grace_period() -> None:
    """`timeout` sends its signal twice. That counts as one, so the program has time to clean up."""
    process = start(BUSY.format(grace_s=0.5, same_s=600))
    assert process.stdout is not None
    for _ in range(2):
        process.stdout.readline()
        process.send_signal(signal.SIGTERM)
    assert ended(process)[::2] == (128 + signal.SIGTERM, "")


def test_signals_ignored_at_startup_stay_ignored() -> None:
    code = (
        "import signal\nsignal.signal(signal.SIGHUP, signal.SIG_IGN)\n"
        "from cloudless.ctl.terminal import signals\nsignals.prepare()\n"
        "signal.raise_signal(signal.SIGHUP)\nprint('goes on')\n"
    )
    assert ended(start(code)) == (0, "goes on\n", "")


def test_exec_forwards_the_first_signal_and_exits_on_the_second(control: Control, tmp_path: Path) -> None:
    """The two signals may differ: a user who tries another signal also wants the program to exit."""
    control.add_node("n1")
    ctl = Ctl(control, tmp_path)
    assert ctl("apply", "-f", "-", stdin=MANIFEST.encode()).code == 0

    async def deaf(_start: Any, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:
        yield session_pb2.ChannelRequest(stdout=b"ready\n")
        async for request in requests:
            yield session_pb2.ChannelRequest(stdout=b"heard %d\n" % request.signal)

    control.script.program = deaf
    code = f"{PATIENT}signals._SAME_WITHIN_S = 0\n{WHOLE}"
    process = start(code, "exec", "web-00000", "--", "sh", CLOUDLESS_CONFIG=str(ctl.config))
    assert process.stdout is not None
    assert process.stdout.readline() == "ready\n"
    process.send_signal(signal.SIGINT)
    assert process.stdout.readline() == "heard 2\n"
    process.send_signal(signal.SIGTERM)
    assert ended(process) == (128 + signal.SIGTERM, "", "")
