"""Runs `probe.py` once per process and caches the result, because the kernel's features do not change."""

import functools
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

from cloudless.errors import Unavailable

_SCRIPT = Path(__file__).with_name("probe.py")
_TIMEOUT_S = 20.0
NAMES = (
    "landlock",
    "seccomp",
    "broker",
    "mount-namespace",
    "terminals",
    "userns",
    "proot",
    "loader-by-path",
    "loader-by-exe",
)


@dataclass(frozen=True, slots=True)
class ProbeResult:
    available: bool
    detail: str


def confines_reads(found: Mapping[str, ProbeResult]) -> bool:
    """Returns whether reads can be confined. Under proot every program starts through proot's loader. If no Landlock
    rule can name that file, reading and executing stay unrestricted."""
    has_loader = found["loader-by-path"].available or found["loader-by-exe"].available
    return found["landlock"].available and (has_loader or not found["proot"].available)


@functools.cache
def run() -> Mapping[str, ProbeResult]:
    """Returns a finding for each of NAMES. The first call takes about 30 ms, to run one small interpreter.

    Raises Unavailable (KernelNotProbed) if the probe did not answer, as on a device that is out of memory; the next
    call retries. Treating that as a kernel without features would run processes without their sandbox.
    """
    why = ""
    found: dict[str, ProbeResult] = {}
    try:
        done = subprocess.run(
            [sys.executable, "-I", "-S", str(_SCRIPT)], capture_output=True, text=True, timeout=_TIMEOUT_S, check=False
        )
        why = (done.stderr.strip().splitlines() or [""])[-1]
        lines = [line.split(" ", 2) for line in done.stdout.splitlines()]
        # skips a truncated line
        found = {line[0]: ProbeResult(line[1] == "1", line[2]) for line in lines if len(line) == 3}
    except (OSError, subprocess.TimeoutExpired) as error:
        why = str(error)
    if missing := [name for name in NAMES if name not in found]:
        raise Unavailable(
            f"cannot detect the kernel's confinement features: no result for {', '.join(missing)}: "
            f"{why or 'the probe exited'}",
            reason="KernelNotProbed",
            remedy="this is retried automatically; check that the device has free memory and can start processes",
        )
    return MappingProxyType(found)
