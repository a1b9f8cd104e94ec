"""Implements `compose config` and `compose cp`."""

from pathlib import Path
from typing import Annotated, Literal

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import Index, Services
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.output import formats
from cloudless.ctl.resources.replica.waking import wake
from cloudless.errors import FailedPrecondition


@command("config")
def config(
    app: App,
    *,
    names: Services = (),
    format: Annotated[Literal["yaml", "json"], typer.Option("--format", help="Output format.")] = "yaml",
    quiet: Annotated[bool, typer.Option("-q", "--quiet", help="Only validate.")] = False,
    services: Annotated[bool, typer.Option("--services", help="Only the names of the enabled services.")] = False,
    volumes: Annotated[bool, typer.Option("--volumes", help="Only the names of the volumes.")] = False,
    profiles: Annotated[bool, typer.Option("--profiles", help="Only the names of the profiles.")] = False,
    images: Annotated[bool, typer.Option("--images", help="Only the names of the images.")] = False,
    output: Annotated[str, options.path("-o", "--output", help="Write the project to this file.")] = "",
) -> None:
    """Validate the project, and print it as one file with its variables replaced.

    It needs no fabric. Fields keep the syntax in which they are written. The output may contain passwords.

    \b
    cloudlessctl compose config -q
    cloudlessctl compose -f compose.yaml -f compose.prod.yaml config
    """
    project = Project.of(app)
    read, model = project.render(names, offline=True), project.model
    chosen = {name: model.services[name] for name in names or model.enabled}
    if services or volumes or profiles:
        listed = (
            chosen if services else model.volumes_of(model.enabled) if volumes else model.profiles_of(model.services)
        )
        app.print_lines(sorted(listed))
    elif images:
        built = {build.service: build.image for build in read.builds}
        app.print_lines(sorted({built.get(name) or str(service.get("image")) for name, service in chosen.items()}))
    elif not quiet:
        content = _escaped({"name": model.name, **model.content, "services": chosen} | {"name": model.name})
        text = formats.to_json(content) if format == "json" else formats.to_yaml(content).rstrip("\n")
        if output:
            Path(output).touch(mode=0o600)
            Path(output).write_text(text + "\n", encoding="utf-8")
        else:
            app.print(text)


def _escaped(value: object) -> object:
    """Doubles every `$` in the value's strings, because in a Compose file it would start a variable again."""
    if isinstance(value, dict):
        return {key: _escaped(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_escaped(item) for item in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


@command("cp")
def cp(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="SRC")],
    destination: Annotated[str, typer.Argument(metavar="DST")],
    index: Index = 0,
) -> int:
    """Copy files to or from a service.

    One of SRC and DST is SERVICE:PATH, and the other is a local path, or - for a tar stream. As in Compose, files go
    to every running replica and come from the first, unless --index is given.

    \b
    cloudlessctl compose cp db:/tmp/dump.sql .
    cloudlessctl compose cp site/. web:/srv/www
    """
    from cloudless.ctl.commands.cp import transfer

    there_from, there_to = (
        None if "/" in arg.partition(":")[0] else transfer.remote(arg) for arg in (source, destination)
    )
    if bool(there_from) is bool(there_to):
        raise usage("exactly one of SRC and DST must be SERVICE:PATH", "write a local name with a colon as ./NAME")
    name, path = there_from or there_to or ("", "")
    project = Project.of(app)
    service = project.service(name)
    wake(app, service.workload)
    replicas = project.replicas(service)[index - 1 : index] if index else project.replicas(service)
    running = [
        replica.id
        for replica in replicas
        if not replica.stopping
        and any(
            container.name == service.container and container.state == "running"
            for container in replica.status.containers
        )
    ]
    if not running:
        raise FailedPrecondition(
            f"the service {name!r} is not running" + (f" replica number {index}" if index else ""),
            reason="ReplicaNotRunning",
            remedy="start it, or copy to or from its volume: cloudlessctl cp volume/NAME:PATH ...",
        )
    if there_from:
        return transfer.download(app, (running[0], path), destination, container=service.container)
    if source == "-" and running[1:]:
        raise usage("stdin can be copied to only one replica", "choose it with --index")
    return max(transfer.upload(app, source, (replica, path), container=service.container) for replica in running)
