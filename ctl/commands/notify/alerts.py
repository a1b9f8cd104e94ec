"""Implements `notify status`, `silence` and `unsilence`."""

from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import alert_pb2 as pb
from cloudless.core.syntax.quantity import parse_age
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age, instant
from cloudless.problems.model import FABRIC_KINDS


@command("status")
def status(app: App, *, format: options.DataOutput = "table") -> None:
    """Show alerts, deliveries and silences.

    An alert is a problem that has lasted long enough to be sent. `get problems` also shows the newer ones.

    \b
    cloudlessctl notify status
    """
    found, now_ms = rpc.GetAlertStatus(app.client, pb.GetAlertStatusRequest()), app.clock.now_ms()
    if format != "table":
        formats.print_data(app, format, formats.plain(found))
        return
    alerts = [
        (
            "resolved" if alert.ended_at_ms else alert.severity,
            alert.namespace or "-",
            f"{alert.kind}/{alert.name}".removesuffix("/"),
            alert.reason,
            age(alert.since_ms, now_ms),
            f"with node/{alert.outage.split('/')[2]}" if alert.outage else ",".join(sorted(alert.sent)) or "-",
        )
        for alert in found.alerts
    ]
    deliveries = [
        (entry.channel, age(entry.delivered_at_ms, now_ms) if entry.delivered_at_ms else "-", entry.failure or "-")
        for entry in found.deliveries
    ]
    silences = [
        (item.id, _matches(item), instant(item.ends_at_ms), item.created_by, item.comment or "-")
        for item in found.silences
    ]
    header = ("SEVERITY", "NAMESPACE", "RESOURCE", "REASON", "AGE", "SENT")
    formats.print_list(app, format, (), header, alerts, empty="There are no alerts.")
    if deliveries:
        app.print("")
        table.show(app, ("CHANNEL", "LAST MESSAGE", "FAILURE"), deliveries)
    if silences:
        app.print("")
        table.show(app, ("SILENCE", "MATCHES", "UNTIL", "BY", "COMMENT"), silences)


@command("silence")
def silence(
    app: App,
    *,
    resource: Annotated[str, typer.Argument(metavar="[KIND[/NAME]]", show_default=False)] = "",
    duration: Annotated[str, typer.Option("--for", metavar="DURATION", help="How long; at most 366d.")] = "2h",
    reason: Annotated[str, typer.Option("--reason", metavar="REASON", help="Only this reason of `get problems`.")] = "",
    comment: Annotated[str, typer.Option("--comment", metavar="TEXT", help="Why, for other users.")] = "",
    all_namespaces: Annotated[
        bool, typer.Option("-A", "--all-namespaces", help="In every namespace, and the fabric itself.")
    ] = False,
    format: options.DataOutput = "table",
) -> None:
    """Send no messages about some problems for a time.

    A node includes the effects of its absence, and an app its resources. Without a resource, it covers the namespace.
    A problem that outlasts the silence is sent then.

    \b
    cloudlessctl notify silence node/pi --for 1d --comment "new disk"
    cloudlessctl notify silence app/photos -n home
    cloudlessctl notify silence -A --reason UpdateAvailable --for 30d
    cloudlessctl notify silence -A --for 30m
    """
    kind, slash, name = resource.partition("/")
    if slash and not (kind and name):
        raise usage(f"{resource!r} is not KIND or KIND/NAME", "name it as `cloudlessctl get problems -A` does")
    request = pb.CreateSilenceRequest(
        namespace="" if all_namespaces or kind in FABRIC_KINDS else app.namespace,
        kind=kind,
        name=name,
        reason=reason,
        comment=comment,
        duration_ms=positive(parse_age, duration, "--for"),
    )
    made = rpc.CreateSilence(app.client, request).silence
    line = f"silence/{made.id} covers {_matches(made)} until {instant(made.ends_at_ms)}"
    formats.print_result(app, format, formats.plain(made), line)


@command("unsilence")
def unsilence(app: App, *, ids: Annotated[tuple[str, ...], typer.Argument(metavar="ID...")]) -> None:
    """End silences early.

    \b
    cloudlessctl notify unsilence s-1a2b3c4d
    """
    for silence_id in (text.removeprefix("silence/") for text in ids):
        rpc.DeleteSilence(app.client, pb.DeleteSilenceRequest(id=silence_id))
        app.print(f"silence/{silence_id} deleted")


def _matches(silence: pb.Silence) -> str:
    """Returns a description of the problems that a silence covers."""
    resource = f"{silence.kind}/{silence.name or '*'}" if silence.kind else ""
    what = " of ".join(filter(None, (silence.reason, resource))) or "all problems"
    return f"{what} in namespace {silence.namespace}" if silence.namespace else what
