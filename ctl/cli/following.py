"""Waits for snapshots, clones and transfers, with a progress line."""

import time
from collections.abc import Callable
from typing import Annotated, Any, Final

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.output.progress import Progress
from cloudless.errors import DeadlineExceeded, Unavailable

TIMEOUT: Final = "1h"
_POLL_S: Final = 0.25

Volume = Annotated[str, typer.Argument(metavar="VOLUME", autocompletion=options.names_of("volume"))]
Wait = Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until it is finished.")]


def follow(app: App, name: str, *, read: Callable[[], Any], doing: Callable[[Any], str], timeout_ms: int) -> Any:
    """Reads the record `name` (KIND/NAME) until `doing` is empty for it, and returns it. Raises DeadlineExceeded."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with Progress(app) as line:
        while activity := doing(record := read_again(app, name, read, end_ms=end_ms)):
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(
                    f"{name} is not finished: {activity}", remedy=f"it continues; see `cloudlessctl describe {name}`"
                )
            line.show(f"{name}: {activity}")
            time.sleep(_POLL_S)
    return record


def read_again(app: App, name: str, read: Callable[[], object], *, end_ms: int) -> Any:
    """Calls `read`, and retries while the coordinators are unavailable. Raises Unavailable at `end_ms`."""
    is_noted = False
    while True:
        try:
            return read()
        except Unavailable as error:
            if app.clock.monotonic_ms() >= end_ms:
                error.remedy = f"it continues when the coordinators return; see `cloudlessctl describe {name}`"
                raise
            if not is_noted:
                app.note(f"warning: {error.message}; still waiting for {name}")
            is_noted = True
        time.sleep(_POLL_S)
