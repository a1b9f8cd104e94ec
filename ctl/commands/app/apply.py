"""Implements `app apply` and `app delete`, for apps from manifests or a Helm chart."""

from pathlib import Path
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.app import charts
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources.app import changes
from cloudless.ctl.resources.app.resource import STUB
from cloudless.deploy import NOTHING, compose_apps

_Name = Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("app"))]
_DryRun = Annotated[bool, typer.Option("--dry-run", help="Only report what would change.")]


@command("apply")
def apply(
    app: App,
    *,
    name: _Name,
    files: options.Manifests = (),
    recursive: options.Recursive = False,
    chart: Annotated[
        str, typer.Option("--chart", metavar="CHART", help="A Helm chart: a directory, REPOSITORY/NAME or a URL.")
    ] = "",
    values: Annotated[tuple[str, ...], options.path("--values", help="Values of the chart; repeatable.")] = (),
    sets: Annotated[
        tuple[str, ...], typer.Option("--set", metavar="KEY=VALUE", help="A value of the chart; repeatable.")
    ] = (),
    version: Annotated[str, typer.Option("--version", metavar="VERSION", help="The chart's version.")] = "",
    repository: Annotated[str, typer.Option("--repo", metavar="URL", help="The chart's repository.")] = "",
    dry_run: _DryRun = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the workloads are available.")] = False,
    timeout: options.Timeout = "5m",
    take_over: Annotated[
        bool, typer.Option("--take-over", help="Adopt resources of the same name, such as those of `apply -f`.")
    ] = False,
    erase_data: options.EraseData = False,
    allow_wider: options.AllowWider = False,
    keep_failed: options.KeepFailed = False,
    format: options.DataOutput = "table",
) -> None:
    """Create or update an app from manifests or a Helm chart.

    The change is applied whole or not at all. What is no longer in the source is deleted, except volumes and buckets.
    A chart is rendered by your own `helm`, and the passwords that it generates keep their first values. Give all
    values each time. For a Compose project, use `cloudlessctl compose up`.

    \b
    cloudlessctl app apply shop -f deploy/ --wait
    cloudlessctl app apply db --chart ./postgresql --values prod.yaml
    """
    from cloudless.ctl.commands.compose.front_end import Terminal
    from cloudless.deploy import sequence
    from cloudless.deploy.requests import manifests_source
    from cloudless.manifest import Source

    timeout_ms = duration_ms(timeout, "--timeout")
    if bool(files) == bool(chart):
        raise usage("give either -f or --chart", "the values files of a chart go with --values")
    if files and (values or sets or version or repository):
        raise usage("--values, --set, --version and --repo need --chart")
    if chart:
        given = {"--set": sets, "--version": [version], "--repo": [repository]}
        flags = [f"{flag}={value}" for flag, stated in given.items() for value in stated if value]
        source, stored = charts.render(app, name, charts.Chart(chart, values, flags))
        sources = [Source(charts.RENDERED, source.files[charts.RENDERED])]
    else:
        sources, stored = list(manifests.sources_of(app, files, recursive=recursive)), []
        source = manifests_source("stdin" if files[0] == "-" else str(Path(files[0]).resolve()), sources)
    read = manifests.read_sources(app, sources, manifests.workstation(app, ComposeSettings()), consequence=NOTHING)
    if read.projects:
        raise usage("this is a Compose project", "run `cloudlessctl compose up -d` in its directory")
    wanted = sequence.Options(
        cause="app apply",
        app=sequence.ManifestApp(name, source, stored),
        dry_run=dry_run,
        take_over=take_over,
        erase_data=erase_data,
        allow_wider=allow_wider,
        keep_failed=keep_failed,
    )
    front_end = Terminal(app, timeout_ms)
    (answer,) = front_end.deployment(front_end.prepare(read, wanted), wanted).run().checked().apps
    changes.print_changes(app, answer, format, dry_run=dry_run)
    if wait and not dry_run:
        changes.await_workloads(app, answer.app, timeout_ms=timeout_ms)
    if format == "table" and not dry_run and any(change.changed != "unchanged" for change in answer.changes):
        changes.note_protection(app, answer.app)


@command("delete")
def delete(
    app: App,
    *,
    name: _Name,
    volumes: Annotated[bool, typer.Option("--volumes", help="Also destroy the app's volumes and their data.")] = False,
    dry_run: _DryRun = False,
    erase_data: options.EraseData = False,
    format: options.DataOutput = "table",
) -> None:
    """Delete an app, with its resources and revisions.

    Its volumes are kept unless --volumes is given. Buckets, external volumes, volumes that other workloads use
    and all snapshots but the default ones are always kept.

    \b
    cloudlessctl app delete shop
    cloudlessctl app delete shop --volumes --dry-run
    """
    request = app_pb2.DeleteAppRequest(
        namespace=app.namespace, name=name, volumes=volumes, dry_run=dry_run, erase_data=erase_data
    )
    deployed = app.fabric
    present = [
        volume.metadata.name for volume in deployed.listed("Volume", [(app.namespace, "")], "") if not volume.deleting
    ]
    anonymous = compose_apps.anonymous_volumes_of(STUB.get(app, app.namespace, name), present)
    answer = rpc.DeleteApp(app.client, request)
    # Once a workload is gone, only their names tie its anonymous volumes to the app: too little to destroy them.
    left = sorted(anonymous - {change.name for change in answer.changes if change.kind == "Volume"})
    answer.changes.extend(app_pb2.AppChange(kind="Volume", name=kept, changed="kept") for kept in left)
    said = [
        *(f"{change.kind.lower()}/{change.name} {change.changed}" for change in answer.changes),
        f"app/{name} deleted",
    ]
    suffix = " (dry run)" if dry_run else ""
    formats.print_result(app, format, formats.plain(answer), *(line + suffix for line in said))
    for sentence in answer.domains:
        app.note(f"note: {table.safe(sentence)}")
    if volumes and left:
        app.note(f"hint: to destroy the data: cloudlessctl -n {app.namespace} delete volume {' '.join(left)}")
