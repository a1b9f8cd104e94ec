"""Finds the Python packages and the programs that a batch needs, in the user's files and flags."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from cloudless.batch.model import MapOptions
from cloudless.batch.software import calls, imported, wishes
from cloudless.batch.software.missing import hint
from cloudless.batch.software.wishes import Wish
from cloudless.core.syntax import saved_text
from cloudless.errors import InvalidArgument
from cloudless.wording import listed

__all__ = ["OFFICIAL_IMAGE", "Requirements", "hint", "requirements_of", "stated_requirements"]

OFFICIAL_IMAGE: Final = re.compile(r"(?:.*/)?python:(3\.[0-9]+(?:\.[0-9]+)?)\b.*")
NODES_OWN: Final = "none"  # among the programs: none goes along unasked
_BLOCK: Final = re.compile(r"^# /// script[ \t]*\n((?:#(?: .*)?\n)+?)# ///[ \t]*$", re.MULTILINE)  # PEP 723
_PATH: Final = re.compile(r"""\bpath\s*=\s*(["'])(.*?)\1""")
_PROJECT_FILES: Final = ("pyproject.toml", "pylock.toml", "environment.yml", "environment.yaml")
_OTHER_LOCKS: Final = ("poetry.lock", "pdm.lock", "Pipfile.lock")  # uv cannot read them
_CONDA_LOCKS: Final = ("pixi.lock", "conda-lock.yml")
_BYTES_MAX: Final = 16 * 2**20


class Requirements(NamedTuple):
    origin: Path | None  # None: there is only --with
    text: bytes | None  # all that decides the results; None: nothing does
    file: Path | None = None  # lists the Python packages, unless `listed` does
    listed: tuple[str, ...] = ()  # lines of a requirements file
    python: str = ""  # the versions that fit, as in `requires-python`
    programs: tuple[str, ...] = ()  # match specs of conda
    channels: tuple[str, ...] = ()
    variables: Mapping[str, str] = {}
    project: str = ""  # the text of a pyproject.toml that has `listed`, with their sources
    constraints: tuple[str, ...] = ()  # the versions in a lock file of another tool
    is_optional: bool = False  # a project's file that the user has not named
    refusal: InvalidArgument | None = None  # why such a file cannot be used
    fallbacks: tuple[tuple[str, ...], ...] = ()  # other lines to try in turn, if the packages cannot be installed
    users: imported.Imported | None = None  # what the user's Python has, if a local loop could run with that
    is_listed: bool = True  # a file states the packages
    wishes: tuple[Wish, ...] = ()  # for the programs that the command runs
    needs_system: bool = False  # the command reads files in the user's /usr or /etc
    notes: tuple[str, ...] = ()


class _Dependencies(msgspec.Struct, rename="kebab"):
    """Holds the dependencies in inline script metadata, the table `project`, or the head of a lock file."""

    dependencies: tuple[str, ...] = ()
    requires_python: str = ""
    dynamic: tuple[str, ...] = ()


class _CondaFile(msgspec.Struct):
    dependencies: tuple[str | dict[str, tuple[str, ...] | None], ...]
    channels: tuple[str, ...] | None = None


def requirements_of(script: Path | None, options: MapOptions, command: Sequence[str] = ()) -> Requirements | None:
    """Returns all that a command needs: what a list states or else its Python code imports, and its programs. `script`
    is its Python script; None: look for one. Raises InvalidArgument and FailedPrecondition."""
    made = calls.of_command(command) if command else []
    pythons = [call for call in made if call.is_python]
    if script is not None and not pythons:
        pythons = [calls.Call(["python", str(script)], is_typed=True)]
    found = _stated(script or next(filter(None, (call.script for call in pythons)), None), options)
    has_list = found is not None or options.programs or "PATH" in options.env
    users = imported.of_calls(pythons if _takes_packages(options) and options.requirements is not False else ())
    if options.requirements is None and _takes_packages(options) and (found is None or found.is_optional):
        found = _with_imported(found, users, pythons)
    is_stated = found is not None and found.origin is not None and found.is_listed and (users.lacking or found.programs)
    if made and users.python and not (is_stated or options.image or NODES_OWN in options.programs):
        found = (found or Requirements(None, None))._replace(users=users)
    found = _with_programs(found, options)
    wished = () if options.image or NODES_OWN in options.programs else wishes.of_calls(made, only_known=bool(has_list))
    return (found or Requirements(None, None))._replace(wishes=wished) if wished else found


def stated_requirements(script: Path | None, options: MapOptions) -> Requirements | None:
    """Returns the requirements of the stated file or else the script, plus --with. Raises InvalidArgument."""
    return _with_programs(_stated(script, options), options)


def _stated(script: Path | None, options: MapOptions) -> Requirements | None:
    if options.requirements is None and script is not None and _takes_packages(options):
        return _of_script(script)
    return _requirements_in_file(Path(options.requirements)) if options.requirements else None


def _takes_packages(options: MapOptions) -> bool:
    """An image is taken to have its packages, unless it is an official one of Python."""
    return bool(not options.image or options.python or OFFICIAL_IMAGE.fullmatch(options.image))


def _with_programs(found: Requirements | None, options: MapOptions) -> Requirements | None:
    if not (named := tuple(spec for spec in options.programs if spec != NODES_OWN)):
        return found
    found = found or Requirements(None, None)
    return found._replace(
        text=(found.text or b"") + b"\0" + json.dumps(sorted(set(named))).encode(),
        programs=(*found.programs, *named),
        channels=(*found.channels, "conda-forge"),
    )


def _with_imported(
    project: Requirements | None, found: imported.Imported, pythons: Sequence[calls.Call]
) -> Requirements | None:
    """Returns the imported packages, at the user's versions. They stand in for a project's file only if that cannot be
    used, and the user has them all."""
    if project is not None and project.refusal is None:
        return project if found.lacking else project._replace(fallbacks=(found.lines, *found.fallbacks))
    notes = []
    if project is not None and project.refusal is not None:
        if found.lacking:
            raise project.refusal
        notes.append(f"note: items get your installed versions, because {project.refusal.message}")
    if found.lacking:
        what = f"the command imports {listed(found.lacking)}, which your {pythons[0].name} does not find"
        notes.append(f"note: {what}; items get only the packages that you have, or list in a requirements.txt")
    if not found.lines:
        return Requirements(None, None, notes=tuple(notes)) if notes else None
    origin, text = pythons[0].script or Path("the command"), "\n".join(found.lines).encode()
    return Requirements(
        origin, text, listed=found.lines, fallbacks=found.fallbacks, is_listed=False, notes=tuple(notes)
    )


def _of_script(script: Path) -> Requirements | None:
    """Finds a script's requirements in its inline metadata, a requirements.txt, or a project file near it."""
    if block := _BLOCK.search(text_of(script)):
        inline = re.sub(r"(?m)^# ?", "", block[1])
        stated = _parse_dependencies(inline, f"the `# /// script` block of {script}")
        if not all(dependency[:1].isalnum() for dependency in stated.dependencies):
            raise _refused(f"dependencies in {script} must be a list of requirements")
        if not (stated.dependencies or stated.requires_python):
            return None
        if project := _as_project(inline, script):
            found = Requirements(script, inline.encode(), listed=stated.dependencies, python=stated.requires_python)
            return found._replace(project=project)
        text = "\n".join(stated.dependencies).encode() or None
        return Requirements(script, text, listed=stated.dependencies, python=stated.requires_python)
    if path := next(filter(Path.is_file, (script.with_name("requirements.txt"), Path("requirements.txt"))), None):
        return _requirements_in_file(path)
    between = [parent for parent in script.parents if not script.is_absolute() and ".." not in parent.parts]
    paths = [directory / name for directory in (script.parent, *between, Path()) for name in _PROJECT_FILES]
    paths = list(filter(Path.is_file, dict.fromkeys(paths)))
    refusal = None
    for path in paths if paths and imported.modules_of(calls.Call(["python", str(script)], is_typed=True)) else ():
        try:
            found = _requirements_in_file(path)
            if found.origin == path:  # and not a lock beside it
                _refuse_conda_locks(path)
        except InvalidArgument as error:
            refusal = refusal or error
            continue
        if found.file or found.listed or found.programs:
            return found._replace(is_optional=True)
    return Requirements(None, None, is_optional=True, refusal=refusal) if refusal else None


def _as_project(inline: str, script: Path) -> str:
    """Returns inline metadata as a pyproject.toml, if it has settings of uv. uv ignores those when it installs for a
    script."""
    if "uv" not in tomllib.loads(inline).get("tool", ()):
        return ""
    home = script.parent.absolute()
    anchored = _PATH.sub(lambda found: f"path = {json.dumps(str(home / found[2]), ensure_ascii=False)}", inline)
    project = f'[project]\nname = "script"\nversion = "0"\n{anchored}'
    if "uv" not in tomllib.loads(project).get("tool", ()):
        raise _refused(f"the settings of uv in {script} are dotted keys", "write them as a table, such as [tool.uv]")
    return project


def _refuse_conda_locks(path: Path) -> None:
    for lock in filter(Path.is_file, map(path.with_name, _CONDA_LOCKS)):
        remedy = f"to run with other versions than it pins, use -r {path}, or -r none"
        raise _refused(f"{lock} is a lock file that map cannot read", remedy)


def _requirements_in_file(path: Path) -> Requirements:
    """Reads the requirements of a conda file, project, lock or list; refuses locks uv cannot read."""
    if path.name in (*_OTHER_LOCKS, *_CONDA_LOCKS):
        raise _refused(f"{path} is a lock file that uv cannot read", "export it as pylock.toml or requirements.txt")
    if path.suffix in (".yml", ".yaml"):
        return _requirements_in_conda_file(path)
    if path.name == "pyproject.toml":
        return _requirements_in_pyproject(path)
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
    pins = tuple(pin for lock in filter(Path.is_file, map(path.with_name, _OTHER_LOCKS)) for pin in _pins_in(lock))
    text = _read(path) + "\n".join(pins).encode()
    return Requirements(path, text, file, python=project.requires_python, constraints=pins)


def _pins_in(lock: Path) -> Iterator[str]:
    """Yields the versions in a lock file of Poetry, PDM or Pipenv, as the lines of a constraints file."""
    try:
        if lock.name == "Pipfile.lock":
            entries = [{"name": name, **entry} for name, entry in json.loads(text_of(lock))["default"].items()]
        else:
            entries = tomllib.loads(text_of(lock)).get("package", ())
        for entry in (entry for entry in entries if "version" in entry):
            marker = entry.get("markers") or entry.get("marker")
            marker = marker.get("main") if isinstance(marker, dict) else marker  # Poetry has one for each group
            yield f"{entry['name']}=={entry['version'].lstrip('=')}" + (f" ; {marker}" if marker else "")
    except (ValueError, LookupError, TypeError, AttributeError):
        raise _refused(f"{lock} is damaged", "write it again with its tool") from None


def _requirements_in_conda_file(path: Path) -> Requirements:
    """Returns the pip packages, programs, channels and variables of a conda environment file."""
    import yaml

    try:
        stated = msgspec.convert(yaml.safe_load(text_of(path)), _CondaFile)
        # As they are written: YAML would read 0123 as 83, and 1.10 as 1.1.
        variables = yaml.load(text_of(path), yaml.BaseLoader).get("variables") or {}  # noqa: S506 - it makes only text
        variables = msgspec.convert(variables, dict[str, str])
    except (yaml.YAMLError, msgspec.ValidationError, RecursionError) as error:
        raise _refused(f"{path} is no environment file of conda: {' '.join(str(error).split())}") from None
    lines = [
        line
        for dependency in stated.dependencies
        if isinstance(dependency, dict)
        for line in dependency.get("pip") or ()
    ]
    included = [path.parent / found[1] for line in lines if (found := re.fullmatch(r"-r\s*(?:file:)?([^:]+)", line))]
    # Anaconda's own channels need a licence, and conda-forge has their packages.
    channels = [
        channel for channel in stated.channels or () if channel not in ("defaults", "nodefaults", "anaconda", "main")
    ]
    is_complete = channels and "nodefaults" in (stated.channels or ())
    return Requirements(
        path,
        b"\0".join([text_of(path).encode(), *map(_read, included)]),
        listed=tuple(lines),
        programs=tuple(dependency for dependency in stated.dependencies if isinstance(dependency, str)),
        channels=tuple(channels if is_complete else [*channels, "conda-forge"]),
        variables=variables,
    )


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
