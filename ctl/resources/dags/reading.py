"""Turns bundles of DAG files into workflow documents, and the images that they need."""

import hashlib
import json
import os
import re
import sys
import tempfile
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.airflow_runtime import PYTHON_MAX
from cloudless.core.rules.image import BUILT_REGISTRY, is_image_reference
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.resources.dags import earlier, interpreter, jobs, stored_settings, summary
from cloudless.ctl.resources.dags.files import Bundle
from cloudless.ctl.resources.dags.importing import Importer
from cloudless.ctl.resources.dags.requirements import installed
from cloudless.ctl.resources.dags.text import mentioned, texts_of
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.manifest import FileProblem, Parsed, Source, parse
from cloudless.manifest.built_images import PinnedImage
from cloudless.manifest.local_work import DagImage
from cloudless.resources.document import Document
from cloudless.resources.workflow.airflow import imports
from cloudless.resources.workflow.airflow.dags import compile_dags
from cloudless.resources.workflow.airflow.description import Dag, Description, Findings, Notice

BASE_VARIABLE: Final = "CLOUDLESS_AIRFLOW_BASE"
SKIP_VARIABLE: Final = "CLOUDLESS_AIRFLOW_SKIP_BROKEN"
_BASE: Final = "docker.io/library/python:{python}-slim"

Build = Callable[[App, DagImage], PinnedImage]  # puts the image on the nodes


def with_dags(
    app: App, parsed: Parsed, bundle: Bundle, namespace: str, *, offline: bool, build: Build | None
) -> Parsed:
    """Returns `parsed` with the bundle's workflows, problems and warnings. Runs the files. Raises CloudlessError."""
    try:
        image, description = _describe(app, bundle, offline=offline, build=build)
        return compiled(parsed, image, description, list(map(bundle.name_of, bundle.dag_files)), namespace)
    except OSError as error:
        raise InvalidArgument(f"cannot read the DAG files: {error}", reason="BadFile") from None


def compiled(parsed: Parsed, image: DagImage, description: Description, files: Sequence[str], namespace: str) -> Parsed:
    """Compiles the described DAGs to workflows, and returns `parsed` with them, their problems and their image."""
    findings, texts = Findings(), texts_of(image.code)
    findings.warnings += [
        FileProblem(*notice.at, 0, "", notice.message, notice.remedy) for notice in description.notices
    ]

    def code_of(file: str) -> str:
        """Returns the text of a file and of the files that it mentions."""
        return "\n".join(texts[name] for name in mentioned(texts, [file]))

    found = compile_dags(description, findings, image=image.reference, code_of=code_of)
    if not description.dags and not description.errors:
        remedy = "create a DAG at the top level of the file, or call its @dag function there"
        findings.problems.append(FileProblem(files[0], 0, 0, "", "no DAG is defined", remedy))
    image = replace(image, workflows=tuple(manifest["metadata"]["name"] for _, manifest in found))

    def located(items: Iterable[Any]) -> list[Any]:
        """Returns the items with their file names as paths on this machine, unless the image is pinned."""
        return [
            replace(item, file=item.file if image.pinned else os.path.relpath(image.code.get(item.file, item.file)))
            for item in items
        ]

    documents = [
        document for dag, manifest in found for document in _checked(dag, manifest, namespace, parsed, findings)
    ]
    return replace(
        parsed,
        rest=(*parsed.rest, *located(documents)),
        problems=(*parsed.problems, *located(findings.problems)),
        warnings=(*parsed.warnings, *located(findings.warnings)),
        dags=(*parsed.dags, image),
    )


def _describe(app: App, bundle: Bundle, *, offline: bool, build: Build | None) -> tuple[DagImage, Description]:
    """Plans the bundle's image and imports its DAG files. Returns the image and the description of the DAGs."""
    bundle = replace(bundle, earlier=None if offline else earlier.terms_of(app, bundle))
    pattern = app.environment.get(BASE_VARIABLE) or _BASE
    base = pattern.replace("{python}", bundle.packages.python)
    if not os.path.isfile(base) and (not is_image_reference(base) or ".tar" in base):
        raise InvalidArgument(f"{BASE_VARIABLE}: {base[:200]!r} is neither a file nor the name of an image")
    image = DagImage(
        "",
        bundle.code(),
        bundle.packages.lines,
        base,
        is_complete=bundle.is_complete,
        directories=tuple(sorted(bundle.contents.directories)),
        links=bundle.contents.links,
        environment=bundle.environment(),
        dag_files=tuple(bundle.all_dag_files()),
        is_whole=bundle.contents.is_whole,
        may_unpin=bool(bundle.packages.version),
        python=bundle.packages.python if base != pattern else "",
        texts=bundle.contents.texts | bundle.profiles.texts,
        terms=msgspec.json.encode(bundle.terms).decode(),
    )
    settings = None if offline else stored_settings.read(app)
    for line in summary.notes(bundle, settings.keys() if settings else {}):
        app.note(table.safe(line))
    python = _local_python(app, image, bundle.packages.python, offline=not build)
    names = list(map(bundle.name_of, bundle.dag_files))
    with tempfile.TemporaryDirectory(prefix="cloudless-dags-") as work:
        staged = Path(work).resolve()
        interpreter.stage(image, staged)
        image = replace(image, reference=f"{BUILT_REGISTRY}/dags:{_digest(staged, image.requirements, base)}")
        found = Importer(app, names, image.environment, settings).imported(
            partial(interpreter.describe, python, staged) if python else None,
            partial(build, app, image) if build else None,
        )
    description = found.description
    if description.errors and description.dags and app.environment.get(SKIP_VARIABLE) == "1":
        # As if only the other files had been named, so that a stored DAG of a broken file keeps running.
        names, image = sorted({dag.file for dag in description.dags}), replace(image, is_complete=False)
        skipped = (
            Notice(error.at, f"skipped: {' '.join(error.message.split())[:1000]}", "") for error in description.errors
        )
        description = msgspec.structs.replace(description, errors=(), notices=(*description.notices, *skipped))
    elif description.errors and description.dags:
        app.note(f"note: with {SKIP_VARIABLE}=1, the files that can be imported are applied without the others")
    record = imports.encoded(
        settings or imports.Settings(), found.reads, () if set(names) == set(image.dag_files) else names
    )
    return replace(image, imported=record), description


def _local_python(app: App, image: DagImage, version: str, *, offline: bool) -> str | None:
    """Returns a local Python with the image's requirements, installing them if needed; None if a job must import the
    files."""
    if jobs.is_wanted(app):
        if offline:
            what = f"on Windows and with {jobs.VARIABLE}, a job reads DAG files, and this command starts none"
            raise FailedPrecondition(what, reason="AirflowFailed", remedy="use `cloudlessctl apply --dry-run=server`")
        return None
    if paths := ", ".join(link for link in image.links if not interpreter.is_relocated(link)):
        if not offline:
            return None
        app.note(table.safe(f"warning: this command starts no job, so the DAG files are read without {paths}"))
    base = sys.executable if app.environment.get(interpreter.PYTHON_VARIABLE) else interpreter.find_python(version)
    if base is None and sys.version_info[:2] > PYTHON_MAX:  # Airflow cannot run on this program's own
        if not offline:
            app.note(f"note: this machine has no Python {version}, so a job imports the DAG files")
            return None
        app.note(f"fetching Python {version}, because Airflow does not run on that of cloudlessctl")
        base = interpreter.fetch_python(version)
    if base is None:
        instead = "a job imports the DAG files" if image.python and not offline else "its own imports the DAG files"
        app.note(f"note: this machine has no Python {version}, so {instead}; `uv python install {version}` adds it")
        if image.python and not offline:
            return None
        image = replace(image, may_unpin=True)
    try:
        return installed(
            app, image, lambda candidate: interpreter.python_with(app, candidate.requirements, base or sys.executable)
        )
    except FailedPrecondition as error:
        if offline:
            raise
        app.note(f"note: {error.message}\nnote: trying on a node; {jobs.VARIABLE}=1 goes there at once")
        return None


def _digest(staged: Path, requirements: Iterable[str], base: str) -> str:
    """Returns a short hash of the staged files, the requirements and the base."""
    files = {entry.relative_to(staged).as_posix(): entry for entry in sorted(staged.rglob("*")) if entry.is_file()}
    parts = [*requirements, *(() if os.path.isfile(base) else (base,))]
    for name, path in (files | ({"": Path(base)} if os.path.isfile(base) else {})).items():
        with path.open("rb") as file:
            parts.append(f"{name} {path.stat().st_mode & 0o100} {hashlib.file_digest(file, 'sha256').hexdigest()}")
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:16]


def _checked(dag: Dag, manifest: object, namespace: str, others: Parsed, findings: Findings) -> list[Document]:
    """Parses a DAG's manifest into documents, and reports each problem at the line of its task or DAG."""
    read = parse([Source(dag.file, json.dumps(manifest, ensure_ascii=False))], namespace=namespace)
    for problem in read.problems:
        step = re.match(r"spec\.steps\[(\d+)\]\.?", problem.path)
        item = dag.tasks[int(step[1])] if step and int(step[1]) < len(dag.tasks) else dag
        findings.refuse(item, f"{problem.path[step.end() if step else 0 :]}: {problem.message}", problem.remedy)
    for first in (old for old in others.rest for new in read.rest if (old.kind, old.key) == (new.kind, new.key)):
        what = f"workflow/{first.metadata.name} is already defined in {first.file}:{first.line}"
        findings.refuse(dag, what, "rename one of the two")
    return [replace(document, file=dag.at[0], line=dag.at[1]) for document in read.rest]
