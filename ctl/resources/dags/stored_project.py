"""Gets a project's files back from its image, by a job. No machine needs the original files."""

import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

import msgspec
import yaml

from cloudless.airflow_runtime import AIRFLOW_VERSION, PACKAGE, PROJECT, PROJECT_SOURCE
from cloudless.airflow_runtime.environment import MANIFEST
from cloudless.api import rpc
from cloudless.api.v1 import workflow_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.dags import interpreter, jobs
from cloudless.ctl.resources.dags.project import MOUNTS
from cloudless.errors import FailedPrecondition
from cloudless.manifest.built_images import ARCH, PinnedImage

TAG: Final = "cloudless.dev/dag-image"  # annotation: the tag of the pinned image, which is a hash of its inputs
PINNED: Final = "cloudless.dev/dag-image-pinned"  # annotation: its reference by digest, and its architecture
# An image of release 0.2 has the files at /app.
_PACKER: Final = f"""\
import os, sys, tarfile
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|", dereference=True) as archive:
    is_whole = os.path.isdir("{PROJECT_SOURCE}")
    root = "{PROJECT_SOURCE}" if is_whole else "/app"
    archive.add(root, "files", filter=lambda x: None if "{PACKAGE}" in x.name else x)
    if is_whole:
        archive.add("/app/{PACKAGE}/{MANIFEST}", "{MANIFEST}")
"""


class Layout(msgspec.Struct, frozen=True):
    version: int = 0  # 0: the image has none
    requirements: tuple[str, ...] = ()
    links: dict[str, str] = {}
    environment: dict[str, str] = {}
    dag_files: tuple[str, ...] = ()
    shares_root: bool = False  # False: its tasks neither work with the workspace at / nor wait for their input


@dataclass(frozen=True, slots=True)
class Project:
    layout: Layout
    code: dict[str, Path]


def image_of(spec: workflow_pb2.WorkflowSpec) -> PinnedImage | None:
    """Returns the image of a workflow spec's DAG tasks; None if no such task is among the steps."""
    for job in (step.job for step in (*spec.steps, *spec.on_exit)):
        if job.containers and PACKAGE in job.containers[0].command:
            return PinnedImage(job.containers[0].image, job.placement.node_selector.get(ARCH, ""))
    return None


def image_in(workflow: workflow_pb2.Workflow) -> PinnedImage | None:
    """Returns a workflow's project image, also for a DAG that has only empty tasks; None if it has none."""
    reference, _, architecture = workflow.metadata.annotations.get(PINNED, "").partition(" ")
    return PinnedImage(reference, architecture) if reference else image_of(workflow.spec)


def workflows(app: App) -> list[workflow_pb2.Workflow]:
    """Returns all workflows of the current namespace."""
    found: list[workflow_pb2.Workflow] = []
    request = workflow_pb2.ListWorkflowsRequest(options={"namespace": app.namespace, "page_size": 50})
    while True:
        page = rpc.ListWorkflows(app.client, request)
        found += page.workflows
        request.options.page_token = page.next_page_token
        if not page.next_page_token:
            return found


def refuse_lost(workflow: workflow_pb2.Workflow, image: PinnedImage) -> None:
    """Raises FailedPrecondition if no node has the image, for which a job would wait until its deadline."""
    for stored in workflow.source.images:
        if stored.reference == image.reference and not stored.nodes:
            start = f"start {', '.join(stored.lost_nodes)}, or " if stored.lost_nodes else ""
            what = f"no node has the image of workflow/{workflow.metadata.name}, which holds its source"
            raise FailedPrecondition(what, reason="ImageLost", remedy=f"{start}apply its files again")


def fetch(app: App, image: PinnedImage, target: Path) -> Project:
    """Copies the project's files from its image into `target`, by a job. Raises CloudlessError and OSError."""
    container = {"name": "source", "image": image.reference, "resources": interpreter.RESOURCES, **jobs.IN_PYTHON}
    with tempfile.TemporaryFile() as packed:
        with jobs.running(app, "read the stored project", container, image.architecture) as job:
            job.run(["python3", "-c", _PACKER], output=packed)
        packed.seek(0)
        try:
            with tarfile.open(fileobj=packed, mode="r:") as archive:
                return _unpacked(archive, target)
        except (tarfile.TarError, msgspec.DecodeError) as error:
            raise FailedPrecondition(
                f"cannot read the project in {image.reference}: {error}", reason="BadArchive"
            ) from None


def _unpacked(archive: tarfile.TarFile, target: Path) -> Project:
    """Extracts the project from an archive. A node sent it, so only plain files below `target` are written."""
    layout, code = Layout(), {}
    for member in archive:
        top, *parts = PurePosixPath(member.name).parts or ("",)
        path, file = target.joinpath(*parts), archive.extractfile(member) if member.isfile() else None
        if member.name == MANIFEST and file:
            layout = msgspec.json.decode(file.read(), type=Layout)
        elif top != "files" or ".." in parts or not path.resolve().is_relative_to(target.resolve()):
            continue
        elif member.isdir():
            path.mkdir(parents=True, exist_ok=True)
        elif file:
            path.write_bytes(file.read())
            path.chmod(0o755 if member.mode & 0o100 else 0o644)
            code["/".join(parts)] = path
    return Project(layout, code)


def write_setup(layout: Layout, target: Path) -> None:
    """Writes what the image has of the project's Compose file and requirements, so that `apply` builds the same."""
    if not layout.version:
        return
    (target / "requirements.txt").write_text("".join(f"{line}\n" for line in layout.requirements), encoding="utf-8")
    mounts = [f"./{name}:{link}" for link, name in layout.links.items() if name.startswith(f"{MOUNTS}/")]
    service = {
        "image": f"apache/airflow:{AIRFLOW_VERSION}",
        "environment": {name: value.replace("$", "$$") for name, value in layout.environment.items()},
        "volumes": [f".:{PROJECT}", *mounts],
    }
    (target / "compose.yaml").write_text(yaml.safe_dump({"services": {"scheduler": service}}), encoding="utf-8")
