"""Runs named parts one after another, and reports on all of them at the end."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import psutil

from cloudless.testing.runner.results import Results

PYTEST: Final = (sys.executable, "-m", "pytest", "-q", "-rfE")
_REPORTS: Final = Path("build/test-results")
_CLEAN_UP_S: Final = 60


@dataclass(frozen=True)
class Part:
    name: str
    purpose: str
    command: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict)
    set_up: tuple[tuple[str, ...], ...] = ()  # commands that install what it needs
    repeat: str = ""  # the command that runs only this part, if its name does not select it
    limit_s: float | None = None  # replaces the limit of the run

    @property
    def is_pytest(self) -> bool:
        return self.command[: len(PYTEST)] == PYTEST


class _Terminated(KeyboardInterrupt):
    """Unlike Ctrl-C, SIGTERM and SIGHUP do not make the running part clean up."""


def stop_on_signals() -> None:
    def stop(*_: object) -> None:
        raise _Terminated

    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, stop)
    # A shell's background job ignores SIGINT. Its children would inherit that, and could not be interrupted.
    signal.signal(signal.SIGINT, signal.default_int_handler)


def in_workers(count: int, *arguments: str) -> tuple[str, ...]:
    """A pytest command. A crashed worker is not replaced, because its test would then run again."""
    options = "--dist=loadgroup", "--no-loadscope-reorder", "--max-worker-restart=0", "--durations=5"
    return *PYTEST, f"-n{count}", *options, *arguments


def select(parts: Sequence[Part], names: Sequence[str]) -> list[Part]:
    """A name without its number selects a whole series. Raises ValueError for an unknown name."""
    series = {part.name: re.sub(r"-\d+$", "", part.name) for part in parts}
    for name in names:
        if name not in series and name not in series.values():
            raise ValueError(f"there is no part {name!r}; choose from: {' '.join(dict.fromkeys(series.values()))}")
    return [part for part in parts if part.name in names or series[part.name] in names]


def run(parts: Sequence[Part], *, repeat: str, keep_going: bool, limit_s: float | None = None) -> int:
    """Returns the exit status. `repeat` followed by a part's name is the command that runs only that part."""
    total, rows = Results(), []
    interrupted = False
    for part in parts:
        if interrupted or (total.failed and not keep_going):
            rows.append(f"not run {part.name}")
            continue
        print(f"\n== {part.name}: {part.purpose}", flush=True)
        began = time.monotonic()
        file = _REPORTS / f"{part.name}.json"
        try:
            problem = _run_part(part, file, part.limit_s or limit_s)
        except KeyboardInterrupt:
            problem, interrupted = "was interrupted", True
        results = Results.load(file) if file.exists() else Results()
        if problem and not (results.failed and problem in (_exited(1), _exited(2))):  # 2: after --exitfirst
            results.failed[part.repeat or repeat + part.name] = f"{part.name} {problem}"
        elif not part.is_pytest:
            results.passed += 1
        total.add(results)
        rows.append(f"{'FAILED' if results.failed else 'ok':8}{part.name:20}{time.monotonic() - began:6.0f} s")
    print("\n== Summary", *rows, *total.summary(), sep="\n")
    return 130 if interrupted else int(bool(total.failed))


def _run_part(part: Part, file: Path, limit_s: float | None) -> str:
    """Returns the problem; empty if the part passed."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.unlink(missing_ok=True)
    for command in part.set_up:
        if problem := _execute(command, part.environment, None):
            return f"was not set up: {shlex.join(command)} {problem}"
    reports = (f"--results={file}", f"--junit-xml={file.with_suffix('.xml')}") if part.is_pytest else ()
    return _execute((*part.command, *reports), part.environment, limit_s)


def _execute(command: Sequence[str], environment: Mapping[str, str], limit_s: float | None) -> str:
    process = subprocess.Popen(command, env={**os.environ, **environment})
    try:
        return _exited(status) if (status := process.wait(limit_s)) else ""
    except subprocess.TimeoutExpired as expired:
        _end(process, interrupt=True)
        return f"was stopped at its limit of {expired.timeout / 60:g} minutes"
    except KeyboardInterrupt as error:
        _end(process, interrupt=isinstance(error, _Terminated))
        raise


def _end(process: subprocess.Popen[bytes], *, interrupt: bool) -> None:
    """Gives the fixtures time to remove their fabrics, and then kills the processes that are left."""
    if process.poll() is not None:
        return
    descendants = psutil.Process(process.pid).children(recursive=True)
    if interrupt:
        process.send_signal(signal.SIGINT)
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(_CLEAN_UP_S)
    process.kill()
    process.wait()
    for each in descendants:
        with contextlib.suppress(psutil.Error):
            each.kill()


def _exited(status: int) -> str:
    return f"exited with status {status}"
