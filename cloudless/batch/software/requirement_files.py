"""Finds the files behind a list of packages: the lists that it includes, and the packages that it names by a path."""

from __future__ import annotations

import contextlib
import itertools
import re
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cloudless.batch.files import trees
from cloudless.batch.software.packages import Requirements
from cloudless.core.syntax import saved_text

LISTS_MAX: Final = 100
_ENTRIES_MAX: Final = 20_000  # of a project's directory
_INCLUDED: Final = re.compile(r"(?m)^\s*(?:-r|-c|--requirement|--constraint)[\s=]*(\S+)")
_LOCAL: Final = re.compile(
    r"(?m)^\s*(?:(?:-e|--editable)[\s=]*|[\w.\[\],-]+\s*@\s*)?(file:[^\s;#]+|[\w.~/\\:-]*(?:[./\\][^\s;#\[]*))"
)
_LOCAL_IN_TOML: Final = re.compile(r'\b(?:path|directory|editable)\s*=\s*"(?!\.")([^"]+)"')
_SOURCES: Final = (".py", ".toml", ".cfg")
_TOML: Final = (".toml", ".lock")


def _text_of(path: Path) -> str:
    return saved_text.decode(path.read_bytes(), "replace")


def included_by(text: str, directory: Path) -> list[Path]:
    return [directory / _path(name) for name in _INCLUDED.findall(text)]


def _path(text: str) -> str:
    """Converts a `file:` URL into a path, and returns any other text unchanged."""
    return urllib.request.url2pathname(urllib.parse.urlsplit(text).path) if text.startswith("file:") else text


def digests(wanted: Requirements) -> list[str]:
    """Returns the digests of the files that decide the packages besides the list itself. One that is missing is left
    for the installation to report."""
    if wanted.origin is None:
        return []
    home, found = wanted.origin.parent, list[str]()
    todo = [(home, "\n".join(wanted.listed), _LOCAL), (home, wanted.project, _LOCAL_IN_TOML)]
    with contextlib.suppress(OSError):
        if (file := wanted.file) is not None:
            todo.append((home, _text_of(file), _LOCAL_IN_TOML if file.suffix in _TOML else _LOCAL))
    for directory, text, local in itertools.islice(todo, LISTS_MAX):  # it grows meanwhile
        for path in included_by(text, directory):
            with contextlib.suppress(OSError, ValueError):
                todo.append((path.parent, _text_of(path), _LOCAL))
                found.append(trees.digest_of(path))
        for location in local.findall(text):
            with contextlib.suppress(OSError, ValueError):
                found += map(trees.digest_of, _files_of(home / _path(location)))
    return found


def _files_of(package: Path) -> Iterator[str]:
    """Yields a package's archive, or only the code in its directory, where inputs and results may lie too."""
    if package.is_file():
        yield str(package)
    elif any((package / name).is_file() for name in ("pyproject.toml", "setup.py")):
        files = itertools.islice(trees.files_below(str(package), _is_own), _ENTRIES_MAX)
        yield from (path for path in files if path.endswith(_SOURCES))


def _is_own(path: str) -> bool:
    is_environment = any(Path(path, name).exists() for name in ("pyvenv.cfg", "conda-meta"))
    return not is_environment and Path(path).name != "node_modules"
