"""Waits until a volume exists on its node, or is gone."""

import contextlib
import time
from typing import Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.resources.volume.resource import STUB, phase
from cloudless.errors import DeadlineExceeded, NotFound

_POLL_S: Final = 0.2


def created(app: App, namespace: str, name: str, *, timeout_ms: int, bound: bool = False) -> Any:
    """Waits until the volume is created and, with `bound`, has a node. Raises DeadlineExceeded, NotFound."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    while phase(volume := STUB.get(app, namespace, name)) in ("Creating", "Restoring", "Pending" if bound else ""):
        if app.clock.monotonic_ms() >= end_ms:
            cause = f": {volume.status.message}" if volume.status.message else ""
            raise DeadlineExceeded(
                f"volume/{name} is still {phase(volume)}{cause}", remedy=f"see `cloudlessctl describe volume {name}`"
            )
        time.sleep(_POLL_S)
    return volume


def gone(app: App, namespace: str, name: str, *, timeout_ms: int) -> None:
    """Waits until the node has removed a deleted volume, which frees its name. Raises DeadlineExceeded."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    with contextlib.suppress(NotFound):
        while (volume := STUB.get(app, namespace, name)).deleting:
            if app.clock.monotonic_ms() >= end_ms:
                raise DeadlineExceeded(
                    f"node {volume.status.node_id} has not removed volume/{name} yet",
                    remedy=f"see `cloudlessctl describe volume {name}`",
                )
            time.sleep(_POLL_S)
