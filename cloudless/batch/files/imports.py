"""Finds the modules that a Python script imports, by its syntax."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

_SOURCE_BYTES_MAX: Final = 4 * 2**20
_MODULES_MAX: Final = 10_000


class Imports(NamedTuple):
    """Holds the files of the user's own modules, and the top-level names of all others, also of Python's own."""

    files: set[Path]
    others: set[str]


def is_python(path: Path) -> bool:
    """Returns whether the file ends in `.py`, or has no suffix and a `#!` line that names Python."""
    with path.open("rb") as file:
        return path.suffix == ".py" or (not path.suffix and bool(re.match(rb"#!.*\bpython", file.readline(200))))


def imports_of(script: Path) -> set[str]:
    """Returns the top-level names of the modules that a Python file imports, or none if it does not parse here: it may
    still run on a node."""
    try:
        with script.open("rb") as file:
            nodes = list(ast.walk(ast.parse(file.read(_SOURCE_BYTES_MAX))))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return set()
    names = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    names += [node.module for node in nodes if isinstance(node, ast.ImportFrom) and node.module and not node.level]
    return {name.partition(".")[0] for name in names}


def followed(names: Iterable[str], home: Path) -> Imports:
    """Looks for the named modules in `home`, and for all that they import. Of a package, every module counts."""
    found, todo, seen = Imports(set(), set()), list(names), set[str]()
    while todo and len(found.files) < _MODULES_MAX:
        if (name := todo.pop()) in seen:
            continue
        seen.add(name)
        files = [*home.glob(f"{name}.py"), *home.glob(f"{name}/**/*.py")]
        found.files.update(files)
        todo += (imported for file in files for imported in imports_of(file))
        if not files:
            found.others.add(name)
    return found
