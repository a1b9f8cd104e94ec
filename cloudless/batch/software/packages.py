"""Finds the Python packages and the programs that a batch needs, in the user's files and flags."""

from __future__ import annotations

import ast
import json
import re
import sys
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from cloudless.batch.model import MapOptions
from cloudless.batch.software.missing import hint
from cloudless.core.syntax import saved_text
from cloudless.errors import InvalidArgument

__all__ = ["OFFICIAL_IMAGE", "Requirements", "hint", "requirements_of"]

OFFICIAL_IMAGE: Final = re.compile(r"(?:.*/)?python:(3\.[0-9]+(?:\.[0-9]+)?)\b.*")
_BLOCK: Final = re.compile(r"^# /// script[ \t]*\n((?:#(?: .*)?\n)+?)# ///[ \t]*$", re.MULTILINE)  # PEP 723
_PROJECT_FILES: Final = ("pyproject.toml", "pylock.toml", "environment.yml", "environment.yaml")
_OTHER_LOCKS: Final = ("poetry.lock", "pdm.lock", "Pipfile.lock", "pixi.lock", "conda-lock.yml")
_BYTES_MAX: Final = 16 * 2**20
_MODULES_MAX: Final = 10_000


class Requirements(NamedTuple):
    origin: Path | None  # None: there is only --with
    text: bytes | None  # all that decides the results; None: nothing does
    file: Path | None = None  # lists the Python packages, unless `listed` does
    listed: tuple[str, ...] = ()  # lines of a requirements file
    python: str = ""  # the versions that fit, as in `requires-python`
    programs: tuple[str, ...] = ()  # match specs of conda
    channels: tuple[str, ...] = ()
    variables: Mapping[str, str] = {}
    is_optional: bool = False  # the user has not asked for the file, and the script may do without it
    notes: tuple[str, ...] = ()


class _Dependencies(msgspec.Struct, rename="kebab"):
    """Holds the dependencies in inline script metadata, the table `project`, or the head of a lock file."""

    dependencies: tuple[str, ...] = ()
    requires_python: str = ""
    dynamic: tuple[str, ...] = ()


class _CondaFile(msgspec.Struct):
    dependencies: tuple[str | dict[str, tuple[str, ...] | None], ...]
    channels: tuple[str, ...] | None = None
    variables: dict[str, str | int | float] | None = None


def requirements_of(script: Path | None, options: MapOptions) -> Requirements | None:
    """Returns the requirements of the stated file or else the script, plus --with. Raises InvalidArgument."""
    found = _requirements_in_file(Path(options.requirements)) if options.requirements else None
    # An image is taken to have its packages, unless it is an official one of Python.
    takes_packages = not options.image or options.python or OFFICIAL_IMAGE.fullmatch(options.image)
    if options.requirements is None and script is not None and takes_packages:
        found = _of_script(script)
    if not options.programs:
        return found
    found = found or Requirements(None, None)
    return found._replace(
        text=(found.text or b"") + b"\0" + json.dumps(sorted(set(options.programs))).encode(),
        programs=(*found.programs, *options.programs),
        channels=(*found.channels, "conda-forge"),
    )


def _of_script(script: Path) -> Requirements | None:
    """Finds a script's requirements in its inline metadata, a requirements.txt, or a project file near it."""
    if block := _BLOCK.search(text_of(script)):
        stated = _parse_dependencies(re.sub(r"(?m)^# ?", "", block[1]), f"the `# /// script` block of {script}")
        if not all(dependency[:1].isalnum() for dependency in stated.dependencies):
            raise _refused(f"dependencies in {script} must be a list of requirements")
        if not (stated.dependencies or stated.requires_python):
            return None
        text = "\n".join(stated.dependencies).encode() or None
        return Requirements(script, text, listed=stated.dependencies, python=stated.requires_python)
    if path := next(filter(Path.is_file, (script.with_name("requirements.txt"), Path("requirements.txt"))), None):
        return _requirements_in_file(path)
    between = [parent for parent in script.parents if not script.is_absolute() and ".." not in parent.parts]
    paths = [directory / name for directory in (script.parent, *between, Path()) for name in _PROJECT_FILES]
    paths = list(filter(Path.is_file, dict.fromkeys(paths)))
    notes = []
    for path in paths if paths and _imports_packages(script) else ():
        try:
            found = _requirements_in_file(path)
        except InvalidArgument as error:
            notes.append(f"warning: {error.message}, so it is ignored")
            continue
        if found.file or found.listed or found.programs:
            return found._replace(is_optional=True)
    return Requirements(None, None, notes=tuple(notes)) if notes else None


def _imports_packages(script: Path) -> bool:
    """Returns whether the script or one of its local modules imports anything beyond the standard library."""
    todo, seen = [script], set(sys.stdlib_module_names)
    while todo and len(seen) < _MODULES_MAX:
        for name in set(_imports(todo.pop())) - seen:
            seen.add(name)
            local = [*script.parent.glob(f"{name}.py"), *script.parent.glob(f"{name}/**/*.py")]
            if not local:
                return True
            todo += local
    return False


def _imports(path: Path) -> Iterator[str]:
    """Yields the top-level modules that a Python file imports, or "?" if it cannot be parsed."""
    try:
        nodes = list(ast.walk(ast.parse(_read(path))))
    except (SyntaxError, ValueError, RecursionError, InvalidArgument):
        yield "?"  # it may be for a later Python, and import anything
        return
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module.partition(".")[0]


def _requirements_in_file(path: Path) -> Requirements:
    """Reads the requirements of a conda file, project, lock or list; refuses locks uv cannot read."""
    if path.suffix in (".yml", ".yaml"):
        return _requirements_in_conda_file(path)
    if path.name == "pyproject.toml":
        return _requirements_in_pyproject(path)
    if path.name in _OTHER_LOCKS:
        raise _refused(f"{path} is a lock file that uv cannot read", "export it as pylock.toml or requirements.txt")
    is_lock = path.name == "uv.lock" or path.suffix == ".toml"
    return Requirements(
        path, _read(path), path, python=_parse_dependencies(text_of(path), path).requires_python if is_lock else ""
    )


def _requirements_in_pyproject(path: Path) -> Requirements:
    """Returns a project's requirements, from the lock beside it if any; refuses a stale lock."""
    project = _parse_dependencies(text_of(path), path, table="project")
    if lock := next(filter(Path.is_file, map(path.with_name, ("uv.lock", "pylock.toml"))), None):
        locked = _requirements_in_file(lock)
        names = {_canonical(package) for package in re.findall(r'(?m)^name = "(.*)"', text_of(lock))}
        for dependency in project.dependencies:
            if ";" not in dependency and (name := _canonical(re.split(r"[^\w.-]", dependency.strip())[0])) not in names:
                raise _refused(f"{lock} lacks {name}, which {path.name} lists", "update it, as with `uv lock`")
        return locked._replace(python=locked.python or project.requires_python)
    has_packages = project.dependencies or "dependencies" in project.dynamic or "[tool.poetry" in text_of(path)
    file = path if has_packages else None
    return Requirements(
        path, _read(path), file, python=project.requires_python, notes=_warnings_about_ignored_locks(path)
    )


def _requirements_in_conda_file(path: Path) -> Requirements:
    """Returns the pip packages, programs, channels and variables of a conda environment file."""
    import yaml

    try:
        stated = msgspec.convert(yaml.safe_load(text_of(path)), _CondaFile)
    except (yaml.YAMLError, msgspec.ValidationError, RecursionError) as error:
        raise _refused(f"{path} is no environment file of conda: {' '.join(str(error).split())}") from None
    listed = [
        line
        for dependency in stated.dependencies
        if isinstance(dependency, dict)
        for line in dependency.get("pip") or ()
    ]
    included = [path.parent / found[1] for line in listed if (found := re.fullmatch(r"-r\s*(?:file:)?([^:]+)", line))]
    # Anaconda's own channels need a licence, and conda-forge has their packages.
    channels = [
        channel for channel in stated.channels or () if channel not in ("defaults", "nodefaults", "anaconda", "main")
    ]
    is_complete = channels and "nodefaults" in (stated.channels or ())
    return Requirements(
        path,
        b"\0".join([text_of(path).encode(), *map(_read, included)]),
        listed=tuple(listed),
        programs=tuple(dependency for dependency in stated.dependencies if isinstance(dependency, str)),
        channels=tuple(channels if is_complete else [*channels, "conda-forge"]),
        variables={name: str(value) for name, value in (stated.variables or {}).items()},
        notes=_warnings_about_ignored_locks(path),
    )


def _warnings_about_ignored_locks(path: Path) -> tuple[str, ...]:
    """Returns a warning for each unsupported lock file beside the path."""
    found = filter(Path.is_file, map(path.with_name, _OTHER_LOCKS))
    return tuple(f"warning: {lock} is ignored, so versions can differ from those that it pins" for lock in found)


def _canonical(name: str) -> str:
    """Returns a package's name normalized as in PEP 503."""
    return re.sub(r"[-_.]+", "-", name).lower()


def _parse_dependencies(text: str, origin: object, *, table: str = "") -> _Dependencies:
    """Decodes the dependency fields of TOML text, or of one of its tables, and refuses invalid TOML."""
    try:
        document: Any = tomllib.loads(text)
        return msgspec.convert(document.get(table, {}) if table else document, _Dependencies)
    except (tomllib.TOMLDecodeError, msgspec.ValidationError) as error:
        raise _refused(f"{origin}: {error}") from None


def text_of(path: Path) -> str:
    """Returns the file's UTF-8 or UTF-16 text with LF newlines; refuses an unreadable or huge file."""
    return saved_text.decode(_read(path), "replace").replace("\r\n", "\n")


def _read(path: Path) -> bytes:
    """Returns the file's bytes; refuses one that is unreadable or too large, but truncates a `.py`."""
    try:
        with path.open("rb") as file:
            data = file.read(_BYTES_MAX + 1)
    except OSError as error:
        raise _refused(f"cannot read {path}: {error.strerror}", "check its path") from None
    if len(data) > _BYTES_MAX and path.suffix != ".py":
        raise _refused(f"{path} has more than {_BYTES_MAX // 2**20} MiB", "name a list of packages")
    return data


def _refused(message: str, remedy: str = "correct it") -> InvalidArgument:
    return InvalidArgument(message, reason="BadInput", remedy=remedy)
