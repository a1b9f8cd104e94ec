"""Finds the packages that a command's Python code imports, at the versions with which it would run on this machine."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.batch.files import imports
from cloudless.batch.software.calls import Call

if TYPE_CHECKING:
    from cloudless.batch.software.installed import Installation

_IMPORT: Final = re.compile(r"(?:^|;)\s*(?:from\s+(\w+)|import\s+([\w., ]+))", re.MULTILINE)


class Imported(NamedTuple):
    """Holds the lines of a requirements file, and the user's Python."""

    lines: tuple[str, ...] = ()
    fallbacks: tuple[tuple[str, ...], ...] = ()
    python: Installation | None = None
    lacking: tuple[str, ...] = ()  # the modules that the user's Python does not find either


def modules_of(call: Call) -> set[str]:
    """Returns the modules that a call of Python imports, other than those of the user and of the standard library."""
    if (script := call.script) is not None:
        names, home = imports.imports_of(script), script.parent
    else:
        values = dict(zip(call.words, call.words[1:], strict=False))
        listed = [values.get("-m", ""), *map("".join, _IMPORT.findall(values.get("-c", "")))]
        names, home = {re.split(r"\W", part.strip())[0] for text in listed for part in text.split(",")}, Path()
    for directory in (home, *map(Path, filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep)))):
        names = imports.followed(names - {"", "__main__"} - sys.stdlib_module_names, directory).others
    return names - {"__main__"} - sys.stdlib_module_names


def of_calls(calls: Sequence[Call]) -> Imported:
    """Returns the imported packages of these calls of Python. Raises FailedPrecondition."""
    by_python: dict[str, set[str]] = {}
    for call in calls:
        by_python.setdefault(call.words[0], set()).update(modules_of(call))
    if not by_python:
        return Imported()
    from cloudless.batch.software import installed  # it is slow to import, and many batches run no Python

    lines, lacking, first = set[str](), set[str](), None
    for python, modules in by_python.items():
        found = installed.Installation.of_program(python, modules)
        names = [name for providers in found.providers(modules).values() for name in providers] if modules else []
        lines.update(found.pinned([*names, *found.plugins(modules)], with_editable=True))
        lacking.update(modules - found.origins.keys())
        first = first or (found if found.program else None)
    return Imported(tuple(sorted(lines)), installed.without_builds(sorted(lines)), first, tuple(sorted(lacking)))
