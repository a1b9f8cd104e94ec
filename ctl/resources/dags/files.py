"""Finds DAG files, and the project that they belong to. Runs none of it."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Final

import msgspec

from cloudless.airflow_runtime import PROJECT, SETTINGS
from cloudless.airflow_runtime.compat import changes
from cloudless.airflow_runtime.environment import WRITTEN_FOR
from cloudless.ctl.resources.dags import dbt, project, setup, stated_settings
from cloudless.ctl.resources.dags.ignoring import is_hidden_from_airflow, walk
from cloudless.ctl.resources.dags.project import DAGS, Contents
from cloudless.ctl.resources.dags.requirements import Requirements, requirements_of
from cloudless.ctl.resources.dags.setup import Stated
from cloudless.ctl.resources.dags.text import is_shared, mentioned, text_of, texts_of
from cloudless.manifest.compose_files import DEFAULT_NAMES

_MANIFESTS: Final = (".yaml", ".yml", ".json")


class Terms(msgspec.Struct, frozen=True):
    """Holds what the first `apply` of a project has settled, and later ones keep. It is stored with each workflow."""

    version: int = 1
    kept: tuple[str, ...] = ()  # the top-level entries that an earlier release took, which stay as they are
    is_limited: bool = False  # it gets no others
    assumed: str = ""  # the version of Airflow, if the project states none


@dataclass
class Bundle:
    """DAG files that share an image."""

    root: Path  # it becomes dags/
    whole: bool = False  # all of the directory belongs to them
    dag_files: list[Path] = field(default_factory=list)
    is_complete: bool = False  # `dag_files` has all of the directory's
    earlier: Terms | None = None  # None: the project is new

    def name_of(self, path: Path) -> str:
        """Returns a DAG file's name in the project, below `dags/`."""
        return f"{DAGS}/{path.relative_to(self.root).as_posix()}"

    @cached_property
    def setup(self) -> setup.Setup:
        return setup.setup_of(self.root)

    @cached_property
    def contents(self) -> Contents:
        """Returns the files and links that go into the image. Raises InvalidArgument."""
        if self.whole and not is_shared(self.root):
            terms = self.earlier or Terms()
            return project.of_project(self.root, self.dag_files, self.setup, terms.kept, is_limited=terms.is_limited)
        return project.of_files(self.root, self.dag_files)

    def code(self) -> dict[str, Path]:
        """Returns the image's files, by name in the project."""
        return self.contents.files

    @cached_property
    def terms(self) -> Terms:
        """Returns the earlier terms, or else new ones that assume Airflow 2 if the DAG files suggest it."""
        if self.earlier:
            return self.earlier
        return Terms(assumed="2" if changes.is_for_airflow_2(map(text_of, self.every_dag_file())) else "")

    @cached_property
    def profiles(self) -> dbt.Profiles:
        """Returns the project's dbt profiles. Those that an earlier release took keep their passwords, because their
        tasks may have no secret."""
        terms = self.earlier or Terms()
        new = {
            name: path
            for name, path in self.code().items()
            if not terms.is_limited and name.split("/")[0] not in terms.kept
        }
        return replace(dbt.profiles_in(new), packages=dbt.profiles_in(self.code()).packages)

    def confidential(self) -> dict[str, dict[str, Stated]]:
        """Returns the settings for the fabric's secrets, by secret and key."""
        found = stated_settings.for_secrets(self.setup)
        return found | {SETTINGS: found[SETTINGS] | self.profiles.passwords}

    @cached_property
    def packages(self) -> Requirements:
        """Returns the requirements from requirements.txt, the project's setup and the code in use."""
        places = (self.root, *((self.root.parent,) if self.root.name == DAGS else ()), self.setup.base)
        listed = [path for place in places if (path := place / "requirements.txt").is_file()]
        listed = listed or [path for name, path in self.code().items() if name == "requirements.txt"]
        given = [name for name in self.code() if name.startswith((f"{DAGS}/", "plugins/", "include/"))]
        used = [self.code()[name] for name in mentioned(texts_of(self.code()), given)]
        listed = [] if self.setup.requirement_files else listed[:1]
        return requirements_of(listed, self.setup, used, self.terms.assumed, self.profiles.packages)

    def requirements(self) -> list[str]:
        return list(self.packages.lines)

    def environment(self) -> dict[str, str]:
        """Returns the default variables of the image. Before Airflow 3, every schedule had data intervals."""
        old = {f"AIRFLOW__SCHEDULER__CREATE_{kind}_DATA_INTERVALS": "True" for kind in ("CRON", "DELTA")}
        old[WRITTEN_FOR] = self.packages.version
        found = old if self.packages.version[:1] in ("1", "2") else {}
        for name in (
            target for link, target in self.contents.links.items() if "/.dbt" in link
        ):  # tasks have another home
            found["DBT_PROFILES_DIR"] = f"{PROJECT}/{name}".removesuffix("/profiles.yml")
        return found | stated_settings.for_image(self.setup)

    def every_dag_file(self) -> list[Path]:
        """Returns the paths of the project's DAG files, including those that this command does not apply."""
        return sorted(_dag_files(self.root, self, has_manifests=False) if self.whole else []) or self.dag_files

    def all_dag_files(self) -> list[str]:
        """Returns the names of the DAG files that the image contains."""
        return [name for name in map(self.name_of, sorted(self.every_dag_file())) if name in self.code()]

    def ignore_syntax(self) -> str:
        """Returns the syntax of .airflowignore, `regexp` or `glob`. Airflow 3 changed the default."""
        before = self.setup.version or requirements_of(self._listed(), self.setup, ()).version
        stated = self.setup.value("AIRFLOW__CORE__DAG_IGNORE_FILE_SYNTAX")
        return stated or ("regexp" if before[:1] in ("1", "2") else "glob")

    def _listed(self) -> list[Path]:
        """Returns a list with the project's first requirements.txt; empty if there is none."""
        return [path for place in (self.root, self.setup.base) if (path := place / "requirements.txt").is_file()][:1]


def divide(
    arguments: Sequence[str], *, recursive: bool, is_deployed: Callable[[str], bool] = lambda _: False
) -> tuple[list[Bundle], list[str]]:
    """Splits the arguments of -f into bundles and the remaining arguments. Reading a DAG file runs it, so a directory
    with manifests is searched only if its name is `dags`. `is_deployed`: whether the fabric runs a Compose service."""
    bundles: dict[Path, Bundle] = {}
    others: list[str] = []
    for argument in arguments:
        path, manifests = Path(os.path.abspath(argument)), []
        if argument != "-" and os.path.isdir(path):
            path = _dags_of_project(path, is_deployed, recursive=recursive) or path
            manifests = _manifests(path, recursive=recursive)
        directory = path if os.path.isdir(path) else path.parent
        root = next((ancestor for ancestor in (directory, *directory.parents) if ancestor.name == DAGS), directory)
        bundle = bundles.get(root) or Bundle(root)
        if not (found := [] if argument == "-" else _dag_files(path, bundle, has_manifests=bool(manifests))):
            others.append(argument)
            continue
        others += [str(manifest) for manifest in manifests if b"apiVersion" in manifest.read_bytes()]
        bundles[root] = bundle
        bundle.whole |= path.is_dir() or root.name == DAGS
        bundle.is_complete |= path == root
        bundle.dag_files += [file for file in found if file not in bundle.dag_files]
    return list(bundles.values()), others


def _manifests(directory: Path, *, recursive: bool) -> list[Path]:
    """Returns the sorted files with a manifest's suffix in the directory, without reading them."""
    found = directory.glob("**/*" if recursive else "*")
    return sorted(path for path in found if path.suffix in _MANIFESTS and path.is_file())


def _dag_files(path: Path, bundle: Bundle, *, has_manifests: bool) -> list[Path]:
    """Returns the files that may define DAGs: the path itself, or those of a DAG directory, less ignored."""
    if not os.path.isdir(path):
        return [path] if _may_define_dags(path) else []
    is_plain = not has_manifests and any(map(_may_define_dags, path.glob("*.py")))
    if path.name != DAGS and not is_plain and bundle.setup.dags() != path:
        return []
    syntax = bundle.ignore_syntax()
    files = path.glob("*.py") if is_shared(path) else walk(path)
    return sorted(
        file for file in files if _may_define_dags(file) and not is_hidden_from_airflow(file, bundle.root, syntax)
    )


def _dags_of_project(directory: Path, is_deployed: Callable[[str], bool], *, recursive: bool) -> Path | None:
    """Returns an Airflow project's directory of DAGs; None if it is no such project, or has manifests, or a Compose
    file of something else."""
    if directory.name == DAGS or is_shared(directory):
        return None
    stated = setup.read(directory)
    usual = (directory / DAGS, directory / "airflow" / DAGS)
    dags = stated.dags() or next((path for path in usual if path.is_dir()), None)
    if dags is None and len(deeper := [path for path in directory.glob(f"[!.]*/{DAGS}") if path.is_dir()]) == 1:
        dags = deeper[0]
    if dags is None or (not stated.files and any((directory / name).exists() for name in DEFAULT_NAMES)):
        return None
    if not stated.files and any(map(_may_define_dags, directory.glob("*.py"))) and not any(directory.glob("*.y*ml")):
        return None  # all of it is a directory of DAG files
    beside = (path for path in _manifests(directory, recursive=recursive) if not path.is_relative_to(dags))
    if any("apiVersion" in text_of(path) for path in beside):
        return None
    # Whoever runs Airflow itself from this Compose file would get each run twice.
    return None if stated.service and is_deployed(stated.service) else dags


def _may_define_dags(path: Path) -> bool:
    """Applies Airflow's own test for a DAG file. One in UTF-16 counts too, so that its import fails and it is not
    silently left out."""
    text = text_of(path).lower() if path.suffix == ".py" else ""
    return "airflow" in text and ("dag" in text or "asset" in text)
