"""Implements `compose pull` and `compose build`, which bring images to the nodes, and `down --rmi`."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, control_pb2
from cloudless.core.containers.image_ages import EVER_MS
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Services
from cloudless.ctl.commands.compose.project import Project, chosen_workloads
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.stub import fill_spec
from cloudless.errors import CloudlessError

_Quiet = Annotated[bool, typer.Option("-q", "--quiet", help="Print only errors.")]


@command("pull")
def pull(
    app: App,
    *,
    names: Services = (),
    include_deps: Annotated[bool, typer.Option("--include-deps", help="Also the services that these need.")] = False,
    ignore_failures: Annotated[
        bool, typer.Option("--ignore-pull-failures", help="Exit with status 0 even if a pull fails.")
    ] = False,
    ignore_buildable: Annotated[bool, typer.Option("--ignore-buildable", hidden=True)] = False,
    quiet: _Quiet = False,
) -> int:
    """Pull the newest image of each tag onto the nodes. The next `up` switches to them.

    Services with `build:` are left out.

    \b
    cloudlessctl compose pull && cloudlessctl compose up -d
    """
    project = Project.of(app)
    read = project.render(names)
    app.fabric.check_directory(project.model)
    chosen, built = chosen_workloads(read, names, with_dependencies=include_deps), {item.image for item in read.builds}
    request = app_pb2.PullAppImagesRequest(namespace=project.key[0], name=project.key[1])
    for manifest in read.manifests:
        if manifest.metadata.name in chosen and built.isdisjoint(
            container.image for container in manifest.spec.containers
        ):
            fill_spec(manifest, request.workloads.add())
    if not request.workloads:
        app.note("note: none of these services has an image to pull")
        return 0
    messages, cancel = rpc.PullAppImages(app.client, request)
    failed = False
    try:
        with Progress(app) as progress:
            for message in messages:
                failed |= message.failed
                _report(app, progress, message, quiet=quiet)
    finally:
        cancel()
    return int(failed and not ignore_failures)


def _report(app: App, progress: Progress, message: app_pb2.PullAppImagesResponse, *, quiet: bool) -> None:
    """Shows one pull message as an error, a result line or a progress update."""
    line = f"{message.reference}{message.node_id and f' on node/{message.node_id}'}: {message.message}"
    progress.clear()
    if message.failed:
        app.note(f"error: {line}")
    elif message.done and not quiet:
        app.print(line + (f" ({message.digest[:19]})" if message.digest else ""))
    elif not quiet:
        progress.show(line)


@command("build")
def build(
    app: App,
    *,
    names: Services = (),
    arguments: Annotated[tuple[str, ...], typer.Option("--build-arg", hidden=True)] = (),
    no_cache: Annotated[bool, typer.Option("--no-cache", help="Do not use the builder's cache.")] = False,
    pull: Annotated[bool, typer.Option("--pull", help="Pull newer base images.")] = False,
) -> None:
    """Build the images of the services with `build:`, and send them to the nodes.

    The local docker, podman or buildah builds them. `up` builds too, from the cache that this command leaves.

    \b
    cloudlessctl compose build --pull && cloudlessctl compose up -d
    """
    from cloudless.ctl.commands.image import compose_builds

    if arguments:
        remedy = "write it under build.args with a variable, as in VERSION: ${VERSION}"
        raise usage("--build-arg is not supported, because the next `up` would build without it", remedy)
    read = Project.of(app).render(names, offline=True)
    flags = [flag for flag, is_set in (("--no-cache", no_cache), ("--pull", pull)) if is_set]
    builds = tuple(
        replace(item, options=(*item.options, *flags), may_pull=False)
        for item in read.builds
        if not names or item.service in names
    )
    if builds:
        compose_builds.build(app, replace(read, builds=builds))
    else:
        app.note("note: none of these services has `build:`")


def remove(app: App, project: Project, workloads: Sequence[Any], *, only_built: bool) -> int:
    """Removes the images of deleted workloads from the ready nodes, unless something else needs them. Returns the exit
    status."""
    from cloudless.ctl.commands.image.transfer import ready_nodes

    names = {container.image for workload in workloads for container in workload.spec.containers}
    names |= {f"{tag}@{digest}" for workload in workloads for tag, digest in workload.image_digests.items()}
    references = sorted(name for name in names if name.startswith(f"{BUILT_REGISTRY}/") or not only_built)
    code, has_removed = 0, False
    for node in ready_nodes(app) if references else ():
        # With this age, a coordinator that does not know `references` removes nothing.
        request = control_pb2.PruneImagesRequest(node_id=node, unused_for_ms=EVER_MS, references=references)
        request.releasing_app = "/".join(project.key)
        try:
            removed = rpc.PruneImages(app.client, request).images
        except CloudlessError as error:
            code = app.note_error(error, f"node/{node}: {error.message}")
        else:
            app.print_lines(f"node/{node}: removed {image.reference}" for image in removed)
            has_removed |= bool(removed)
    if not (has_removed or code):
        why = "other workloads or revisions need them" if references else "no service with such an image was deployed"
        app.note(f"note: no image was removed, because {why}")
    return code
