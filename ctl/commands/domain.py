"""Implements `domain`, which gives an app a host name with an audience, outside its files."""

import sys
import time
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.changes.finding import Finding, Reason
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import https
from cloudless.ctl.commands.exposure import leads_to
from cloudless.ctl.output import formats, table
from cloudless.ctl.terminal import questions
from cloudless.errors import FailedPrecondition, InvalidArgument

domain = group("domain", "Give an app a host name, and choose who gets in.")

AppName = Annotated[str, typer.Argument(metavar="APP")]
Host = Annotated[str, typer.Argument(metavar="HOST")]
_POLL_S: Final = 0.5
_DEVICES: Final = "private devices"
_FLAGS: Final = (
    ("name one of", "--service NAME"),
    ("choose the port", "--port PORT"),
    ("choose who", "--anyone, --user NAME, --network CIDR or --devices"),
)


def _repeatable_option(flag: str, metavar: str, help: str) -> object:
    return typer.Option(flag, metavar=metavar, help=f"{help}; repeatable.")


@command("add")
def add(
    app: App,
    *,
    name: AppName,
    host: Host,
    anyone: Annotated[bool, typer.Option("--anyone", help="Admit anyone.")] = False,
    users: Annotated[tuple[str, ...], _repeatable_option("--user", "NAME", "Admit this person after a login")] = (),
    groups: Annotated[
        tuple[str, ...], _repeatable_option("--group", "NAME", "Admit this group of the identity provider")
    ] = (),
    networks: Annotated[tuple[str, ...], _repeatable_option("--network", "CIDR", "Admit clients of this network")] = (),
    devices: Annotated[bool, typer.Option("--devices", help="Admit private devices; see `access`.")] = False,
    removed: Annotated[
        tuple[str, ...], _repeatable_option("--remove-user", "NAME", "No longer admit this person")
    ] = (),
    replace: Annotated[bool, typer.Option("--replace", help="Admit only those that this command names.")] = False,
    allow_wider: options.AllowWider = False,
    service: Annotated[
        str, typer.Option("--service", metavar="NAME", help="The Compose service or workload, if there are several.")
    ] = "",
    port: Annotated[int, options.number("--port", "The port on which it listens.", metavar="PORT", max=65535)] = 0,
    agree_to_terms: https.AgreeToTerms = False,
    directory: https.Directory = "",
    ca_file: https.CaFile = None,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait for the certificate and the backend.")] = True,
    timeout: options.Timeout = "1m",
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only report what would change.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Route a host name to an app, or change the audience of one.

    The domain is not in the app's files, and its audience stays until you remove it. Users, groups, networks and
    devices are added to that audience. With users and networks or devices, a client needs both. On a terminal, it
    asks before it publishes a service or a port that you did not name. It ends with the checks of `domain check`.

    For the first public name, it asks an admin for agreement to the terms of Let's Encrypt; see `domain https`.

    \b
    cloudlessctl domain add blog blog.example.org --anyone
    cloudlessctl domain add photos photos.example.org --service web --port 2283 --user ada
    cloudlessctl domain add photos photos.example.org --user carol --remove-user ada
    cloudlessctl domain add router router.home.arpa --devices --network 192.168.1.0/24
    """
    if replace and removed:
        raise usage("--replace already removes everybody whom you do not name", "leave out --remove-user")
    timeout_ms = duration_ms(timeout, "--timeout")
    request = pb.PutDomainRequest(
        namespace=app.namespace,
        name=name,
        host=host,
        service=service,
        port=port,
        anyone=anyone,
        users=_split_commas(users),
        groups=groups,
        networks=_split_commas(networks),
        devices=devices,
        add=not replace,
        remove_users=_split_commas(removed),
        allow_wider=allow_wider,
        dry_run=True,
    )
    # The trial comes first, so that a refusal of either the domain or the CA changes nothing.
    answer = _put(app, request)
    if answer.guessed:
        _confirm_guess(app, request, answer, asks=not dry_run and format == "table" and _is_terminal())
        request.service, request.port = answer.service, answer.port
    if chooses_ca := bool(agree_to_terms or directory or ca_file) and not dry_run:
        https.choose(app, agree_to_terms=agree_to_terms, directory=directory, ca_file=ca_file)
    if not dry_run:
        request.dry_run = False
        answer = _put(app, request)
    for finding in (item for item in answer.plan.findings if item.reason != Reason.REACH_OPENED):
        app.note(Finding.of(finding).line())
    for route in answer.exposures if format == "table" else ():
        at = f", port {answer.port}" if route.domain and answer.port else ""
        verbs = ("would be", "lead") if dry_run else ("is", "leads")
        app.print(f"{route.address} {verbs[0]} open to {route.open_to}, and {verbs[1]} to {leads_to(route)}{at}")
    _name_the_others(app, request, answer)
    if not (dry_run or chooses_ca) and format == "table" and _is_terminal() and _check_domain(app, host).offers_acme:
        https.offer(app, host)
    found = [] if dry_run else _settled(app, host, timeout_ms if wait else 0)
    if format != "table":
        formats.print_data(app, format, formats.plain(answer) | {"checks": list(map(formats.plain, found))})
    else:
        _show(app, found)
    if wait:
        _require_working(found, "the domain is added, but")


def _is_terminal() -> bool:
    """Returns whether standard input is a terminal."""
    return sys.stdin.isatty()


def _put(app: App, request: pb.PutDomainRequest) -> pb.PutDomainResponse:
    """Calls PutDomain, and adds flags to an error's remedy, which names none because the console shows it too."""
    try:
        return rpc.PutDomain(app.client, request)
    except InvalidArgument as error:
        error.remedy += next((f"; add {flags}" for start, flags in _FLAGS if error.remedy.startswith(start)), "")
        raise


def _confirm_guess(app: App, request: pb.PutDomainRequest, trial: pb.PutDomainResponse, *, asks: bool) -> None:
    """Asks the user to confirm the guessed service and port, or only notes them if `asks` is false."""
    guess = f"{table.safe(request.host)} will lead to service {trial.service}, port {trial.port}"
    flags = "--port" if request.service else "--service and --port"
    if not asks:
        app.note(f"note: {guess}; to choose another, add {flags}")
    elif not questions.agrees(app, f"{guess}, and be open to {trial.exposures[0].open_to}. Type yes to publish it."):
        raise FailedPrecondition("nothing was published", reason="NotConfirmed", remedy=f"add {flags}")


def _name_the_others(app: App, request: pb.PutDomainRequest, answer: pb.PutDomainResponse) -> None:
    """Prints who stays in the audience without being named, and who has left it.

    An earlier release replaced the audience, and a script may rely on that to shut somebody out.
    """
    had = _names(answer.earlier)
    has = {name for route in answer.exposures if route.address == route.host for name in _names(route.audience)}
    named = {name.lower() for name in (*request.users, *request.groups, *request.networks)}
    named |= {_DEVICES} if request.devices else set()
    if named and request.add and (kept := [name for name in had if name in has and name.lower() not in named]):
        app.note(f"warning: still admitted: {', '.join(kept)}; to admit only those that you name, add --replace")
    if not request.anyone and (dropped := [name for name in had if name not in has]):
        app.note(f"note: no longer in the audience: {', '.join(dropped)}")
        for route in answer.exposures:
            if admitted := [name for name in _names(route.audience) if name in dropped]:
                edit = f"cloudlessctl edit ingress {route.name} -n {route.namespace}"
                app.note(f"warning: {route.address} still admits {', '.join(admitted)}; change that with `{edit}`")


def _names(audience: pb.Audience) -> list[str]:
    """Returns the users, groups, networks and devices of an audience, without networks that match everyone."""
    networks = (network for network in audience.networks if not network.endswith("/0"))
    return [*audience.login_users, *audience.login_groups, *networks, *([_DEVICES] if audience.devices else ())]


def _split_commas(texts: Sequence[str]) -> list[str]:
    return [part.strip() for text in texts for part in text.split(",")]


@command("check")
def check(app: App, *, host: Host, format: options.DataOutput = "table") -> None:
    """Check the DNS records, the certificate and the backend of a host.

    It fails if the proxy, the certificate or the backend has failed. The coordinator looks the name up.

    \b
    cloudlessctl domain check photos.example.org
    """
    found = _settled(app, host, 0)
    if format != "table":
        formats.print_data(app, format, {"checks": list(map(formats.plain, found))})
    else:
        _show(app, found)
    _require_working(found, "the domain does not work:")


def _check_domain(app: App, host: str) -> pb.CheckDomainResponse:
    return rpc.CheckDomain(app.client, pb.CheckDomainRequest(namespace=app.namespace, host=host))


def _settled(app: App, host: str, timeout_ms: int) -> list[pb.DomainCheck]:
    """Polls the domain's checks until none is pending, one fails or the timeout passes, and returns them.

    A certificate cannot arrive while the DNS records are wrong, so that is not waited for.
    """
    end_ms = app.clock.monotonic_ms() + timeout_ms
    while True:
        found = list(_check_domain(app, host).checks)
        states = {item.name: item.state for item in found}
        if states["DNS"] == "warning":
            del states["Certificate"]
        if "pending" not in states.values() or "failed" in states.values() or app.clock.monotonic_ms() >= end_ms:
            return found
        time.sleep(_POLL_S)


def _show(app: App, found: Sequence[pb.DomainCheck]) -> None:
    """Prints the domain checks as a table, with hints for those that have not failed."""
    if found:
        table.show(app, ("CHECK", "STATE", "MESSAGE"), [(item.name, item.state, item.message) for item in found])
    for hinted in (item for item in found if item.remedy and item.state != "failed"):
        app.note(f"hint: {table.safe(hinted.remedy)}")


def _require_working(found: Sequence[pb.DomainCheck], start: str) -> None:
    """Raises FailedPrecondition for the first failed check, with `start` before its message."""
    if failed := next((item for item in found if item.state == "failed"), None):
        raise FailedPrecondition(f"{start} {failed.message}", reason="DomainFails", remedy=failed.remedy)


def _set_by(way: pb.Exposure) -> str:
    """Returns what set a route's audience, or "-" for a remembered audience, whose origin is not recorded."""
    if not way.name:
        return "-"
    return "domain add" if way.domain else "files"


@command("list")
def list_(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="[APP]")] = "",
    all_namespaces: options.AllNamespaces = False,
    format: options.DataOutput = "table",
) -> None:
    """List the hosts with their audiences, including those that have no route now.

    \b
    cloudlessctl domain list
    cloudlessctl domain list photos -o json
    """
    request = pb.ListExposuresRequest(namespace=app.namespace, all_namespaces=all_namespaces, app=name)
    answer = rpc.ListExposures(app.client, request)
    found = [way for way in (*answer.exposures, *answer.remembered) if way.type == "route"]
    found.sort(key=lambda way: way.address)
    header = ("ADDRESS", "OPEN TO", "LEADS TO", "APP", "NAMESPACE", "SET BY")
    rows = [
        (
            way.address,
            way.open_to,
            leads_to(way),
            way.app or "-",
            way.namespace,
            _set_by(way),
        )
        for way in found
    ]
    empty = "there are no domains; `cloudlessctl domain add` adds one"
    formats.print_list(app, format, map(formats.plain, found), header, rows, empty=empty)


@command("remove")
def remove(app: App, *, name: AppName, host: Host) -> None:
    """Remove a domain that `domain add` gave an app, and forget its audience.

    It also forgets the audience of a host that has no route any more, even if its app is deleted.

    \b
    cloudlessctl domain remove photos photos.example.org
    """
    rpc.DeleteDomain(app.client, pb.DeleteDomainRequest(namespace=app.namespace, name=name, host=host))
    app.print(f"{table.safe(host)} is removed from app/{name}, and its audience is forgotten")


domain.add(add, list_, check, remove, https.https)
