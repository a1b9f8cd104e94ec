"""Enables IP forwarding to and from replicas.

These settings are machine-wide. The agent enables them, because replicas could not otherwise reach beyond the node. It
never disables them, because other software may depend on them by then.
"""

import contextlib
from pathlib import Path
from typing import Final

import structlog

log = structlog.get_logger(__name__)
_SETTINGS: Final = Path("/proc/sys/net")


def enable(settings: Path = _SETTINGS) -> None:
    """Enables IPv4 forwarding. Idempotent. Raises OSError."""
    _switch_on(settings / "ipv4/ip_forward")


def enable_ipv6(settings: Path = _SETTINGS) -> None:
    """Enables IPv6 forwarding, and keeps router advertisements accepted. Idempotent. Raises OSError."""
    every = settings / "ipv6/conf"
    if (every / "all/force_forwarding").exists():  # since Linux 6.17: forwards without making the device a router
        _switch_on(every / "all/force_forwarding")
        for link in every.glob("*/force_forwarding"):  # new links inherit from `default`, not from `all`
            with contextlib.suppress(FileNotFoundError):
                if link.read_text().strip() != "1":
                    link.write_text("1")
        return
    if (every / "all/forwarding").read_text().strip() == "0":
        # A router ignores router advertisements unless accept_ra is 2, so the device would lose its routes.
        for accepts in every.glob("*/accept_ra"):
            if accepts.read_text().strip() == "1":
                accepts.write_text("2")
        _switch_on(every / "all/forwarding")


def _switch_on(setting: Path) -> None:
    """Writes 1 to the kernel setting and logs that, if the setting is 0."""
    if setting.read_text().strip() == "0":
        setting.write_text("1")
        log.info("network.forwarding_enabled", setting=str(setting))
