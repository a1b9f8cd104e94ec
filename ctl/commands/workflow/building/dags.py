"""Builds the images of DAG files, sends them to the nodes, and points the workflows at them."""

import dataclasses
import json
import os
import platform
import subprocess
import tarfile
import tempfile
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from cloudless.airflow_runtime import AIRFLOW_VERSION
from cloudless.api import rpc
from cloudless.api.v1 import bucket_pb2
from cloudless.core.quick import replace
from cloudless.ctl.app import App
from cloudless.ctl.commands.image import builder as builders
from cloudless.ctl.commands.image import compose_builds, source, transfer
from cloudless.ctl.commands.workflow.building import archive, in_job, layer
from cloudless.ctl.commands.workflow.building.base import BaseImage, python_of, read_base
from cloudless.ctl.resources.dags import earlier, interpreter, jobs, stored_project
from cloudless.ctl.resources.dags.requirements import installed
from cloudless.ctl.resources.dags.stored_project import PINNED, TAG
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.built_images import PinnedImage, spec_using
from cloudless.manifest.local_work import DagImage, ImageBuild
from cloudless.resources.workflow.airflow import imports
from cloudless.resources.workflow.airflow.execution import ACCOUNTS
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.resources.workflow.model import WorkflowStep

_BUCKET: Final = "airflow"
# Python's official images have no bytecode for the standard library, which each task would then compile.
_DOCKERFILE: Final = """\
FROM {base}
COPY requirements.txt /app/
RUN python3 -m pip install -q --no-cache-dir --disable-pip-version-check -r /app/requirements.txt && \
(python3 -m compileall -qq -j0 "$(python3 -c 'import os; print(os.path.dirname(os.__file__))')" || true)
ADD app.tar /
RUN python3 -m compileall -qq --invalidation-mode=unchecked-hash /app/cloudless_airflow || true
WORKDIR /app
ENV PYTHONPATH=/app${{PYTHONPATH:+:$PYTHONPATH}} PYTHONUNBUFFERED=1
"""


def with_images(app: App, parsed: Parsed, *, build: bool) -> Parsed:
    """Returns `parsed` with the digests of its DAGs' images, and their service accounts. Raises CloudlessError.

    Without `build`, an image that no node has keeps its tag.
    """
    pinned = {}
    for image in parsed.dags:
        if found := _resolved(app, image, build=build):
            pinned[image.reference] = found
    tags = {image.reference for image in parsed.dags}
    jobs = (step.job for flow in parsed.of(WorkflowManifest) for step in (*flow.spec.steps, *flow.spec.on_exit))
    used = {job.service_account for job in jobs if job and job.containers[0].image in tags}
    used -= {doc.metadata.name for doc in parsed.rest if doc.kind.name == "ServiceAccount"}
    head = {"apiVersion": "cloudless.dev/v1", "kind": "ServiceAccount"}
    accounts = [
        Source("Airflow's tasks", json.dumps(head | {"metadata": {"name": name}, "spec": {"role": role}}))
        for name, role in ACCOUNTS.items()
        if name in used
    ]
    bucket = _bucket(app)
    rest = [
        _using(doc, parsed.dags, pinned, bucket) if isinstance(doc, WorkflowManifest) else doc for doc in parsed.rest
    ]
    return dataclasses.replace(parsed, rest=(*parse(accounts, namespace=app.namespace).rest, *rest))


def provided(app: App, image: DagImage) -> PinnedImage:
    """Returns the pinned image, which it builds unless a node has it. Raises CloudlessError."""
    found = _resolved(app, image, build=True)
    assert found is not None
    return found


def _bucket(app: App) -> str:
    """Returns the name of the bucket for large XComs and whole logs, or "" if the namespace lacks it."""
    try:
        rpc.GetBucket(app.client, bucket_pb2.GetBucketRequest(namespace=app.namespace, name=_BUCKET))
    except NotFound:
        return ""
    return _BUCKET


def _using(
    document: WorkflowManifest, images: Iterable[DagImage], pinned: Mapping[str, PinnedImage], bucket: str
) -> WorkflowManifest:
    """Returns the workflow with its jobs' images pinned, its bucket set, and the annotations of its import."""

    def steps(listed: Iterable[WorkflowStep]) -> tuple[WorkflowStep, ...]:
        return tuple(replace(step, job=spec_using(step.job, pinned)) if step.job else step for step in listed)

    spec = replace(document.spec, bucket=bucket) if document.file.endswith(".py") else document.spec
    spec = replace(spec, steps=steps(spec.steps), on_exit=steps(spec.on_exit))
    annotations = dict(document.metadata.annotations)
    for image in (item for item in images if document.metadata.name in item.workflows):
        annotations[imports.ANNOTATION] = image.imported
        annotations |= {earlier.ANNOTATION: image.terms} if image.terms else {}
        if found := pinned.get(image.reference):
            annotations |= {TAG: image.reference, PINNED: f"{found.reference} {found.architecture}"}
    return dataclasses.replace(document, spec=spec, metadata=replace(document.metadata, annotations=annotations))


def _resolved(app: App, image: DagImage, *, build: bool) -> PinnedImage | None:
    """Returns the image as the nodes have it, or else builds it if `build` allows; otherwise None.

    It asks the nodes first, so that an image that they lost is built again.
    """
    try:
        found = PinnedImage(*image.pinned) if image.pinned else _on_nodes(app, image)
        return found or (installed(app, image, partial(_built, app)) if build else None)
    except (FailedPrecondition, PermissionDenied) as error:
        if isinstance(error, FailedPrecondition) and error.reason != "NoNode":
            raise
        if (found := _deployed(app, image)) or not build:
            app.note(f"warning: cannot confirm that a node has the image of the DAG files: {error.message}")
            return found
        remedy = error.remedy
        if isinstance(error, PermissionDenied):
            remedy = "all namespaces share a node's images, so sending one needs the role operator@*"
        what = f"new or changed DAG files need a new image on a node: {error.message}"
        raise type(error)(what, reason=error.reason, remedy=remedy) from None


def _deployed(app: App, image: DagImage) -> PinnedImage | None:
    """Returns the image of a stored workflow that was made from the same files, or None."""
    same = (flow for flow in stored_project.workflows(app) if flow.metadata.annotations.get(TAG) == image.reference)
    return next(filter(None, map(stored_project.image_in, same)), None)


def _on_nodes(app: App, image: DagImage) -> PinnedImage | None:
    """Returns the pinned image if a ready node has it, or None. One is enough: the others fetch it from there."""
    for node, digest in compose_builds.already_there(app, transfer.ready_nodes(app), image.reference).items():
        return _pinned(image, digest, exact_node(app, node).node.device.arch)
    return None


def _pinned(image: DagImage, digest: str, architecture: str) -> PinnedImage:
    return PinnedImage(f"{image.reference.rpartition(':')[0]}@{digest}", architecture)


def _built(app: App, image: DagImage) -> PinnedImage:
    """Builds the image, sends it to the ready nodes of its architecture, and returns its pinned reference."""
    app.note(f"building the image of the DAG files on {image.base}")
    try:
        with tempfile.TemporaryDirectory(prefix="cloudless-build-") as name:
            work = Path(name).resolve()
            interpreter.stage(image, work / "staged")
            (work / "context").mkdir()
            (work / "context/requirements.txt").write_text("\n".join(image.requirements), encoding="utf-8")
            architecture = _build(app, image, work)
            nodes = transfer.ready_nodes(app, architecture=architecture)
            with source.opened(str(work / "image")) as built:
                outcomes: list[Any] = transfer.send(app, built, nodes, image.reference)
    except OSError as error:
        remedy = "check that TMPDIR has free space for three times the image"
        raise InvalidArgument(f"cannot build: {error}", reason="BuildFailed", remedy=remedy) from None
    imported = [outcome for outcome in outcomes if not isinstance(outcome, CloudlessError)]
    if not imported:
        raise outcomes[0]
    app.note(f"the image is on {len(imported)} of {len(nodes)} ready {architecture} nodes")
    return _pinned(image, imported[0][0].digest, architecture)


def _build(app: App, image: DagImage, work: Path) -> str:
    """Writes `work`/image, and returns its architecture."""
    kinds = [exact_node(app, node).node.device.arch for node in transfer.ready_nodes(app)]
    architecture: str = max(sorted(kinds), key=kinds.count)
    if not jobs.is_wanted(app) and os.path.isfile(image.base):
        return _on_archive(app, image, work)
    layer.write_project_layer(work / "context/app.tar", work / "staged", image.links)
    if not jobs.is_wanted(app):
        try:
            return _with_builder(builders.find(app.environment), image, work, architecture)
        except FailedPrecondition as error:
            # For another architecture, a builder needs an emulator. Any other failure would only be repeated.
            if error.reason != "NoBuilder" and platform.machine() in (architecture, layer.MACHINES.get(architecture)):
                raise
            app.note(f"note: {error.message}; building on a node")
    in_job.build(app, work, dockerfile=_DOCKERFILE, base=image.base, architecture=architecture)
    return architecture


def _with_builder(builder: builders.Builder, image: DagImage, work: Path, architecture: str) -> str:
    """Builds and saves the DAG image with the builder, and returns its architecture."""
    wanted = ImageBuild(
        "requirements.txt",
        "the DAG files",
        "cloudless-dags",
        str(work / "context"),
        dockerfile_inline=_DOCKERFILE.format(base=image.base),
        options=(f"--platform=linux/{architecture}",),
    )
    built = builder.build(wanted, work)
    builder.save(built, image.reference, work / "image")
    return built.architecture


def _on_archive(app: App, image: DagImage, work: Path) -> str:
    """Builds `work`/image on a base archive, without a builder, and returns its architecture."""
    with open(work / "base", "w+b") as plain:
        with source.opened(image.base) as given:
            plain.writelines(given.chunks())
        plain.seek(0)
        base = read_base(plain, image.base, "")
        python, layers = python_of(base), [work / "layer"]
        compiler = interpreter.find_python(python.version)
        if image.requirements != (f"apache-airflow=={AIRFLOW_VERSION}",) or not _has_airflow(base):
            building = {"on_build": lambda name: app.note(f"building {name}"), "never_built": interpreter.NEVER_BUILT}
            layer.install(work / "context/requirements.txt", work / "packages", python, base.architecture, **building)
            if compiler:
                _compile(compiler, work / "packages", layer.PACKAGES)
            layers.insert(0, work / "packages.tar")  # a layer of their own, which the project's versions share
            layer.write_packages_layer(layers[0], work / "packages")
        if compiler:
            _compile(compiler, work / "staged" / interpreter.RUNTIME, f"/{interpreter.RUNTIME}")
        layer.write_project_layer(work / "layer", work / "staged", image.links)
        archive.write_archive(work / "image", base, layers, image.reference)
        return base.architecture


def _has_airflow(base: BaseImage) -> bool:
    """Returns whether any layer of the image contains the supported version of Airflow's core."""
    for name in base.layers:
        with tarfile.open(fileobj=base.open(name), mode="r|*") as members:
            if any(f"/apache_airflow_core-{AIRFLOW_VERSION}.dist-info" in member.name for member in members):
                return True
    return False


def _compile(python: str, directory: Path, inside: str) -> None:
    """Compiles the directory to bytecode, so that no task has to. It is unchecked, as a layer has no file times."""
    options = ["-qq", "-j0", "-x", "/tests/", "--invalidation-mode=unchecked-hash", "-d", inside]
    subprocess.run([python, "-I", "-m", "compileall", *options, str(directory)], check=False)
