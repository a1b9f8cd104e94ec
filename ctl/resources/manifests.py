"""Reads manifests from files, directories and stdin. If any has a problem, all are rejected."""

import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import compose_directories
from cloudless.deploy.projects import as_apps
from cloudless.errors import InvalidArgument, NotFound
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.ctl.resources.dags.files import Bundle
    from cloudless.ctl.resources.dags.reading import Build
    from cloudless.manifest import FileProblem, Parsed, Source
    from cloudless.manifest.workstation import Workstation

SUFFIXES: Final = (".yaml", ".yml", ".json")
_MODELS: Final = (".bpmn", ".dmn", ".form")
KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
PROBLEMS_SHOWN: Final = 100
_NAMED_MAX: Final = 5


def read_all(
    app: App,
    files: Sequence[str],
    *,
    recursive: bool,
    consequence: str = "",
    compose: ComposeSettings | None = None,
    offline: bool = False,
    build: Build | None = None,
) -> Parsed:
    """Parses all files. If there are problems, prints them and raises InvalidArgument with `consequence` appended.
    With `compose`, a project that is an app gets the names of that app, unless the fabric must not be asked."""
    files = files or compose_directories.listed_files(app.environment)
    if not files:
        raise usage("no manifest was given", "give files or directories with -f, or - for stdin")
    bundles, files = _dag_bundles(app, files, recursive=recursive, offline=offline or compose is None)
    sources = list(sources_of(app, files, recursive=recursive))
    if files:
        compose_directories.note_overrides(app, files)
    local = workstation(app, compose or ComposeSettings())
    if compose is not None and not offline:
        local = connected(app, local)
    offline = offline or compose is None
    return read_sources(app, sources, local, consequence=consequence, bundles=bundles, offline=offline, build=build)


def _dag_bundles(
    app: App, files: Sequence[str], *, recursive: bool, offline: bool
) -> tuple[Sequence[Bundle], Sequence[str]]:
    """Splits the paths into bundles of DAG files and the remaining paths."""
    if not any(name.endswith(".py") or os.path.isdir(name) for name in files):
        return (), files
    from cloudless.ctl.resources.dags.files import divide

    def is_deployed(service: str) -> bool:
        """Returns whether a workload of the namespace is labeled with this Compose service."""
        running = () if offline else app.fabric.listed("Workload", [(app.namespace, "")], COMPOSE_SERVICE)
        return any(workload.metadata.labels[COMPOSE_SERVICE] == service for workload in running)

    try:
        return divide(files, recursive=recursive, is_deployed=is_deployed)
    except OSError as error:
        raise InvalidArgument(f"cannot read {error.filename}: {error.strerror}") from None


def workstation(app: App, compose: ComposeSettings) -> Workstation:
    from cloudless.manifest.workstation import Workstation

    return Workstation(working_directory(), app.environment, compose)


def connected(app: App, local: Workstation, *, adopting: bool = False) -> Workstation:
    """Returns the workstation with lazy lookups in the fabric and in git. Only a Compose project asks the fabric, so a
    mistake in a file is reported even without a context."""
    from cloudless.manifest.git_history import deleted_in_git, outside_checkout

    recorded, deployed = cache(lambda: app.fabric.volume_content()), cache(lambda: app.fabric.deployed())
    return replace(
        local,
        app_names=lambda model: app.fabric.app_names(model, adopting=adopting),
        volume_content=lambda name: recorded()(name),
        deployed=lambda kind: deployed()(kind),
        deleted_in_git=deleted_in_git,
        outside_checkout=outside_checkout,
    )


def read_sources(
    app: App,
    sources: Sequence[Source],
    workstation: Workstation,
    *,
    consequence: str = "",
    bundles: Sequence[Bundle] = (),
    offline: bool = True,
    build: Build | None = None,
    is_shown: Callable[[FileProblem], bool] | None = None,
) -> Parsed:
    """Works like `read_all`, for files that have been read. `is_shown` selects the warnings to print."""
    from cloudless.manifest import parse

    # If every manifest specifies its namespace, no context is needed to read them.
    namespace = app.settings.text("namespace", "CLOUDLESS_NAMESPACE") or _namespace(app)
    parsed = parse(sources, namespace=namespace, workstation=workstation)
    for bundle in bundles:
        from cloudless.ctl.resources.dags.reading import with_dags

        parsed = with_dags(app, parsed, bundle, namespace, offline=offline, build=None if offline else build)
    problems = list(parsed.problems)
    wanted = app.explicit_namespace
    if wanted and not problems:
        for manifest in parsed.every:
            if manifest.metadata.namespace != wanted and manifest.kind.namespaced:
                raise InvalidArgument(
                    f"{manifest.file}:{manifest.line}: the manifest is for namespace "
                    f"{manifest.metadata.namespace!r}, but -n is {wanted!r}",
                    remedy="leave out -n, or the manifest's namespace"
                    if manifest.metadata.namespace
                    else f"leave out -n for a fabric-wide {manifest.kind.singular}, or give it the namespace",
                )
    refuse_problems(app, problems, consequence)
    if parsed.warnings:
        from cloudless.ctl.output import file_warnings

        for line in file_warnings.lines(filter(is_shown, parsed.warnings), verbose=app.settings.verbose):
            app.note_once(line)
    if not parsed.every and not parsed.warnings:
        raise InvalidArgument(
            f"there is no manifest in {', '.join('-' if file.name == 'stdin' else file.name for file in sources)}",
            reason="BadManifest",
            remedy="`cloudlessctl explain` lists the fields of a manifest",
        )
    return as_apps(parsed, sources, workstation)


def refuse_problems(app: App, problems: Sequence[FileProblem], consequence: str = "") -> None:
    """Prints the first problems and raises InvalidArgument, if there are any."""
    if problems:
        for problem in problems[:PROBLEMS_SHOWN]:
            app.note(str(problem))
        if len(problems) > PROBLEMS_SHOWN:
            app.note(f"... and {len(problems) - PROBLEMS_SHOWN} more")
        count = counted(len(problems), "problem")
        raise InvalidArgument(f"{count} in the manifests{consequence}", reason="BadManifest")


def working_directory() -> Path:
    """Returns the current directory, or the root directory if the current one was deleted."""
    try:
        return Path.cwd()
    except FileNotFoundError:  # it was deleted, which matters only to relative paths
        return Path("/")


def _namespace(app: App) -> str:
    """Returns the namespace of the current context, or "default" if there is no context."""
    try:
        return app.context.namespace
    except NotFound:
        return "default"


def _kustomize_error(command: str, folder: Path) -> InvalidArgument:
    return InvalidArgument(
        f"{folder} is a Kustomize directory and must be built first",
        reason="Kustomized",
        remedy=f"kubectl kustomize {shlex.quote(str(folder))} | {command} -f -",
    )


def sources_of(app: App, files: Sequence[str], *, recursive: bool = False) -> Iterator[Source]:
    """Yields the manifests of each file, directory or `-`, and refuses URLs, Kustomize and Python files."""
    from cloudless.manifest import Source

    command = app.command
    for name in files:
        if name == "-":
            yield Source("stdin", sys.stdin.buffer.read())
            continue
        if name.startswith(("http://", "https://")):
            remedy = f"curl -fsSL {shlex.quote(name)} | {command} -f -"
            raise InvalidArgument("manifests are read from files, directories and stdin, not from URLs", remedy=remedy)
        path = Path(name)
        if path.name in KUSTOMIZATIONS and path.is_file():
            raise _kustomize_error(command, path.parent)
        if path.is_dir():
            entries = sorted(path.rglob("*") if recursive else path.glob("*"))
            projects, every = compose_directories.divide(app, path, entries)
            for project, members in projects.items():
                yield from (Source(str(file), _bytes(file), str(project)) for file in members)
            for made in every:
                if made.name in KUSTOMIZATIONS:
                    raise _kustomize_error(command, made.parent)
            found = [file for file in every if file.suffix in SUFFIXES]
            _note_unread(app, entries, has_manifests=bool(found or projects))
            if not projects:
                found = found or _models(app, every)
            if not found and not projects:
                deeper = "" if recursive else ", or use -R to search its subdirectories"
                raise InvalidArgument(
                    f"{name} holds no manifests", remedy=f"put files that end in {', '.join(SUFFIXES)} there{deeper}"
                )
            yield from (Source(str(file), _bytes(file), str(file)) for file in found if file.is_file())
        elif path.suffix == ".py" and path.is_file():
            builder = f"python {shlex.quote(name)} | {command} -f -"
            remedy = f"`cloudlessctl apply` reads Airflow's DAG files; for a WorkflowBuilder, run: {builder}"
            raise InvalidArgument(f"{name} is a Python program, not a manifest", reason="BadManifest", remedy=remedy)
        else:
            yield Source(name, _bytes(path))


def _models(app: App, entries: Sequence[Path]) -> list[Path]:
    """Returns the files of executable BPMN processes, with the decisions and forms that they link to."""
    found = [path for path in entries if path.suffix in _MODELS and path.is_file() and not path.name.startswith(".")]
    if not found:
        return []
    from cloudless.manifest.bpmn_files import idle_files

    idle = idle_files({str(path): _bytes(path) for path in found})
    _note_skipped(app, "these files are skipped, because they belong to no executable process", sorted(idle))
    return [path for path in found if str(path) not in idle]


def _note_skipped(app: App, why: str, names: Sequence[str]) -> None:
    """Prints a note with the reason and the first of the names, unless there are none."""
    if names:
        app.note(f"note: {why}: {', '.join(names[:_NAMED_MAX])}{' and more' if names[_NAMED_MAX:] else ''}")


def _note_unread(app: App, entries: Sequence[Path], *, has_manifests: bool) -> None:
    """Prints notes on the BPMN files and DAG directories that are not read. Processes beside manifests or a Compose
    project may be for an engine that those run."""
    if has_manifests:
        processes = [str(path) for path in entries if path.suffix == ".bpmn"]
        _note_skipped(app, "beside YAML or JSON files, BPMN files are read only if -f names them", processes)
    for directory in (path for path in entries if path.name == "dags" and any(path.glob("*.py"))):
        app.note(f"note: DAG files are read only if -f names them or their directory: {directory}")


def _bytes(path: Path) -> bytes:
    """Returns the file's content, or raises InvalidArgument if it cannot be read."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        raise InvalidArgument(f"{path} does not exist", remedy="check the path") from None
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}") from None
