"""Implements `notify add`, `set`, `test`, `list` and `remove`. A channel's URL is a secret, and is never printed."""

import getpass
import sys
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import notification_pb2 as pb
from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.namespace.typos import warn_of_unknown
from cloudless.errors import FailedPrecondition, NotFound

_TIMEOUT_MS: Final = 60_000  # a coordinator gives up on a channel after 45 s
_URL_CHARS_READ: Final = 10_000
_FABRIC: Final = "/fabric"  # no namespace has this name
_ADD_ONE: Final = "add one with `cloudlessctl notify add NAME URL`"

Name = Annotated[str, typer.Argument(metavar="NAME")]
Severity = Annotated[
    str,
    typer.Option(
        "--severity", metavar="LEVEL", help="Lowest severity to send: critical, error, warning (default) or none."
    ),
]
Only = Annotated[
    tuple[str, ...],
    typer.Option(
        "--only",
        metavar="NAMESPACE",
        help=f"Send only this namespace's problems; repeatable. {_FABRIC}: those of nodes, coordinators and backups. "
        "'*': all (default).",
    ),
]
Workflows = Annotated[
    tuple[str, ...],
    typer.Option(
        "--workflows",
        metavar="NAMESPACE",
        help="Let this namespace's workflows send to it; repeatable. '*': all. '': none (default).",
    ),
]
Heartbeat = Annotated[
    str, typer.Option("--heartbeat", metavar="INTERVAL", help="Request the URL this often, and send no messages.")
]


@command("add", may_be_empty=("workflows",))
def add(
    app: App,
    *,
    name: Name,
    url: Annotated[str, typer.Argument(metavar="[URL]", show_default=False)] = "-",
    severity: Severity = "",
    only: Only = (),
    workflows: Workflows = (),
    heartbeat: Heartbeat = "",
    format: options.DataOutput = "table",
) -> None:
    """Add a channel that problems are sent to.

    The URL is stored encrypted. Omit it to enter it at a prompt or on stdin, which keeps it out of the shell's history.
    For Slack, Discord, Teams and Google Chat, use the webhook URL that the service gives you. Any other HTTP URL gets
    signed JSON. With --heartbeat, the URL is that of an outside monitor, which alarms when the whole fabric is down.

    \b
    cloudlessctl notify add phone ntfys://ntfy.sh/TOPIC
    cloudlessctl notify add mail 'mailtos://USER:PASSWORD@example.org?smtp=mail.example.org&to=ops@example.org'
    cloudlessctl notify add chat tgram://BOT_TOKEN/CHAT_ID --severity error --only shop
    cloudlessctl notify add home gotifys://gotify.example.org/TOKEN
    cloudlessctl notify add alive https://hc-ping.com/UUID --heartbeat 5m
    """
    spec = _changed(pb.NotificationChannelSpec(), severity, only, workflows, heartbeat)
    _put(app, format, pb.PutNotificationChannelRequest(name=name, url=_read(url), spec=spec, expected_revision=0))
    warn_of_unknown(app, {*only, *workflows} - {_FABRIC})


@command("set", may_be_empty=("workflows",))
def set_(
    app: App,
    *,
    name: Name,
    url: Annotated[str, typer.Option("--url", metavar="URL", help="The new URL, or - for a prompt or stdin.")] = "",
    severity: Severity = "",
    only: Only = (),
    workflows: Workflows = (),
    heartbeat: Heartbeat = "",
    format: options.DataOutput = "table",
) -> None:
    """Change a channel's URL or routes.

    Each flag replaces its earlier values; the others stay.

    \b
    cloudlessctl notify set phone --severity critical
    cloudlessctl notify set chat --workflows shop --workflows billing
    cloudlessctl notify set mail --url -
    """
    if not (url or severity or only or workflows or heartbeat):
        raise usage("nothing to change", "give --url, --severity, --only, --workflows or --heartbeat")
    url = _read(url) if url else ""
    channel = next((item for item in _channels(app) if item.metadata.name == name), None)
    if channel is None:
        raise NotFound(f"channel {name} does not exist", reason="ChannelNotFound", remedy=_ADD_ONE)
    spec = _changed(channel.spec, severity, only, workflows, heartbeat)
    _put(
        app, format, pb.PutNotificationChannelRequest(name=name, url=url, spec=spec, expected_revision=channel.revision)
    )
    warn_of_unknown(app, {*only, *workflows} - {_FABRIC})


@command("test")
def send_test(
    app: App,
    *,
    names: Annotated[tuple[str, ...], typer.Argument(metavar="[NAME]...", show_default=False)] = (),
    format: options.DataOutput = "table",
) -> int:
    """Send a test message to channels, by default to all.

    Exits with status 1 if a service does not accept it.

    \b
    cloudlessctl notify test phone
    """
    names = names or tuple(channel.metadata.name for channel in _channels(app))
    if not names:
        raise FailedPrecondition("there is no channel", reason="NoChannels", remedy=_ADD_ONE)
    causes: dict[str, str] = {}
    for name in names:
        app.note(f"# sending a test to {name}")
        request = pb.TestNotificationChannelRequest(name=name)
        try:
            rpc.TestNotificationChannel(app.client, request, timeout_ms=_TIMEOUT_MS)
        except FailedPrecondition as error:
            causes[name] = error.message
            app.note_error(error)
        else:
            if format == "table":
                app.print(f"channel/{name} accepted the test")
    if format != "table":
        items = [{"name": name, "accepted": name not in causes, "cause": causes.get(name, "")} for name in names]
        formats.print_data(app, format, {"items": items})
    return 1 if causes else 0


@command("list")
def list_(app: App, *, format: options.DataOutput = "table", no_headers: options.NoHeaders = False) -> None:
    """List channels, without their URLs.

    \b
    cloudlessctl notify list
    """
    channels = _channels(app)
    header = ("NAME", "SERVICE", "ADDRESS", "SENDS", "WORKFLOWS")
    rows = [
        (
            item.metadata.name,
            item.service,
            item.address or "-",
            _sends(item),
            ",".join(item.spec.workflow_namespaces) or "-",
        )
        for item in channels
    ]
    empty = f"There is no channel, so problems are not sent anywhere; {_ADD_ONE}."
    formats.print_list(app, format, map(formats.plain, channels), header, rows, empty=empty, no_headers=no_headers)


@command("remove")
def remove(app: App, *, names: Annotated[tuple[str, ...], typer.Argument(metavar="NAME...")]) -> None:
    """Remove channels.

    \b
    cloudlessctl notify remove phone
    """
    for name in names:
        request = pb.DeleteNotificationChannelRequest(name=name)
        rpc.DeleteNotificationChannel(app.client, request)
        app.print(f"channel/{name} deleted")


def _channels(app: App) -> Sequence[pb.NotificationChannel]:
    return list(rpc.ListNotificationChannels(app.client, pb.ListNotificationChannelsRequest()).channels)


def _read(url: str) -> str:
    """Returns the URL, which for `-` it reads from a hidden prompt or stdin. Raises if it is empty."""
    if url == "-":
        url = getpass.getpass("URL: ") if sys.stdin.isatty() else sys.stdin.readline(_URL_CHARS_READ)
    if not url.strip():
        raise usage("the URL is missing", "see the examples in `cloudlessctl notify add --help`")
    return url.strip()


def _changed(
    spec: pb.NotificationChannelSpec, severity: str, only: Sequence[str], workflows: Sequence[str], heartbeat: str
) -> pb.NotificationChannelSpec:
    """Applies the given flags to the spec in place, and returns it."""
    spec.severity = severity or spec.severity
    spec.heartbeat_interval_ms = positive_duration_ms(heartbeat, "--heartbeat") or spec.heartbeat_interval_ms
    if only:
        spec.namespaces[:] = () if "*" in only else sorted(set(only) - {_FABRIC})
        spec.fabric = _FABRIC in only and "*" not in only
    if workflows:
        spec.workflow_namespaces[:] = sorted(set(workflows) - {""})
    return spec


def _put(app: App, format: str, request: pb.PutNotificationChannelRequest) -> None:
    """Stores the channel, and prints the result with hints."""
    answer = rpc.PutNotificationChannel(app.client, request, timeout_ms=_TIMEOUT_MS)
    channel = answer.channel
    lines = [f"channel/{request.name} {answer.changed}: {channel.service}, sends {_sends(channel)}"]
    if answer.signing_secret:
        lines.append(f"signing secret: {answer.signing_secret}")
    formats.print_result(app, format, formats.plain(answer), *lines)
    if request.url and channel.service == "webhook":
        app.note("# it gets JSON; for your own ntfy or Gotify server, use ntfys://HOST/TOPIC or gotifys://HOST/TOKEN")
    if request.url:
        app.note(f"# try it: cloudlessctl notify test {request.name}")


def _sends(channel: pb.NotificationChannel) -> str:
    """Returns a description of the messages that a channel gets."""
    spec = channel.spec
    if spec.heartbeat_interval_ms:
        failing = f" (failing: {channel.heartbeat_failure})" if channel.heartbeat_failure else ""
        return f"a request every {format_duration(spec.heartbeat_interval_ms)}{failing}"
    if spec.severity == "none":
        return "no problems"
    level = {"critical": "critical problems", "error": "errors and critical problems"}.get(
        spec.severity, "all problems"
    )
    scope = [*spec.namespaces, *([_FABRIC] if spec.fabric else [])]
    return f"{level} of {','.join(scope)}" if scope else level
