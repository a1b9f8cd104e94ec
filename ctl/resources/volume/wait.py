"""Waits until a volume exists on its node."""

from __future__ import annotations

import time
from typing import Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.resources.volume.resource import STUB, phase
from cloudless.errors import DeadlineExceeded

_POLL_S: Final = 0.2


def created(app: App, namespace: str, name: str, *, timeout_ms: int, bound: bool = False) -> Any:
    """The volume, once it is no longer being created. `bound`: also waits for it to get a node. Raises
    DeadlineExceeded, NotFound."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    while phase(volume := STUB.get(app, namespace, name)) in (("Pending", "Creating") if bound else ("Creating",)):
        if app.clock.monotonic_ms() >= end_ms:
            cause = f": {volume.status.message}" if volume.status.message else ""
            raise DeadlineExceeded(
                f"volume/{name} is still {phase(volume)}{cause}", remedy=f"see `cloudlessctl describe volume {name}`"
            )
        time.sleep(_POLL_S)
    return volume
