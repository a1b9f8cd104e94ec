"""The packages of a project's image."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, TypeVar

from cloudless.airflow_runtime import AIRFLOW_VERSION
from cloudless.ctl.app import App
from cloudless.ctl.resources.dags.setup import Setup
from cloudless.ctl.resources.dags.text import text_of
from cloudless.errors import FailedPrecondition
from cloudless.manifest.local_work import DagImage

_T = TypeVar("_T")
_NOT_INSTALLED: Final = ("AirflowFailed", "BuildFailed", "JobFailed")
# Usual installations of Airflow have these, so few projects list them.
_PROVIDERS: Final = (
    *("amazon", "cncf.kubernetes", "docker", "ftp", "google", "http", "imap", "microsoft.azure", "postgres"),
    *("redis", "sftp", "slack", "snowflake", "sqlite", "ssh"),
)
_MODULES: Final = {"psycopg2": "psycopg2-binary"} | {x: x for x in ("pandas", "numpy", "boto3", "pyarrow", "pytz")}
_AIRFLOW: Final = re.compile(r"apache[-_]airflow(?:[-_]core|[-_]task[-_]sdk)?(\[[^]]*\])?\s*([=<>~!;].*)?", re.I)
_PINNED: Final = re.compile(r"([\w.-]+(?:\[[^]]*\])?)\s*[=<>~!][^;]*(;.*)?")
_CONSTRAINTS: Final = re.compile(r"(?:-c|--constraint)[ =]+\S*airflow/constraints-(\d[\d.]*\d)?.*")
# Their versions follow from Airflow's.
_OF_AIRFLOW: Final = re.compile(
    r"apache-airflow-.*|astronomer-.*|opentelemetry-.*|pydantic(-core)?|sqlalchemy|pendulum|alembic|attrs|croniter|httpx"
    r"|cryptography|jinja2|markupsafe|packaging|pluggy|protobuf|psutil|pyyaml|requests|rich|structlog|tenacity|grpcio"
    r"|typing-extensions|python-dateutil|jsonschema|fsspec|fastapi|starlette|uvicorn|pyjwt|sqlparse|click|anyio"
)


@dataclass(frozen=True, slots=True)
class Requirements:
    lines: tuple[str, ...]  # for pip. Airflow's is the first
    version: str  # the other version of Airflow that the project was written for, if it states one
    unpinned: tuple[str, ...]


def requirements_of(listed: Iterable[Path], setup: Setup, code: Iterable[Path]) -> Requirements:
    seen: set[Path] = set()
    lines = [line for path in (*listed, *setup.requirement_files) for line in _lines(path, seen)] + setup.requirements
    airflows = [found for line in lines if (found := _AIRFLOW.fullmatch(line))]
    versions = [found[1] for each in airflows if (found := re.match(r"(?:==|~=) *(\d[\d.]*\d)", each[2] or ""))]
    versions += [found[1] for line in lines if (found := _CONSTRAINTS.fullmatch(line))]
    version = next(filter(None, (*versions, setup.version)), AIRFLOW_VERSION)
    version = "" if version == AIRFLOW_VERSION else version
    lines = [x for x in lines if not _AIRFLOW.fullmatch(x) and not (version and _CONSTRAINTS.fullmatch(x))]
    lines = [re.sub(r"(?i)^psycopg2(?![\w-])", "psycopg2-binary", line) for line in lines]  # it needs no compiler
    bound = [x for x in lines if version and _PINNED.fullmatch(x) and _OF_AIRFLOW.fullmatch(_name(x))]
    lines = [unpinned([line])[0] if line in bound else line for line in lines]
    stated = set(map(_name, lines))
    if "numpy" not in stated and any(re.match(r"pandas *== *(1\.|2\.[01]\b)", line) for line in lines):
        lines, stated = [*lines, "numpy<2"], stated | {"numpy"}  # those releases do not state this limit
    extras = next((each[1] for each in airflows if each[1]), "")
    added = sorted(_bundled(code) - stated)
    if any(re.match(r"numpy *(== *1\.|< *2\b)", line) for line in lines):  # its later releases fail on import then
        added = [f"{each}<18" if each == "pyarrow" else each for each in added]
    every = (f"apache-airflow{extras}=={AIRFLOW_VERSION}", *lines, *added)
    if version[:1] in ("1", "2"):  # its images had pandas 2 or older; pandas 3 silently ignores chained assignments
        every = tuple("pandas<3" if each == "pandas" else each for each in every)
    return Requirements(tuple(dict.fromkeys(every)), version, tuple(map(_name, bound)))


def installed(app: App, image: DagImage, install: Callable[[DagImage], _T]) -> _T:
    """Pins from the time of another Airflow often have no wheel for today's Python, or conflict with this Airflow."""
    try:
        return install(image)
    except FailedPrecondition as error:
        loose = unpinned(image.requirements)
        if not image.may_unpin or loose == image.requirements or error.reason not in _NOT_INSTALLED:
            raise
        names = ", ".join(_name(line) for line in image.requirements if line not in loose)
        app.note(
            f"warning: {error.message}\nwarning: trying the newest versions of {names}; pin others in requirements.txt"
        )
    return install(replace(image, requirements=loose))


def unpinned(lines: Sequence[str]) -> tuple[str, ...]:
    """Without any version but Airflow's."""
    found = ((line, None if _AIRFLOW.fullmatch(line) else _PINNED.fullmatch(line)) for line in lines)
    return tuple(pin[1] + (pin[2] or "") if pin else line for line, pin in found)


def _name(line: str) -> str:
    return re.split(r"[^\w-]", line)[0].lower().replace("_", "-")


def _bundled(files: Iterable[Path]) -> set[str]:
    text = "\n".join(text_of(path) for path in files if path.suffix == ".py")
    modules = "\n".join(re.findall(r"^[ \t]*(?:from|import) +([\w.]+)", text, re.M))
    used = [name for name in _PROVIDERS if re.search(rf"^airflow\.(providers\.{name}\b|\w+\.{name}_)", modules, re.M)]
    if "airflow.providers.common.sql" in modules:  # the connection's type chooses the provider
        used += [name for name in ("postgres", "sqlite") if name in text.lower()]
    found = {f"apache-airflow-providers-{name.replace('.', '-')}" for name in used}
    found |= {"pandas"} if re.search(r"\.get_(pandas_)?df\(", text) else set()
    found |= {package for name, package in _MODULES.items() if re.search(rf"^{name}\b", modules, re.M)}
    return found | ({"pyarrow"} if "pandas" in found else set())  # Airflow stores a DataFrame in an XCom as Parquet


def _lines(path: Path, seen: set[Path]) -> Iterator[str]:
    if path.resolve() in seen:
        return
    seen.add(path.resolve())
    path.stat()  # a missing file is an error
    for raw in text_of(path).splitlines():
        line = re.sub(r"(^|\s)#.*", "", raw).strip()
        if included := re.fullmatch(r"(?:-r|--requirement)[ =]+([^:]+)", line):
            yield from _lines(path.parent / included[1], seen)
        elif line:
            yield line
