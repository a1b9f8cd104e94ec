"""Implements `app export`, which writes the source, the resources and the data of a revision to a directory."""

import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import TIMEOUT
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources.app import contents
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume import resource as volume
from cloudless.errors import AlreadyExists, FailedPrecondition
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.core.model import Workload
    from cloudless.ctl.commands.app.docker_project import DockerProject, File


@command("export")
def export(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("app"))],
    directory: Annotated[str, typer.Argument(metavar="[DIRECTORY]", help="A new or empty one. Default: NAME.")] = "",
    revision: Annotated[int, options.number("--revision", "Export this revision instead of the current one.")] = 0,
    data: Annotated[bool, typer.Option("--data", help="Also the present data of the app's volumes.")] = False,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Write an app to a directory, for Docker Compose or another fabric.

    source/ has the files that the app was applied from, variables.env their variables, and resources.yaml the native
    manifests, with uploaded files and secrets. A Compose app also gets its mounted files, and a compose.yaml for
    Docker. Only you can read the directory.

    With --data, data/ has an archive of each volume, and restore.sh loads them into Docker. A volume that is in use is
    copied from a snapshot. To move an app, stop it first.

    \b
    cloudlessctl app export shop --data && cd shop && sh restore.sh && docker compose up -d
    cloudlessctl app export shop
    cloudlessctl app apply shop -n staging -f shop/resources.yaml
    """
    from cloudless.ctl.commands.app import export_data
    from cloudless.ctl.commands.app.docker_project import File

    timeout_ms = duration_ms(timeout, "--timeout")
    found, root = contents.fetch(app, name, revision), Path(directory or name)
    source, manifests = found.content.source, contents.manifests(app, found.content)
    workloads = _workloads(app, found.content)
    places = _volumes(app, manifests, workloads)
    volumes = [name for name, place in places.items() if not place]
    docker = _docker_project(app, name, source, manifests, workloads, volumes if data else [])
    files = files_of(source, manifests, has_variables=bool(source.variables or docker))
    files |= docker.files if docker else {}
    if docker and data:
        files[PurePosixPath(export_data.SCRIPT)] = File(export_data.script(docker.destinations), 0o700)
    try:
        create(root)
        # First, so that an interrupted export has nothing that could be started.
        archives = [export_data.download(app, volume, root, timeout_ms=timeout_ms) for volume in volumes if data]
        write(root, files)
    except OSError as error:
        what = f"cannot write {error.filename or root}: {error.strerror}"
        raise FailedPrecondition(what, remedy="name another directory") from None
    warnings = list(docker.warnings) if docker else []
    if volumes and not data:
        warnings.append(f"the files in {listed([f'volume/{kept}' for kept in volumes])} are not exported; add --data")
    warnings += [f"the files in {place} (volume/{name}) are not exported" for name, place in places.items() if place]
    for warning in warnings:
        app.note(f"warning: {table.safe(warning)}")
    result: dict[str, Any] = {
        "revision": found.revision.number,
        "files": [*(str(root / path) for path in files), *map(str, archives)],
        "arguments": list(source.arguments),
        "images": dict(found.revision.images),
        "warnings": warnings,
    }
    said = [f"app/{name} revision {found.revision.number} exported to {root}; the files may hold secrets"]
    if source.arguments and source.type == "compose":  # those of a chart may hold passwords
        said.append(f"it was applied with: {shlex.join(source.arguments)}")
    if docker:
        restore = f"sh {export_data.SCRIPT} && " if data else ""
        said.append(f"to run it in Docker: cd {shlex.quote(str(root))} && {restore}docker compose up -d")
    formats.print_result(app, format, result, *said)


def files_of(
    source: app_pb2.AppSource, manifests: Mapping[str, object], *, has_variables: bool
) -> dict[PurePosixPath, File]:
    """Returns the export's files by path: the sources, `resources.yaml`, and any variables."""
    from cloudless.ctl.commands.app.docker_project import VARIABLES, File, inside
    from cloudless.manifest.foreign.compose.files.dotenv import dotenv

    files = {inside("source", path): File(content) for path, content in sorted(source.files.items())}
    if has_variables:
        files[PurePosixPath(VARIABLES)] = File(dotenv(source.variables))
    files[PurePosixPath("resources.yaml")] = File("---\n".join(map(formats.to_yaml, manifests.values())).encode())
    return files


def _workloads(app: App, content: app_pb2.AppContent) -> list[Workload]:
    """Returns the workloads of a revision. Only the deployed ones have the volumes of their images."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.model import Workload
    from cloudless.core.rules import defaults
    from cloudless.core.spec import Metadata, WorkloadSpec
    from cloudless.core.translated import image_volumes

    deployed, found = {workload.metadata.name: workload for workload in list_workloads(app, app.namespace)}, []
    for resource in content.resources:
        stored = deployed.get(resource.stored.name) if resource.stored.kind == "Workload" else None
        if (each := resource.workload if resource.HasField("workload") else stored) is not None:
            spec = defaults.spec_of(from_proto(each.spec, WorkloadSpec))
            if (now := deployed.get(each.metadata.name)) is not None:
                spec = image_volumes.inherited(spec, from_proto(now.spec, WorkloadSpec))
            found.append(Workload(from_proto(each.metadata, Metadata), spec))
    return found


def _volumes(app: App, manifests: Mapping[str, Any], workloads: Sequence[Workload]) -> dict[str, str]:
    """Returns the app's volumes that may have files, each with its directory or share, or "". After `compose down`,
    only its name tells that a volume belonged to an image."""
    patterns = []
    for workload in workloads:
        ordinal = rf"-{workload.metadata.name}-\d+"
        patterns += [rf"(.*-)?[0-9a-f]{{6}}{ordinal}"] if COMPOSE_SERVICE in workload.metadata.labels else []
        for mount in workload.spec.volumes:
            patterns += [re.escape(mount.persistent.name) or mount.name + ordinal] if mount.persistent else []
    present = volume.STUB.items(app, Query(app.namespace))[0]
    places = {
        stored.metadata.name: volume.location(stored)
        for stored in present
        if stored.status.node_id and not stored.deleting
    }
    pattern = "|".join(patterns)
    return {
        name: place for name, place in places.items() if f"volume/{name}" in manifests or re.fullmatch(pattern, name)
    }


def _docker_project(
    app: App,
    name: str,
    source: app_pb2.AppSource,
    manifests: Mapping[str, Any],
    workloads: Sequence[Workload],
    volumes: Sequence[str],
) -> DockerProject | None:
    """Builds the project for Docker from a Compose revision; None for other or incomplete sources."""
    from cloudless.console.projects import app_source
    from cloudless.ctl.commands.app.docker_project import DockerProject
    from cloudless.manifest.foreign.compose.files.model import load_model

    if source.type != "compose":
        return None
    record = rpc.GetApp(app.client, app_pb2.GetAppRequest(namespace=app.namespace, name=name)).app
    revision, model = app_source.Revision(record, source=source), None
    local = app_source.opened(revision, {})
    with suppress(OSError):
        if sources := app_source.sources_of(revision, local):
            model, _ = load_model([(file.name, file.data) for file in sources], local)
    if model is None:
        app.note("warning: the revision's source is not a whole Compose project, so nothing is written for Docker")
        return None
    # Docker may still have the volumes from before the app moved here. They are neither used nor replaced.
    stamp = f"{datetime.fromtimestamp(app.clock.now_ms() / 1000, UTC):%Y%m%d-%H%M%S}"
    project = DockerProject(model, source.files, manifests, {key: f"{key}-{stamp}" for key in volumes})
    for workload in workloads:
        project.add(workload.metadata, workload.spec)
    project.finish()
    return project


def create(root: Path) -> None:
    """Creates the export's private directory. Raises AlreadyExists unless it is empty."""
    root.mkdir(mode=0o700, parents=True, exist_ok=True)
    if any(root.iterdir()):
        raise AlreadyExists(f"{root} is not empty", remedy="name a new directory")
    root.chmod(0o700)


def write(root: Path, files: Mapping[PurePosixPath, File]) -> None:
    """Writes the files below `root` with their own modes, whatever the umask, so that containers' users can read
    them."""
    for directory in sorted({parent for path in files for parent in path.parents[:-1]}):
        (root / directory).mkdir(exist_ok=True)
        (root / directory).chmod(0o755)
    for path, content in files.items():
        with open(root / path, "xb") as file:
            file.write(content.data)
        (root / path).chmod(content.mode)
