"""Connects the standard streams of a container to its log. The shim holds them, so they outlive the agent."""

import os
import shlex
import shutil
from pathlib import Path
from typing import Any
from urllib.parse import quote

from cloudless.errors import FailedPrecondition


def prepare(log: Path, *, stdin: bool, terminal: bool) -> dict[str, Any]:
    """Creates the files, and returns the stream fields of a CreateTaskRequest. Blocks."""
    os.close(os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o640))
    streams: dict[str, Any] = {"stdout": str(log), "stderr": _another_spelling(log)}
    if terminal:
        streams = {"terminal": True, "stdout": _appender(log)}
    if stdin:  # the shim keeps a writing end open until the task is deleted
        fifo = log.with_name(f".{log.name}.stdin")
        fifo.unlink(missing_ok=True)
        os.mkfifo(fifo, 0o600)
        streams["stdin"] = str(fifo)
    return streams


def _another_spelling(path: Path) -> str:
    """Returns another path to the same file. The shim (1.6 to 2.x) opens each name once and closes it when stdout ends,
    which loses the end of stderr in about one crash in ten. With two names it opens the file twice, in append mode. The
    `file://` scheme would use stdout's name for both."""
    return f"{path.parent}/./{path.name}"


def _appender(log: Path) -> str:
    """Returns the URI of a logging program that appends. The shim itself would write a terminal's output over the start
    of the file. The program reads descriptor 3, has no PATH, and signals readiness by closing descriptor 5."""
    if (cat := shutil.which("cat")) is None:
        raise FailedPrecondition("tty needs the program cat on the node", reason="FeatureMissing")
    script = f"exec {shlex.quote(cat)} <&3 >>{shlex.quote(str(log))} 5>&-"
    return f"binary:///bin/sh?-c={quote(script, safe='')}"
