"""Runs `nft` to apply a script to the kernel in one transaction."""

import functools
import math
import os
import subprocess
import threading
import time
from collections.abc import Callable
from typing import Final

from cloudless.errors import CloudlessError, FailedPrecondition, Internal

_PROGRAM: Final = "nft"
_TIMEOUT_S: Final = 20
_FAILURE_S: Final = 60.0
# nft allocates about 0.5 MiB for each table on the machine, and starts over whenever another process commits. If glibc
# returns that memory in between, each attempt faults it in again. On a busy machine, no attempt then finishes in time.
_KEEP_HEAP: Final = {"MALLOC_TRIM_THRESHOLD_": str(2**28), "MALLOC_MMAP_THRESHOLD_": str(2**25)}


def run(script: str) -> None:
    """Applies a script, which blocks for about 10 ms. Raises Internal if nft rejects it, FailedPrecondition without
    nft."""
    try:
        done = subprocess.run(
            [_PROGRAM, "-f", "-"],
            input=script,
            text=True,
            capture_output=True,
            timeout=_TIMEOUT_S,
            check=False,
            env={**os.environ, **_KEEP_HEAP},
        )
    except FileNotFoundError:
        raise FailedPrecondition(
            "nft is not installed", reason="FeatureMissing", remedy="install the package nftables"
        ) from None
    except subprocess.TimeoutExpired:
        raise Internal(f"nft did not finish within {_TIMEOUT_S} s") from None
    if done.returncode != 0:
        raise Internal(f"nft refused the table: {done.stderr.strip().splitlines()[0] if done.stderr else '?'}")


def remembered(check: Callable[[], str]) -> Callable[[], str]:
    """Caches a `check` that returns why the kernel lacks a capability. Success (empty) is cached permanently. A failure
    may be transient, as on a busy machine, so it is probed again after a minute."""
    known: tuple[str, float] | None = None  # the result and its expiry

    @functools.wraps(check)
    def ask() -> str:
        """Returns the cached result of `check`; a failure is checked again after a delay."""
        nonlocal known
        if known is None or time.monotonic() >= known[1]:
            why = check()
            known = why, time.monotonic() + _FAILURE_S if why else math.inf
        return known[0]

    return ask


def probe(script: str) -> str:
    """Runs a script that leaves no state. Returns why it failed; empty if it did not. Blocks for about 10 ms."""
    try:
        run(script)
    except CloudlessError as error:
        return error.message
    return ""


def probe_name() -> str:
    """Returns a per-thread name for probe tables, which no bridge has."""
    return f"p{os.getpid():x}_{threading.get_native_id():x}"
