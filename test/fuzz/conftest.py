"""Timed fuzzing. With FUZZ_SECONDS set, each file gets that much CPU time, shared evenly by its tests, instead of a
fixed number of examples. Every round has its own seed, and a failure prints the command that replays it.
"""

from __future__ import annotations

import functools
import os
import secrets
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import hypothesis
import pytest

SECONDS = float(os.environ.get("FUZZ_SECONDS") or 0)
SEED = os.environ.get("FUZZ_SEED", "")
# the wall time that one CPU second may take on a busy machine
_PATIENCE = 20


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if not (SECONDS or SEED):
        return
    here = Path(__file__).parent
    chosen = [
        item
        for item in items
        if item.path.parent == here and isinstance(item, pytest.Function) and hypothesis.is_hypothesis_test(item.obj)
    ]
    tests = Counter(item.path for item in chosen)
    for item in chosen:
        share_s = SECONDS / tests[item.path]
        item.obj = _for_a_time(item.obj, share_s, item.nodeid)
        item.add_marker(pytest.mark.timeout(120 + _PATIENCE * share_s))


def _for_a_time(test: Callable[..., None], seconds: float, name: str) -> Callable[..., None]:
    """Wraps the test to run new examples until it has used `seconds` of CPU. With FUZZ_SEED, only that round runs."""

    @functools.wraps(test)
    def rounds(**arguments: Any) -> None:
        ends_s = time.process_time() + seconds
        while True:
            seed = int(SEED) if SEED else secrets.randbits(32)
            try:
                hypothesis.seed(seed)(test)(**arguments)
            except BaseException as error:
                soak = "SOAK=1 " if os.environ.get("SOAK") else ""  # it sets the number of examples in a round
                error.add_note(f"replay: {soak}FUZZ_SEED={seed} .venv/bin/python -m pytest '{name}'")
                raise
            if SEED or time.process_time() >= ends_s:
                return

    return rounds
