"""Waits for snapshots, clones and transfers, with a progress line."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Annotated, Any, Final

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.output.progress import Progress
from cloudless.errors import DeadlineExceeded

TIMEOUT: Final = "1h"
_POLL_S: Final = 0.25

Volume = Annotated[str, typer.Argument(metavar="VOLUME", autocompletion=options.names_of("volume"))]
Wait = Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until it is finished.")]


def follow(app: App, name: str, *, read: Callable[[], Any], doing: Callable[[Any], str], timeout_ms: int) -> Any:
    """Reads the record `name` (KIND/NAME) until `doing` is empty for it, and returns it. Raises DeadlineExceeded."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as line:
        while activity := doing(record := read()):
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(
                    f"{name} is not finished: {activity}", remedy=f"it continues; see `cloudlessctl describe {name}`"
                )
            line.show(f"{name}: {activity}")
            time.sleep(_POLL_S)
    return record
