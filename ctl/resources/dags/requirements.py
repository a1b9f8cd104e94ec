"""Determines the Python version and the packages of a project's image."""

import re
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.airflow_runtime import AIRFLOW_VERSION, PYTHON_MAX
from cloudless.ctl.app import App
from cloudless.ctl.resources.dags.setup import Setup
from cloudless.ctl.resources.dags.text import text_of
from cloudless.errors import FailedPrecondition
from cloudless.manifest.local_work import DagImage

_NOT_INSTALLED: Final = ("AirflowFailed", "BuildFailed", "JobFailed")
# Usual installations of Airflow have these, so few projects list them.
_PROVIDERS: Final = (
    *("amazon", "cncf.kubernetes", "docker", "ftp", "google", "http", "imap", "microsoft.azure", "postgres"),
    *("redis", "sftp", "slack", "snowflake", "sqlite", "ssh"),
)
_MODULES: Final = {"psycopg2": "psycopg2-binary", "bs4": "beautifulsoup4", "sklearn": "scikit-learn"} | {
    module: module for module in ("pandas", "numpy", "boto3", "pyarrow", "pytz", "sqlalchemy")
}
_AIRFLOW: Final = re.compile(r"apache[-_]airflow(?:[-_]core|[-_]task[-_]sdk)?(\[[^]]*\])?\s*([=<>~!;].*)?", re.I)
_PINNED: Final = re.compile(r"([\w.-]+(?:\[[^]]*\])?)\s*[=<>~!][^;]*(;.*)?")
_CONSTRAINTS: Final = re.compile(r"(?:-c|--constraint)[ =]+\S*airflow/constraints-(\d[\d.]*\d)?.*")
# Their versions follow from Airflow's.
_OF_AIRFLOW: Final = re.compile(
    r"apache-airflow-.*|astronomer-.*|opentelemetry-.*|pydantic(-core)?|sqlalchemy|pendulum|alembic|attrs|croniter|httpx"
    r"|cryptography|jinja2|markupsafe|packaging|pluggy|protobuf|psutil|pyyaml|requests|rich|structlog|tenacity|grpcio"
    r"|typing-extensions|python-dateutil|jsonschema|fsspec|fastapi|starlette|uvicorn|pyjwt|sqlparse|click|anyio"
    r"|psycopg2-binary"
)


class _Release(NamedTuple):
    python: int  # the minor version of its default image, or the oldest that the runtime supports
    pandas: str
    numpy: str


# From the constraints that Airflow publishes. A row holds until the next release in the table.
_RELEASES: Final = {
    (1, 0): _Release(11, "1.1.4", "1.19.4"),
    (2, 0): _Release(11, "1.2.4", "1.20.2"),
    (2, 1): _Release(11, "1.3.3", "1.20.3"),
    (2, 2): _Release(11, "1.3.5", "1.21.5"),
    (2, 6): _Release(11, "1.5.3", "1.24.4"),
    (2, 7): _Release(11, "2.0.3", "1.24.4"),
    (2, 8): _Release(11, "2.1.4", "1.24.4"),
    (2, 9): _Release(12, "2.1.4", "1.26.4"),
    (3, 1): _Release(12, "2.3.3", "2.4.2"),
    (3, 2): _Release(13, "2.3.3", "2.4.6"),
}
_LAST_OF_2: Final = "2.11.2"
_UNTIL: Final = (3, 3)
_OLDEST: Final = {"pandas": "1.5.3", "numpy": "1.24.4"}  # of the last series that has wheels for Python 3.11
# For each minor version of Python, the first releases that have wheels for it.
_FIRST_WHEELS: Final[dict[int, dict[str, tuple[int, ...]]]] = {
    11: {"pandas": (1, 5, 1), "numpy": (1, 23, 2)},
    12: {"pandas": (2, 1, 1), "numpy": (1, 26), "dbt-core": (1, 7), "psycopg2-binary": (2, 9, 9)}
    | {"scikit-learn": (1, 3, 1), "scipy": (1, 11, 2), "pyarrow": (14,), "matplotlib": (3, 7, 3), "duckdb": (0, 10)},
    13: {"pandas": (2, 2, 3), "numpy": (2, 1), "dbt-core": (1, 10), "psycopg2-binary": (2, 9, 10)},
    14: {"pandas": (2, 3, 3), "numpy": (2, 3, 2), "dbt-core": (1, 12), "psycopg2-binary": (2, 9, 11)},
}


@dataclass(frozen=True, slots=True)
class Requirements:
    lines: tuple[str, ...]  # for pip. Airflow's is the first
    version: str  # the other version of Airflow that the project was written for, if it states one or is assumed to
    unpinned: tuple[str, ...]
    python: str
    differences: tuple[str, ...]  # from the project's own installation
    is_assumed: bool


def requirements_of(
    listed: Iterable[Path], setup: Setup, code: Iterable[Path], assumed: str = "", adapters: Collection[str] = ()
) -> Requirements:
    """Computes the image's requirements from the project's files and imports. `assumed` is the version of Airflow if
    the project states none, and `adapters` are those of its dbt profiles."""
    seen: set[Path] = set()
    lines = [line for path in (*listed, *setup.requirement_files) for line in _lines(path, seen)] + setup.requirements
    airflows = [found for line in lines if (found := _AIRFLOW.fullmatch(line))]
    versions = [found[1] for airflow in airflows if (found := re.match(r"(?:==|~=) *(\d[\d.]*\d)", airflow[2] or ""))]
    versions += [found[1] for line in lines if (found := _CONSTRAINTS.fullmatch(line))]
    # pip would choose the last release of Airflow 2.
    versions += [_LAST_OF_2 for airflow in airflows if re.search(r"< *3(\.0)*(?![\d.])", airflow[2] or "")]
    version = next(filter(None, (*versions, setup.version, assumed)), AIRFLOW_VERSION)
    version = "" if version == AIRFLOW_VERSION else version
    lines = [line for line in lines if not _AIRFLOW.fullmatch(line) and not (version and _CONSTRAINTS.fullmatch(line))]
    lines = [re.sub(r"(?i)^psycopg2(?![\w-])", "psycopg2-binary", line) for line in lines]  # it needs no compiler
    bound = [line for line in lines if version and _PINNED.fullmatch(line) and _OF_AIRFLOW.fullmatch(_name(line))]
    lines = [unpinned([line])[0] if line in bound else line for line in lines]
    text = "\n".join(text_of(path) for path in code if path.suffix in (".py", ".sh"))
    has_dbt = any(_name(line).startswith("dbt-") and _name(line) != "dbt-core" for line in lines)
    added = _bundled(text) | set(adapters if not has_dbt and re.search(r"(?i)dbt", text) else ())
    lines += sorted(added - set(map(_name, lines)))
    lines, python, differences = _as_released(lines, version, setup.python)
    extras = next((airflow[1] for airflow in airflows if airflow[1]), "")
    every = tuple(dict.fromkeys((f"apache-airflow{extras}=={AIRFLOW_VERSION}", *lines)))
    is_assumed = bool(assumed) and not any((*versions, setup.version))
    return Requirements(every, version, tuple(map(_name, bound)), f"3.{python}", differences, is_assumed)


def _version_tuple(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d{1,9}", version)))


def _allows(line: str, release: _Release) -> bool:
    """Returns whether the line asks for pandas or NumPy in a range that contains the release's version."""
    from packaging.requirements import InvalidRequirement, Requirement  # slow to import

    try:
        wanted = Requirement(line)
    except InvalidRequirement:
        return False
    version = {"pandas": release.pandas, "numpy": release.numpy}.get(_name(line))
    return version is not None and not (wanted.extras or wanted.url) and version in wanted.specifier


def _as_released(lines: list[str], version: str, named_python: int) -> tuple[list[str], int, tuple[str, ...]]:
    """Returns the lines with the versions of the release, a Python that has wheels of them, and what differs."""
    minor = (*_version_tuple(version), 99)[:2]
    release = next((known for first, known in reversed(_RELEASES.items()) if version and first <= minor < _UNTIL), None)
    if release:  # its image has both, and pip keeps a package that satisfies a requirement
        lines = [_name(line) if _allows(line, release) else line for line in lines]
    pins = {_name(line): found[1] for line in lines if (found := re.fullmatch(r"[\w.-]+ *== *([\d.]+)", line))}
    names = set(map(_name, lines))
    # A project that chooses one of the two has chosen a pair that the release does not have.
    if release and not any(_name(line) in _OLDEST and _PINNED.fullmatch(line) for line in lines):
        pins |= {"pandas": release.pandas} if "pandas" in names else {}
        pins |= {"numpy": release.numpy} if names & set(_OLDEST) else {}
    elif "numpy" not in pins and _version_tuple(pins.get("pandas", "9")) < (2, 2, 2):
        lines = [*(line for line in lines if line != "numpy"), "numpy<2"]  # those releases do not state this limit
    differences = []
    for name in (package for package in _OLDEST if _version_tuple(pins.get(package, "9")) < _FIRST_WHEELS[11][package]):
        differences.append(f"{name} {_OLDEST[name]} instead of {pins[name]}")
        pins[name] = _OLDEST[name]
    lines = [line for line in lines if _name(line) not in pins.keys() & _OLDEST] + [
        f"{package}=={pins[package]}" for package in _OLDEST if package in pins
    ]
    limits = {"pandas": "<3"} if version[:1] in ("1", "2") else {}  # pandas 3 silently ignores chained assignments
    limits |= {"sqlalchemy": "<2.1"} if release else {}  # which has another default driver for PostgreSQL
    if any(re.match(r"numpy *(== *1\.|< *2\b)", line) for line in lines):
        limits["pyarrow"] = "<18"  # its later releases fail on import then
    lines = [line + limits.get(line, "") for line in lines if line != "sqlalchemy" or release]
    python = max(11, min(named_python or (release.python if release else sys.version_info[1]), PYTHON_MAX[1]))
    for candidate, firsts in _FIRST_WHEELS.items():
        if any(_version_tuple(pins.get(name, "99")) < first for name, first in firsts.items()):
            python = max(11, min(python, candidate - 1))
    if named_python not in (0, python):
        differences.append(f"Python 3.{python} instead of 3.{named_python}")
    if "sqlalchemy" in names and version[:1] in ("1", "2"):
        differences.append("SQLAlchemy 2 with the autocommit of version 1")
    return lines, python, tuple(differences)


def installed[T](app: App, image: DagImage, install: Callable[[DagImage], T]) -> T:
    """Calls `install`, and retries with fewer pins if it fails. Pins from the time of another Airflow often have no
    wheel for today's Python, or conflict with this Airflow."""
    while True:
        try:
            return install(image)
        except FailedPrecondition as error:
            loose = _loosened(image.requirements, error.message)
            if not image.may_unpin or loose == image.requirements or error.reason not in _NOT_INSTALLED:
                raise
            dropped = ", ".join(line for line in image.requirements if line not in loose)
            app.note(f"warning: {error.message}\nwarning: trying other versions than {dropped}, which may change data")
        image = replace(image, requirements=loose)


def _loosened(lines: Sequence[str], failure: str) -> tuple[str, ...]:
    """Drops the pins that the failure names, or else all. pandas stays below 3, and is the last to go."""
    loose = [
        "pandas<3" if re.match(r"pandas *(<|[=~]= *[12]\.)", line) else bare
        for line, bare in zip(lines, unpinned(lines), strict=True)
    ]
    pinned = {_name(line) for line, relaxed in zip(lines, loose, strict=True) if line != relaxed}
    named = pinned & set(re.findall(r"[\w-]+", failure.lower().replace("_", "-")))
    dropped = named - {"pandas"} or named or pinned
    return tuple(relaxed if _name(line) in dropped else line for line, relaxed in zip(lines, loose, strict=True))


def unpinned(lines: Sequence[str]) -> tuple[str, ...]:
    """Returns the requirements without any version but Airflow's."""
    found = ((line, None if _AIRFLOW.fullmatch(line) else _PINNED.fullmatch(line)) for line in lines)
    return tuple(pin[1] + (pin[2] or "") if pin else line for line, pin in found)


def _name(line: str) -> str:
    """Returns the normalized package name of a requirement."""
    return re.split(r"[^\w-]", line)[0].lower().replace("_", "-")


def _bundled(text: str) -> set[str]:
    """Returns the packages that the code uses and that usual installations of Airflow include."""
    modules = "\n".join(re.findall(r"^[ \t]*(?:from|import) +([\w.]+)", text, re.M))
    used = [name for name in _PROVIDERS if re.search(rf"^airflow\.(providers\.{name}\b|\w+\.{name}_)", modules, re.M)]
    if "airflow.providers.common.sql" in modules:  # the connection's type chooses the provider
        used += [name for name in ("postgres", "sqlite") if name in text.lower()]
    found = {f"apache-airflow-providers-{name.replace('.', '-')}" for name in used}
    found |= {"pandas"} if re.search(r"\.get_(pandas_)?df\(", text) else set()
    found |= {package for name, package in _MODULES.items() if re.search(rf"^{name}\b", modules, re.M)}
    found |= {"sqlalchemy"} if "get_sqlalchemy_engine" in text or "postgres" in used else set()
    found |= {"psycopg2-binary"} if "sqlalchemy" in found and "postgresql" in text else set()
    return found | ({"pyarrow"} if "pandas" in found else set())  # Airflow stores a DataFrame in an XCom as Parquet


def _lines(path: Path, seen: set[Path]) -> Iterator[str]:
    """Yields the lines of a requirements file without comments, following `-r` includes once each."""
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
