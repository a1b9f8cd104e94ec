"""Implements `access`, which adds, lists and revokes private devices. A private key is made here, printed once, and
never sent."""

import sys
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import access_pb2 as pb
from cloudless.core.syntax.quantity import parse_age
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import access_files as delivery
from cloudless.ctl.commands.join import qr_code
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources.namespace.typos import warn_of_unknown
from cloudless.ctl.terminal import terminal
from cloudless.errors import AlreadyExists, FailedPrecondition, NotFound, PermissionDenied
from cloudless.resources.access import configuration, keys
from cloudless.resources.access.model import ALL_NAMESPACES, GATEWAY_LABEL

access = group("access", "Reach services from laptops and phones, with the WireGuard app.")

Name = Annotated[str, typer.Argument(metavar="NAME")]
Owner = Annotated[str, typer.Option("--owner", metavar="OWNER", help="Another user, as `list` shows.")]
Ttl = Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Let it expire after this time, such as 30d.")]


@command("add")
def add(
    app: App,
    *,
    name: Name,
    only: Annotated[
        tuple[str, ...], typer.Option("--only", metavar="NAMESPACE", help="Reach only this namespace; repeatable.")
    ] = (),
    apps: Annotated[
        tuple[str, ...],
        typer.Option("--app", metavar="[NAMESPACE/]APP", help="Reach only this app's services and routes; repeatable."),
    ] = (),
    owner: Annotated[
        str, typer.Option("--owner", metavar="PERSON", help="Add it for another person; it ends when they are removed.")
    ] = "",
    replace: Annotated[
        bool, typer.Option("--replace", help="Give an existing device a new key. Its old configuration stops working.")
    ] = False,
    file: Annotated[
        str,
        typer.Option("--out", metavar="FILE", help="Write the configuration to this file, unless the command fails."),
    ] = "",
    ttl: Ttl = "",
    public_key: Annotated[
        str, typer.Option("--public-key", metavar="KEY", help="The device's own key, instead of a new one.")
    ] = "",
    gateway: Annotated[str, typer.Option("--gateway", metavar="NODE", help="The gateway to connect to.")] = "",
    endpoint: Annotated[
        str, typer.Option("--endpoint", metavar="HOST[:PORT]", help="The gateway's public name or address.")
    ] = "",
    qr: Annotated[bool, typer.Option("--qr", help="Show the QR code even if the output is not a terminal.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Add a device, and print its WireGuard configuration and QR code once.

    The device reaches the services and private ingresses of the namespaces in which you are an operator, and nothing
    else. --only and --app narrow that, and --replace keeps those limits unless you give new ones. Scan the code with
    the WireGuard app, or give the file to wg-quick.

    \b
    cloudlessctl access add phone
    cloudlessctl access add laptop --endpoint home.example.com --out cloudless.conf
    cloudlessctl access add laptop --replace --out cloudless.conf
    cloudlessctl access add tablet --owner grandma --app photos
    cloudlessctl access add guest --only photos --ttl 7d
    """
    configuration.check_endpoint(endpoint)
    private_key = "" if public_key else keys.generate()
    public_key = public_key or keys.public_of(private_key)
    # `-n` must not be ignored: the device would get more than the user meant.
    namespaces = only or tuple(filter(None, [] if apps else [app.explicit_namespace]))
    limits = {
        "namespaces": namespaces,
        "apps": [one_app if "/" in one_app else f"{app.namespace}/{one_app}" for one_app in apps],
    }
    if apps or owner or replace:
        configuration.check_knows_apps(_listed(app))
    deliver = delivery.destination(app, file, name=name, replace=replace)
    try:
        added = _add(
            app, ttl, name=name, public_key=public_key, gateway=gateway, owner=owner, replace=replace, **limits
        )
    except FailedPrecondition, PermissionDenied:  # nobody has a role in a misspelled namespace
        warn_of_unknown(app, namespaces)
        raise
    except AlreadyExists as error:
        raise delivery.explained(error, name=name, owner=owner) from None
    endpoint = configuration.endpoint_of(added, endpoint)
    text = configuration.render(added, private_key=private_key, endpoint=endpoint)
    deliver(format, formats.plain(added), text)
    if private_key and (qr or (format == "table" and not file and sys.stdout.isatty())):
        app.note(qr_code(text, columns=terminal.size()[0]))
    app.note(f"# {_summary(added.device)}{'; its private key is shown only now' if private_key else ''}")
    for warning in filter(None, (configuration.warning(endpoint), added.warning)):
        app.note(f"# {warning}")
    warn_of_unknown(app, namespaces)  # last, so that the QR code does not push it off the screen


@command("renew")
def renew(app: App, *, name: Name, ttl: Ttl = "", owner: Owner = "", format: options.DataOutput = "table") -> None:
    """Set a new expiry for one of your devices. Its configuration stays valid.

    With --ttl max, it lasts as long as your credential allows: with a certificate, it never expires.

    \b
    cloudlessctl access renew guest --ttl 7d
    """
    if not ttl:  # a default would make a guest's device permanent
        raise usage("--ttl is missing", "give a time such as --ttl 30d, or --ttl max for the longest possible")
    theirs = (view for view in _listed(app).devices if (view.device.owner == _actor(owner) if owner else view.own))
    device = next((view.device for view in theirs if view.device.name == name), None)
    if device is None:
        raise NotFound(
            f"{f'{owner} has' if owner else 'you have'} no device named {name}", remedy="see `cloudlessctl access list`"
        )
    namespaces = [namespace for namespace in device.namespaces if namespace != ALL_NAMESPACES]
    renewed = _add(
        app, ttl, name=name, public_key=device.public_key, namespaces=namespaces, apps=device.apps, owner=owner
    ).device
    formats.print_result(app, format, formats.plain(renewed), _summary(renewed))


@command("list")
def list_(app: App, *, format: options.DataOutput = "table", no_headers: options.NoHeaders = False) -> None:
    """List your devices, or all devices for an administrator.

    An app is listed among the namespaces, as NAMESPACE/APP. The last handshake is up to 5 minutes behind.

    \b
    cloudlessctl access list
    """
    found, now_ms = _listed(app).devices, app.clock.now_ms()
    rows = [
        (
            view.device.name,
            view.device.owner,
            view.device.address,
            ",".join(view.reaches) or "-",
            f"{age(view.device.last_handshake_ms, now_ms)} ago" if view.device.last_handshake_ms else "never",
            "expired" if view.expired else instant(view.device.expires_at_ms) if view.device.expires_at_ms else "never",
        )
        for view in found
    ]
    header = ("NAME", "OWNER", "ADDRESS", "NAMESPACES", "LAST HANDSHAKE", "EXPIRES")
    empty = "There are no devices. Add one: cloudlessctl access add phone"
    formats.print_list(app, format, map(formats.plain, found), header, rows, empty=empty, no_headers=no_headers)


@command("gateways")
def gateways(app: App, *, format: options.DataOutput = "table", no_headers: options.NoHeaders = False) -> None:
    """List the nodes that devices connect to. Each one admits every device.

    \b
    cloudlessctl access gateways
    """
    found = _listed(app).gateways
    rows = [
        (
            gateway.node_id,
            gateway.endpoint or "-",
            gateway.public_key or "-",
            gateway.implementation or "-",
            gateway.problem or "Ready",
        )
        for gateway in found
    ]
    header = ("NODE", "ENDPOINT", "PUBLIC KEY", "WIREGUARD", "STATUS")
    empty = f"There are no gateways. Choose one: cloudlessctl label node NODE {GATEWAY_LABEL}=true"
    formats.print_list(app, format, map(formats.plain, found), header, rows, empty=empty, no_headers=no_headers)


@command("revoke")
def revoke(
    app: App,
    *,
    names: Annotated[tuple[str, ...], typer.Argument(metavar="NAME...")],
    owner: Owner = "",
) -> None:
    """Delete devices, and cut off their open connections.

    \b
    cloudlessctl access revoke phone
    cloudlessctl access revoke laptop --owner user/alice
    """
    for name in names:
        request = pb.RevokeAccessDeviceRequest(name=name, owner=_actor(owner))
        rpc.RevokeAccessDevice(app.client, request)
        app.print(f"device {name} revoked")


def _add(app: App, ttl: str, **fields: Any) -> pb.AddAccessDeviceResponse:
    """Registers a private device through the API with the parsed lifetime, and returns the response."""
    ttl_ms = 0 if ttl in ("", "max") else positive(parse_age, ttl, "--ttl")
    request = pb.AddAccessDeviceRequest(ttl_ms=ttl_ms, **fields)
    return rpc.AddAccessDevice(app.client, request)


def _actor(owner: str) -> str:
    """Returns an owner's name with the prefix `user/`, unless it is empty or has a prefix."""
    return owner if "/" in owner or not owner else f"user/{owner}"


def _listed(app: App) -> pb.ListAccessDevicesResponse:
    """Fetches the list of private devices from the API."""
    return rpc.ListAccessDevices(app.client, pb.ListAccessDevicesRequest())


def _summary(device: pb.AccessDevice) -> str:
    """Returns a sentence that says which namespaces and apps the device reaches, and until when."""
    parts = (*device.namespaces, *(f"app {app}" for app in device.apps))
    where = "all your namespaces" if ALL_NAMESPACES in device.namespaces else ", ".join(parts)
    until = instant(device.expires_at_ms) if device.expires_at_ms else "it is revoked"
    return f"device {device.name} reaches {where} until {until}"


access.add(add, list_, renew, revoke, gateways)
