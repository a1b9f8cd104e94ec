"""Runs cloudlessctl command lines inside the test's process."""

from __future__ import annotations

import asyncio
import io
import json
import os
import shlex
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol
from unittest import mock

from structlog.testing import capture_logs

from cloudless.contexts import Context, Contexts
from cloudless.ctl.app import COMPLETION_VARIABLE, App
from cloudless.ctl.main import run
from cloudless.ctl.resources.workload.stability import STABLE_VARIABLE
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.testing.control import Control


@dataclass(frozen=True)
class Outcome:
    """A command's exit status and output."""

    code: int
    out: str
    err: str


def context_of(control: Control, name: str = "test") -> Context:
    """A context that points to the proxy, which has the real certificates."""
    pem = "-----BEGIN FAKE-----\n"
    return Context(
        name=name,
        coordinators=(control.address,),
        trust_domain="test",
        user="admin",
        certificate=pem,
        key=pem,
        bundle=pem,
    )


class _App(App):
    def __init__(self, control: Control, environment: dict[str, str]) -> None:
        # Its package loads a whole coordinator, for which a small guest that only calls `here` has no memory.
        from cloudless.testing.control.clock import WallOf

        super().__init__(environment=environment, open_channel=control.open_channel, clock=WallOf(control.clock))
        self._control = control

    def client_at(self, *arguments: Any, **options: Any) -> Any:
        self._control.start()  # before the first call's timeout begins
        return super().client_at(*arguments, **options)


class Ctl:
    """`ctl("get", "nodes")` runs a command line, and lets the fabric settle. `environment` is the command's entire
    environment."""

    def __init__(self, control: Control, directory: Path) -> None:
        self.control = control
        self.config = directory / "config.yaml"
        self.environment: dict[str, str] = {"CLOUDLESS_CONFIG": str(self.config)}
        Contexts().merge(context_of(control)).save(self.config)

    def app(self) -> App:
        return _App(self.control, self.environment)

    def __call__(self, *arguments: str, stdin: bytes = b"") -> Outcome:
        out, err = _Text(), _Text()
        before = sys.stdin
        sys.stdin = io.TextIOWrapper(io.BytesIO(stdin))
        try:
            with redirect_stdout(out), redirect_stderr(err):
                code = run(list(arguments), self.app())
        finally:
            sys.stdin = before
        self.control.settle()
        return Outcome(code, out.text(), err.text())

    def complete(self, *words: str) -> list[str]:
        """The bash completions for the last of `words`."""
        request = {
            COMPLETION_VARIABLE: "bash_complete",
            "COMP_WORDS": shlex.join(["cloudlessctl", *words]),
            "COMP_CWORD": str(len(words)),
        }
        before, self.environment = self.environment, self.environment | request
        try:
            outcome = self()
        finally:
            self.environment = before
        assert (outcome.code, outcome.err) == (0, ""), outcome
        return [line.removeprefix("plain,") for line in outcome.out.splitlines() if line.startswith("plain,")]


class _Fabric(Protocol):
    context_file: Path


def here(
    fabric: _Fabric, *arguments: str, check: bool = True, variables: dict[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Runs a command line against a real fabric inside the test's process, which is much faster than a subprocess.

    Run one at a time, because stdout and stderr belong to the process. With `check`, a failure raises
    FailedPrecondition with the command's output.
    """
    environment = {"CLOUDLESS_CONFIG": str(fabric.context_file), "NO_COLOR": "1", "COLUMNS": "200"}
    environment[STABLE_VARIABLE] = os.environ.get(STABLE_VARIABLE, "")
    environment |= variables or {}
    out, err = _Text(), _Text()
    with redirect_stdout(out), redirect_stderr(err):
        code = run(list(arguments), App(environment=environment))
    if check and code:
        raise FailedPrecondition(f"cloudlessctl {' '.join(arguments)}: {err.text().strip() or out.text().strip()}")
    return subprocess.CompletedProcess(arguments, code, out.text(), err.text())


async def in_thread(
    context_file: Path, *arguments: str, stdin: str = "", variables: dict[str, str] | None = None
) -> Outcome:
    """Runs a command line against a coordinator in the caller's event loop. One at a time: the standard streams are
    the process's, and the coordinator's log is dropped meanwhile so that it does not end up in them."""
    environment = {"CLOUDLESS_CONFIG": str(context_file), "NO_COLOR": "1", "COLUMNS": "200", **(variables or {})}
    out, err, given = _Text(), _Text(), io.TextIOWrapper(io.BytesIO(stdin.encode()))
    with capture_logs(), redirect_stdout(out), redirect_stderr(err), mock.patch.object(sys, "stdin", given):
        code = await asyncio.to_thread(run, list(arguments), App(environment=environment))
    return Outcome(code, out.text(), err.text())


def items(fabric: _Fabric, kind: str) -> list[dict[str, Any]]:
    """The items that `get KIND` lists, as JSON values."""
    return list(json.loads(here(fabric, "get", kind, "-o", "json").stdout)["items"])


class _Text(io.TextIOWrapper):
    """A text stream with a `buffer` below it, as stdout has."""

    def __init__(self) -> None:
        super().__init__(io.BytesIO(), encoding="utf-8", write_through=True)

    def text(self) -> str:
        self.flush()
        raw = self.buffer
        assert isinstance(raw, io.BytesIO)
        return raw.getvalue().decode()
