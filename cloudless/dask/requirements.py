"""Lists the packages of a cluster's workers, at the caller's versions, because pickles pass between them."""

from __future__ import annotations

import dataclasses
import re
import sys
import tomllib
import warnings
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from packaging.utils import canonicalize_name

from cloudless.batch.model import MapOptions
from cloudless.batch.software import packages, programs, targets
from cloudless.batch.software.installed import Installation, without_builds
from cloudless.dask.project import Project

SERIES: Final = f"{sys.version_info.major}.{sys.version_info.minor}"


def requirements_of(project: Project, options: MapOptions, more: Sequence[str] = ()) -> packages.Requirements:
    """Returns Dask, the packages that the project imports or lists as for `map`, and `more`. With `requirements=False`,
    those of the project are left out. Raises InvalidArgument."""
    stated = packages.stated_requirements(project.script, options) or packages.Requirements(None, None)
    listed = next(filter(Path.is_file, map(Path, ("requirements.txt", "pyproject.toml"))), None)
    if listed and project.script is None and options.requirements is None:
        stated = packages.stated_requirements(None, dataclasses.replace(options, requirements=listed)) or stated
    providers = Installation().providers(project.imports) if options.requirements is not False else {}
    imported = [name for module in sorted(project.imports) for name in providers.get(module, ())]
    lines = Installation().pinned(["distributed", *more, *_lines_of(stated), *imported], with_editable=False)
    return stated._replace(
        origin=stated.origin or project.script or Path("this program"),
        text="\n".join([*lines, *stated.programs]).encode(),
        file=None,
        listed=lines,
        python=f"=={SERIES}.*",
        is_optional=False,
        project="",
        constraints=(),
        fallbacks=without_builds(lines),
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
    providers = Installation().providers({entry[2].__module__.partition(".")[0] for entry in warnings.filters})
    for entry in list(warnings.filters):
        owners = providers.get(entry[2].__module__.partition(".")[0], ())
        if owners and names.isdisjoint(map(canonicalize_name, owners)):
            warnings.filters.remove(entry)  # type: ignore[attr-defined]


def _lines_of(stated: packages.Requirements) -> Iterator[str]:
    """Yields the requirement lines that are listed directly or in the requirements, project or lock file."""
    if not stated.project:  # or an index could supply a namesake; what is imported is pinned to its origin anyway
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
