"""Runs the real GNU parallel, and generates command lines that it shares with `cloudlessctl map`."""

from __future__ import annotations

import os
import random
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from cloudless.testing.missing import require_program

PARTS = ("", ".", "/", "//", "/.")


class Form(NamedTuple):
    """`lists` are the files that `sources` name. `names` may stand in a placeholder before its part, as 2 in {2/.}."""

    flags: Sequence[str]
    sources: Sequence[str]
    names: Sequence[str]
    lists: dict[str, str]
    stdin: str = ""


def parallel(*arguments: str, stdin: bytes = b"", cwd: Path | None = None) -> subprocess.CompletedProcess[bytes]:
    """Its commands run in sh, as those of `map` do."""
    require_program("parallel")
    home = Path(tempfile.gettempdir(), "cloudless-test-parallel")  # it measures the longest command line once
    home.mkdir(exist_ok=True)
    environment = {"HOME": str(home), "PATH": "/usr/bin:/bin", "PARALLEL_SHELL": "/bin/sh", "LC_ALL": "C"}
    environment["TZ"] = os.environ.get("TZ", ":/etc/localtime")
    command = ["parallel", "--will-cite", *arguments]
    return subprocess.run(command, input=stdin, cwd=cwd, env=environment, capture_output=True, timeout=120, check=False)


def form_of(chance: random.Random, values: Sequence[str]) -> Form:
    """Returns any combination of sources, columns and groups."""
    flags, sources, lists, names, stdin = ["-j", str(chance.randint(1, 3))], [], {}, ["", "", "1", "2", "3", "-1"], ""
    width, has_header = chance.choice((1, 1, 2, 3)), chance.random() < 0.3
    flags += ["--colsep", chance.choice((",", ",+", r"\s*,"))] * (width > 1) + ["--header", ":"] * has_header
    flags += ["--link"] * (chance.random() < 0.2)
    flags += chance.choice(([], [], ["-X"], ["-m"], ["-N2"], ["-N", "3"], ["--max-args", "2"], ["-N1"], ["-N0"]))
    for number in range(count := chance.randint(1, 3)):
        lines = [",".join(chance.choices(values, k=width)) for _ in range(chance.randint(1, 4))]
        columns = [f"{name}{number}" for name in ("city", "year", "rate")[:width]] * has_header
        lines, names = [",".join(columns)] * has_header + lines, names + columns
        plus = "+" * (number > 0 and chance.random() < 0.3)
        if count == 1 and chance.random() < 0.3 and len(flags) > 2:
            stdin = "\n".join(lines) + "\n"
        elif chance.random() < 0.6:
            sources += [f":::{plus}", *lines]
        else:
            lists[f"list{number}"] = "\n".join(lines) + chance.choice(("\n", ""))
            sources += [f"::::{plus}", f"list{number}"]
    return Form(flags, sources, names, lists, stdin)


def word_of(chance: random.Random, form: Form) -> str:
    """Returns text with placeholders, which needs no quotes."""
    if "-N0" in form.flags:  # it has no values
        return "n{#}"
    pieces = (f"{{{chance.choice(form.names)}{chance.choice(PARTS)}}}" for _ in range(chance.choice((1, 1, 2))))
    return chance.choice(("", "", "x", "n{#}-")) + "_".join(pieces) + chance.choice(("", "", ".out"))
