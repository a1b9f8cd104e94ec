"""`domain`: gives an app a host name with an audience, beside its files."""

from __future__ import annotations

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
from cloudless.ctl.output import formats, table
from cloudless.errors import FailedPrecondition

domain = group("domain", "Give an app a host name, and choose who gets in.")

AppName = Annotated[str, typer.Argument(metavar="APP")]
Host = Annotated[str, typer.Argument(metavar="HOST")]
_POLL_S: Final = 0.5


def _repeated(flag: str, metavar: str, help: str) -> object:
    return typer.Option(flag, metavar=metavar, help=f"{help}; repeatable.")


@command("add")
def add(
    app: App,
    *,
    name: AppName,
    host: Host,
    anyone: Annotated[bool, typer.Option("--anyone", help="Admit anyone.")] = False,
    users: Annotated[tuple[str, ...], _repeated("--user", "NAME", "Admit this person after a login")] = (),
    groups: Annotated[tuple[str, ...], _repeated("--group", "NAME", "Admit this group of the identity provider")] = (),
    networks: Annotated[tuple[str, ...], _repeated("--network", "CIDR", "Admit clients of this network")] = (),
    devices: Annotated[bool, typer.Option("--devices", help="Admit private devices; see `access`.")] = False,
    service: Annotated[str, typer.Option("--service", metavar="NAME", help="The service, if there are several.")] = "",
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

    The domain is not in the app's files, and stays through deployments and rollbacks. With users and networks or
    devices, a client needs both. The command ends with the checks of `domain check`.

    For the first public name, it asks an admin for agreement to the terms of Let's Encrypt; see `domain https`.

    \b
    cloudlessctl domain add blog blog.example.org --anyone
    cloudlessctl domain add photos photos.example.org --service web --port 2283 --user ada
    cloudlessctl domain add router router.home.arpa --devices --network 192.168.1.0/24
    """
    if not (anyone or users or groups or networks or devices):
        raise usage("the domain needs an audience", "add --anyone, --user NAME, --network CIDR or --devices")
    timeout_ms = duration_ms(timeout, "--timeout")
    request = pb.PutDomainRequest(
        namespace=app.namespace,
        name=name,
        host=host,
        service=service,
        port=port,
        anyone=anyone,
        users=_split(users),
        groups=groups,
        networks=_split(networks),
        devices=devices,
        dry_run=dry_run,
    )
    chooses_ca = bool(agree_to_terms or directory or ca_file) and not dry_run
    if chooses_ca:
        # The trial comes first, so that a refusal of either the domain or the CA changes nothing.
        trial = pb.PutDomainRequest(dry_run=True)
        trial.MergeFrom(request)
        rpc.PutDomain(app.client, trial)
        https.choose(app, agree_to_terms=agree_to_terms, directory=directory, ca_file=ca_file)
    answer = rpc.PutDomain(app.client, request)
    for each in (each for each in answer.plan.findings if each.reason != Reason.REACH_OPENED):
        app.note(Finding.of(each).line())
    for route in answer.exposures if format == "table" else ():
        app.print(
            f"{route.address} {'would be' if dry_run else 'is'} open to {route.open_to}, and leads to {route.target}"
        )
    if not (dry_run or chooses_ca) and format == "table" and sys.stdin.isatty() and _checked(app, host).offers_acme:
        https.offer(app, host)
    found = [] if dry_run else _settled(app, host, timeout_ms if wait else 0)
    if format != "table":
        formats.print_data(app, format, formats.plain(answer) | {"checks": list(map(formats.plain, found))})
    else:
        _show(app, found)
    if wait:
        _require_working(found, "the domain is added, but")


def _split(texts: Sequence[str]) -> list[str]:
    return [part.strip() for each in texts for part in each.split(",")]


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


def _checked(app: App, host: str) -> pb.CheckDomainResponse:
    return rpc.CheckDomain(app.client, pb.CheckDomainRequest(namespace=app.namespace, host=host))


def _settled(app: App, host: str, timeout_ms: int) -> list[pb.DomainCheck]:
    """A certificate cannot arrive while the DNS records are wrong, so that is not waited for."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    while True:
        found = list(_checked(app, host).checks)
        states = {each.name: each.state for each in found}
        if states["DNS"] == "warning":
            del states["Certificate"]
        if "pending" not in states.values() or "failed" in states.values() or app.clock.monotonic_ms() >= end_ms:
            return found
        time.sleep(_POLL_S)


def _show(app: App, found: Sequence[pb.DomainCheck]) -> None:
    if found:
        table.show(app, ("CHECK", "STATE", "MESSAGE"), [(each.name, each.state, each.message) for each in found])
    for each in (each for each in found if each.remedy and each.state != "failed"):
        app.note(f"hint: {table.safe(each.remedy)}")


def _require_working(found: Sequence[pb.DomainCheck], start: str) -> None:
    if failed := next((each for each in found if each.state == "failed"), None):
        raise FailedPrecondition(f"{start} {failed.message}", reason="DomainFails", remedy=failed.remedy)


@command("list")
def list_(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="[APP]")] = "",
    all_namespaces: options.AllNamespaces = False,
    format: options.DataOutput = "table",
) -> None:
    """List the routed hosts, with their audiences.

    \b
    cloudlessctl domain list
    cloudlessctl domain list photos -o json
    """
    request = pb.ListExposuresRequest(namespace=app.namespace, all_namespaces=all_namespaces, app=name)
    found = [each for each in rpc.ListExposures(app.client, request).exposures if each.type == "route"]
    found.sort(key=lambda each: each.address)
    header = ("ADDRESS", "OPEN TO", "LEADS TO", "APP", "NAMESPACE", "SET BY")
    rows = [
        (e.address, e.open_to, e.target or "-", e.app or "-", e.namespace, "domain add" if e.domain else "files")
        for e in found
    ]
    empty = "there are no domains; `cloudlessctl domain add` adds one"
    formats.print_list(app, format, map(formats.plain, found), header, rows, empty=empty)


@command("remove")
def remove(app: App, *, name: AppName, host: Host) -> None:
    """Remove a domain that `domain add` gave an app.

    \b
    cloudlessctl domain remove photos photos.example.org
    """
    rpc.DeleteDomain(app.client, pb.DeleteDomainRequest(namespace=app.namespace, name=name, host=host))
    app.print(f"{table.safe(host)} is removed from app/{name}")


domain.add(add, list_, check, remove, https.https)
