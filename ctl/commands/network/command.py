"""Defines the `network` commands, which show and test connectivity between nodes."""

from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.network.ping import describe_path, run_ping, target_of
from cloudless.ctl.output import formats
from cloudless.findings import OK, Diagnosis, exit_code, in_words

PINGS_MAX: Final = 1000

network = group("network", "Inspect the network between nodes.")


@command("path")
def path(
    app: App,
    *,
    source: options.Node,
    target: options.Node,
    format: options.DataOutput = "table",
) -> None:
    """Probe and show the path from one node to another.

    \b
    cloudlessctl network path pi-1 laptop
    """
    request = control_pb2.GetPathRequest(source=source, target=target)
    answer = rpc.GetPath(app.client, request)
    found = answer.path
    trip = f"{found.rtt_us / 1000:.1f} ms round trip (session opened by {found.begun_by})"
    text = f"{answer.source} reaches {answer.target} {describe_path(found)}, {trip}"
    formats.print_result(app, format, formats.plain(answer), text)


@command("ping")
def ping(
    app: App,
    *,
    source: options.Node,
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
        options.number("--port", "Port of a service or replica; its first port by default.", metavar="PORT", max=65535),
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
    request = control_pb2.PingRequest(source=source, count=count, size_bytes=size, port=port)
    request.interval_ms = positive_duration_ms(interval, "--interval")
    target_of(request, target, namespace=app.namespace)
    summary = run_ping(app, request, quiet=format != "table")
    formats.print_result(app, format, summary.data(), summary.words())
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
    answers, _ = rpc.DiagnoseNetwork(app.client, control_pb2.DiagnoseNetworkRequest(id=node))
    every: list[tuple[str, Diagnosis]] = []
    for answer in answers:
        findings = [Diagnosis(item.level, item.check, item.text, item.remedy) for item in answer.findings]
        every += [(answer.node_id, finding) for finding in findings]
        if format == "table":
            told = findings if node else [finding for finding in findings if finding.level != OK]
            app.print(f"{answer.node_id}:" if told else f"{answer.node_id}: no problems")
            for line in in_words(told):
                app.print(f"  {line}")
    if format != "table":
        formats.print_data(app, format, [{"node": name, **vars(finding)} for name, finding in every])
    return exit_code(finding for _, finding in every)


network.add(path, ping, doctor)
