"""Limits a replica's egress bandwidth with a token bucket outside its network namespace, where it cannot be changed.

The replica's traffic arrives at the host's end of its link and is redirected through an `ifb` device with a token
bucket (tc-tbf(8)). Excess traffic is queued briefly and then dropped, as on a slow link. Traffic to the replica is not
limited.
"""

import functools
import os
import shutil
import subprocess
from typing import Final

from cloudless.host.commands import run_command

_TIMEOUT_S: Final = 10
_BURST_BYTES_MIN: Final = 32 * 1024
_BURST_MS: Final = 10  # the burst at full speed; a longer one would let short transfers exceed the limit
_LATENCY_MS: Final = 100

_run = functools.partial(run_command, timeout_s=_TIMEOUT_S)


def why_not() -> str:
    """Returns why this device cannot limit bandwidth; empty if it can. Probes by creating a temporary device."""
    for program in ("tc", "ip"):
        if shutil.which(program) is None:
            return f"{program} is not installed"
    probe = f"cp{os.getpid()}"
    try:
        _run("ip", "link", "add", probe, "type", "ifb")
        _run("tc", "qdisc", "add", "dev", probe, "root", *_bucket(10**6))
    except OSError as error:
        return f"the kernel cannot shape traffic: {error.strerror}"
    finally:
        remove(probe)
    return ""


def limit(link: str, shaper: str, *, bits_per_second: int) -> None:
    """Limits the rate of the traffic that arrives on `link`. `shaper` names the device created for this. Idempotent.
    Raises OSError."""
    remove(shaper)
    try:
        _run("ip", "link", "add", shaper, "type", "ifb")
        _run("ip", "link", "set", shaper, "up")
        _run("tc", "qdisc", "replace", "dev", shaper, "root", *_bucket(bits_per_second))
        _forget(link)
        _run("tc", "qdisc", "add", "dev", link, "handle", "ffff:", "ingress")
        redirect = ("action", "mirred", "egress", "redirect", "dev", shaper)
        _run("tc", "filter", "add", "dev", link, "parent", "ffff:", "protocol", "all", "u32", "match", "u32", "0", "0",
             *redirect)  # fmt: skip
    except OSError:
        remove(shaper)
        raise


def remove(shaper: str) -> None:
    """Deletes the shaping device. Idempotent."""
    subprocess.run(["ip", "link", "delete", shaper], capture_output=True, check=False, timeout=_TIMEOUT_S)


def _bucket(bits_per_second: int) -> tuple[str, ...]:
    """Returns the `tc` arguments of a token bucket filter with this rate."""
    burst = max(_BURST_BYTES_MIN, bits_per_second // 8 * _BURST_MS // 1000)
    return ("tbf", "rate", f"{bits_per_second}bit", "burst", f"{burst}b", "latency", f"{_LATENCY_MS}ms")


def _forget(link: str) -> None:
    """Deletes the link's ingress qdisc, if it has one."""
    deleting = ["tc", "qdisc", "delete", "dev", link, "ingress"]
    subprocess.run(deleting, capture_output=True, check=False, timeout=_TIMEOUT_S)
