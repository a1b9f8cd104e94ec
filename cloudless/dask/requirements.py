"""Lists the packages of a cluster's workers, at the caller's versions, because pickles pass between them."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import re
import sys
import tomllib
import warnings
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from cloudless.batch.model import MapOptions
from cloudless.batch.software import packages, programs, targets
from cloudless.dask.project import Project
from cloudless.host import extras

SERIES: Final = f"{sys.version_info.major}.{sys.version_info.minor}"
_TOP_LEVEL: Final = re.compile(r"^(\w+)(?:/|\s*$|(?:\.[\w-]+)?\.(?:py|so|pyd),)", re.MULTILINE)
_LINUX: Final = {"os_name": "posix", "platform_system": "Linux", "sys_platform": "linux"}


def requirements_of(project: Project, options: MapOptions, more: Sequence[str] = ()) -> packages.Requirements:
    """Returns Dask, the packages that the project imports or lists as for `map`, and `more`. With `requirements=False`,
    those of the project are left out. Raises InvalidArgument."""
    stated = packages.requirements_of(project.script, options) or packages.Requirements(None, None)
    listed = next(filter(Path.is_file, map(Path, ("requirements.txt", "pyproject.toml"))), None)
    if listed and project.script is None and options.requirements is None:
        stated = packages.requirements_of(None, dataclasses.replace(options, requirements=listed)) or stated
    providers = _providers(project.imports) if options.requirements is not False else {}
    imported = [name for module in sorted(project.imports) for name in providers.get(module, ())]
    lines = _pinned(["distributed", *more, *_lines_of(stated), *imported])
    return stated._replace(
        origin=stated.origin or project.script or Path("this program"),
        text="\n".join([*lines, *stated.programs]).encode(),
        file=None,
        listed=lines,
        python=f"=={SERIES}.*",
        is_optional=False,
    )


def with_python(wanted: packages.Requirements, platforms: Iterable[targets.Target]) -> packages.Requirements:
    """Adds the caller's series of Python from conda-forge, if a node has another and can run that one."""
    others = [
        platform.python
        for platform in platforms
        if platform.python.series != SERIES and programs.supports(platform.python)
    ]
    if not (others or wanted.programs):
        return wanted
    return wanted._replace(programs=(*wanted.programs, f"python={SERIES}"))


def drop_foreign_warning_filters(wanted: packages.Requirements) -> None:
    """Removes this process's warning filters for classes that workers lack, if they have scikit-learn. That pickles the
    filters into each task, and such a filter would end every worker that gets the task."""
    names = {canonicalize_name(re.split(r"[^\w.-]", line)[0]) for line in wanted.listed}
    if "scikit-learn" not in names:
        return
    providers = _providers({entry[2].__module__.partition(".")[0] for entry in warnings.filters})
    for entry in list(warnings.filters):
        owners = providers.get(entry[2].__module__.partition(".")[0], ())
        if owners and names.isdisjoint(map(canonicalize_name, owners)):
            warnings.filters.remove(entry)  # type: ignore[attr-defined]


def _providers(modules: Collection[str]) -> dict[str, list[str]]:
    """Returns the installed distributions that have each of these top-level modules.

    `metadata.packages_distributions` has the same answer, but checks every installed file, which takes seconds."""
    found: dict[str, list[str]] = {}
    for distribution in metadata.distributions():
        listed = distribution.read_text("top_level.txt") or distribution.read_text("RECORD") or ""
        for module in set(_TOP_LEVEL.findall(listed)).intersection(modules):
            found.setdefault(module, []).append(distribution.name)
    return found


def _lines_of(stated: packages.Requirements) -> Iterator[str]:
    """Yields the requirement lines that are listed directly or in the requirements, project or lock file."""
    yield from stated.listed
    if stated.file is None:
        return
    if stated.file.suffix not in (".toml", ".lock"):
        for line in re.sub(r"\\\n", " ", packages.text_of(stated.file)).splitlines():
            yield re.sub(r"(^|\s)(#|--hash).*", "", line).strip()
    elif (project := stated.file.with_name("pyproject.toml")).is_file():  # a lock also has the tools for development
        yield from tomllib.loads(packages.text_of(project)).get("project", {}).get("dependencies", ())
    else:
        yield from (package["name"] for package in tomllib.loads(packages.text_of(stated.file)).get("packages", ()))


def _pinned(lines: Iterable[str]) -> tuple[str, ...]:
    """Replaces each requirement that is installed here by its version and those of its dependencies."""
    todo, seen, found = list(filter(None, lines)), set[tuple[str, str]](), dict[str, None]()
    for line in todo:
        try:
            requirement = Requirement(line)
        except InvalidRequirement:  # an option or a path
            found[line] = None
            continue
        name = canonicalize_name(requirement.name)
        if name in extras.DISTRIBUTIONS or (requirement.marker and not requirement.marker.evaluate(_LINUX)):
            continue
        try:
            installed = metadata.distribution(name)
        except metadata.PackageNotFoundError:
            found[line] = None
            continue
        for extra in (wanted for wanted in ("", *sorted(requirement.extras)) if (name, wanted) not in seen):
            seen.add((name, extra))
            found[_pin(name, installed)] = None
            todo += _dependencies(installed, _LINUX | {"extra": extra})
    return tuple(filter(None, found))


def _pin(name: str, installed: metadata.Distribution) -> str:
    """Returns the requirement that pins an installed package, or "" if it is editable and so is sent as files."""
    origin = json.loads(installed.read_text("direct_url.json") or "{}")
    if origin.get("dir_info", {}).get("editable"):
        return ""
    fragment = f"#subdirectory={origin['subdirectory']}" if "subdirectory" in origin else ""
    if vcs := origin.get("vcs_info"):
        return f"{name} @ {vcs['vcs']}+{origin['url']}@{vcs['commit_id']}{fragment}"
    # conda records the directory in which a package was built, on another machine.
    if origin and (installed.read_text("INSTALLER") or "").strip() != "conda":
        return f"{name} @ {origin['url']}{fragment}"
    return f"{name}=={installed.version.partition('+')[0]}"


def _dependencies(installed: metadata.Distribution, environment: Mapping[str, str]) -> Iterator[str]:
    """Yields the distribution's direct requirements that apply in the environment, without markers."""
    for line in installed.requires or ():
        with contextlib.suppress(InvalidRequirement):
            requirement = Requirement(line)
            if requirement.marker is None or requirement.marker.evaluate(dict(environment)):
                requirement.marker = None
                yield str(requirement)
