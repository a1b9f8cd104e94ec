"""`network`: shows and tests connectivity between nodes."""

from __future__ import annotations

from typing import Annotated, Any, Final

import typer

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.network.ping import pinged, target_of, way
from cloudless.ctl.output import formats
from cloudless.findings import OK, Finding, exit_code, in_words

PINGS_MAX: Final = 1000

network = group("network", "Inspect the network between nodes.")


def _checked(format: str) -> str:
    if format not in ("table", "json", "yaml"):
        raise usage(f"-o: unknown format {format!r}", "use table, json or yaml")
    return format


def _print(app: App, format: str, value: Any) -> None:
    app.print(formats.to_json(value) if format == "json" else formats.to_yaml(value).rstrip("\n"))


@command("path")
def path(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="NODE", autocompletion=options.names_of("node"))],
    target: Annotated[str, typer.Argument(metavar="NODE", autocompletion=options.names_of("node"))],
    format: options.DataOutput = "table",
) -> None:
    """Probe and show the path from one node to another.

    \b
    cloudlessctl network path pi-1 laptop
    """
    _checked(format)
    request = control_pb2.GetPathRequest(source=source, target=target)
    answer = app.client.call("Node", "GetPath", request)
    if format == "table":
        app.print(_words(answer))
    else:
        _print(app, format, formats.plain(answer))


def _words(answer: Any) -> str:
    found = answer.path
    return (
        f"{answer.source} reaches {answer.target} {way(found)}, "
        f"{found.rtt_us / 1000:.1f} ms there and back (session begun by {found.begun_by})"
    )


@command("ping")
def ping(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="NODE", autocompletion=options.names_of("node"))],
    target: Annotated[str, typer.Argument(metavar="TARGET", autocompletion=options.names_of("node"))],
    count: Annotated[
        int, typer.Option("-c", "--count", metavar="COUNT", min=1, max=PINGS_MAX, help="Number of probes.")
    ] = 4,
    interval: Annotated[str, typer.Option("--interval", metavar="DURATION", help="Time between probes.")] = "1s",
    size: Annotated[
        int, typer.Option("--size", metavar="BYTES", min=0, show_default=False, help="Size of each probe to a node.")
    ] = 0,
    port: Annotated[
        int,
        typer.Option(
            "--port",
            metavar="PORT",
            min=0,
            max=65535,
            show_default=False,
            help="Port of a service or replica; its first port by default.",
        ),
    ] = 0,
    format: options.DataOutput = "table",
) -> int:
    """Measure latency and packet loss from a node to a target.

    TARGET is a node, or a service or replica written as NAMESPACE/NAME or TYPE/NAME. Services and replicas are probed
    with TCP connections.

    Exits with status 1 if no probe is answered.

    \b
    cloudlessctl network ping pi-1 laptop
    cloudlessctl network ping pi-1 default/web --count 10 --interval 200ms
    """
    _checked(format)
    request = control_pb2.PingRequest(source=source, count=count, size_bytes=size, port=port)
    request.interval_ms = positive_duration_ms(interval, "--interval")
    target_of(request, target, namespace=app.namespace)
    summary = pinged(app, request, quiet=format != "table")
    if format != "table":
        _print(app, format, summary.data())
    else:
        app.print(summary.words())
    return int(not summary.trips_us)


@command("doctor")
def doctor(
    app: App,
    *,
    node: Annotated[str, typer.Argument(metavar="[NODE]", autocompletion=options.names_of("node"))] = "",
    format: options.DataOutput = "table",
) -> int:
    """Diagnose problems in the network between nodes.

    Exits with status 1 if it finds a problem; warnings do not count.

    \b
    cloudlessctl network doctor
    cloudlessctl network doctor pi-1
    """
    _checked(format)
    answers, _ = app.client.stream("Node", "DiagnoseNetwork", control_pb2.DiagnoseNetworkRequest(id=node))
    every: list[tuple[str, Finding]] = []
    for answer in answers:
        findings = [Finding(each.level, each.check, each.text, each.remedy) for each in answer.findings]
        every += [(answer.node_id, finding) for finding in findings]
        if format == "table":
            told = findings if node else [finding for finding in findings if finding.level != OK]
            app.print(f"{answer.node_id}:" if told else f"{answer.node_id}: all is well")
            for line in in_words(told):
                app.print(f"  {line}")
    if format != "table":
        _print(app, format, [{"node": name, **vars(finding)} for name, finding in every])
    return exit_code(finding for _, finding in every)


for _command in (path, ping, doctor):
    network.add_command(_command)
