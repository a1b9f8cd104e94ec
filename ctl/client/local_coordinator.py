"""Waits for this computer's coordinator, which is still starting when its user has just logged in."""

import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import yaml

from cloudless.aio.clock import Clock
from cloudless.release.installation import COORDINATOR, Installation
from cloudless.release.updater.systemd import Scripts, Systemd

_POLL_S: Final = 0.25


def wait_if_starting(port: int, *, clock: Clock, timeout_ms: int, note: Callable[[str], None]) -> bool:
    """Returns whether a coordinator of this computer listens on the port, after waiting for one that starts."""
    end_ms, has_told = clock.monotonic_ms() + timeout_ms, False
    installed = [place for place in (Installation(home=Path.home()), Installation()) if _api_port(place) == port]
    while any(map(_is_wanted, installed)) and clock.monotonic_ms() < end_ms:
        with socket.socket() as probe:
            probe.settimeout(_POLL_S)
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return True
        if not has_told:
            note("waiting for this computer's coordinator to start")
            has_told = True
        time.sleep(_POLL_S)
    return False


def _api_port(installation: Installation) -> int | None:
    """Returns the API port of an installation's coordinator, or None if it has none whose settings this user can
    read."""
    try:
        settings = yaml.safe_load((installation.settings / f"{COORDINATOR}.yaml").read_bytes()) or {}
        return int((settings.get("listen") or {}).get("api", ":8443").rpartition(":")[2])
    except OSError, ValueError, AttributeError, yaml.YAMLError:
        return None


def _is_wanted(installation: Installation) -> bool:
    """Returns whether the coordinator's service runs or is about to."""
    host = Scripts if installation.script(COORDINATOR).exists() else Systemd
    try:
        return host(installation).is_wanted(COORDINATOR)
    except OSError:
        return False
