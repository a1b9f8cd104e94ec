"""Reads the byte counters of network interfaces from /proc."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple


class Traffic(NamedTuple):
    received_bytes: int
    sent_bytes: int


def of_machine(root: Path = Path("/")) -> Traffic | None:
    """Returns the sum of the hardware interfaces; bridges and tunnels would count packets twice. In a container, which
    has no hardware, the interface of the default route counts instead. Returns None if there is neither."""
    try:
        counters = _counters(root / "proc/net/dev")
        names = {name for name in counters if (root / "sys/class/net" / name / "device").exists()}
        if not names:
            routes = map(str.split, (root / "proc/net/route").read_text(errors="replace").splitlines())
            names = {route[0] for route in routes if route[1:2] == ["00000000"]}
    except OSError:
        return None
    return _sum(traffic for name, traffic in counters.items() if name in names)


def of_process(pid: int) -> Traffic | None:
    """Returns the traffic of a process's network namespace, without loopback; None if it shares ours or has exited."""
    try:
        if Path(f"/proc/{pid}/ns/net").samefile("/proc/self/ns/net"):
            return None
        return _sum(traffic for name, traffic in _counters(Path(f"/proc/{pid}/net/dev")).items() if name != "lo")
    except OSError:
        return None


def _counters(path: Path) -> dict[str, Traffic]:
    """Returns the received and sent bytes of each interface in a /proc/net/dev file, by name."""
    lines = (line.rpartition(":") for line in path.read_text(errors="replace").splitlines()[2:])
    return {name.strip(): Traffic(int(values.split()[0]), int(values.split()[8])) for name, _, values in lines}


def _sum(parts: Iterable[Traffic]) -> Traffic | None:
    """Returns the total of the counters, or None if there are none."""
    found = list(parts)
    return Traffic(*map(sum, zip(*found, strict=True))) if found else None
