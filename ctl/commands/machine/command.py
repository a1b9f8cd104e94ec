"""`machine init` and `machine add`."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.backup import key as recovery_key
from cloudless.ctl.commands.backup import recover
from cloudless.ctl.commands.machine import ports, roles, ssh
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.commands.machine.survey import survey
from cloudless.ctl.commands.token import Labels, Region, Zone
from cloudless.ctl.output import formats
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.release import metadata
from cloudless.resources.ingress.model import INGRESS_LABEL

machine = group("machine", "Install Cloudless on machines over SSH.")

_LEAVE: Final = 'uninstall it and delete its identity: see "Adding a machine again" in docs/install.md'
_Host = Annotated[str, typer.Argument(metavar="[USER@]HOST[:PORT]")]
_Release = Annotated[Path | None, options.directory("--release", "Release to install; see `make release`.")]
_Advertise = Annotated[
    tuple[str, ...],
    typer.Option(
        "--advertise",
        metavar="HOST",
        help="Address at which others reach the coordinator; repeatable.  [default: HOST]",
    ),
]
_Dedicated = Annotated[
    bool,
    typer.Option("--dedicated", help="The machine is the fabric's own, not lent: `app grant` needs no consent there."),
]
_Downgrade = Annotated[bool, typer.Option("--downgrade", help="Accept a release older than the machine's.")]
_ReplaceKey = Annotated[
    bool, typer.Option("--replace-key", help="Make the machine trust this release's key instead of its pinned one.")
]


@command("init")
def init(
    app: App,
    *,
    host: _Host,
    name: Annotated[str, typer.Option("--name", metavar="NAME", help="Node name.  [default: its host name]")] = "",
    region: Region = "",
    zone: Zone = "",
    labels: Labels = (),
    dedicated: _Dedicated = False,
    advertise: _Advertise = (),
    sources: Annotated[
        tuple[str, ...],
        typer.Option(
            "--recover", metavar="SOURCE", help="Recover a fabric from a node or bucket (`backup recover`); repeatable."
        ),
    ] = (),
    key_file: recover.KeyFile = "",
    endpoint: recover.Endpoint = "",
    credentials_file: recover.CredentialsFile = None,
    bucket_region: Annotated[str, typer.Option("--bucket-region", metavar="REGION", help="The bucket's region.")] = "",
    ca_file: recover.CaFile = None,
    force: recover.Force = False,
    release: _Release = None,
    downgrade: _Downgrade = False,
    replace_key: _ReplaceKey = False,
    format: options.DataOutput = "table",
) -> None:
    """Create a fabric on a machine, as its coordinator, first node and ingress.

    The machine needs 64-bit Linux with systemd, and a login as root or with sudo. Your own `ssh` and its configuration
    make the connection. Other machines must reach its ports 8442/tcp, 8443/tcp and 8443/udp. With --recover, it
    continues a fabric that has lost its coordinators; it may be one of that fabric's nodes.

    The fabric's admin context is imported and becomes the current one; --context names it. Without --release, a
    release is built from the source checkout that cloudlessctl runs from. The fabric keeps it for `machine add` and
    `join`. The fabric's recovery key is printed once, at the end. The command is safe to interrupt and to repeat.

    \b
    cloudlessctl machine init me@vps.example.org
    cloudlessctl machine init pi@192.168.1.10 --release ./cloudless-release --context home
    cloudlessctl machine init me@new.example.org --recover 192.168.1.20
    """
    pairs(labels, "--label")
    recovery = None
    if sources:
        recover.check_sources(sources, endpoint=endpoint, credentials_file=credentials_file)
        given = {"--endpoint": endpoint, "--region": bucket_region}
        flags = [f"{flag}={value}" for flag, value in given.items() if value] + ["--force"] * force
        files = {
            flag: file for flag, file in (("--credentials-file", credentials_file), ("--ca-file", ca_file)) if file
        }
        recovery = roles.Recovery(recover.read_key(key_file), [*sources, *flags], files)
    elif key_file or endpoint or credentials_file or bucket_region or ca_file or force:
        raise usage("the options for a recovery need --recover SOURCE")
    with _opened(app, host, release, downgrade=downgrade, replace_key=replace_key) as target:
        found = target.machine
        if (found.node or found.joining) and not found.coordinator_roots and recovery is None:
            raise FailedPrecondition(
                f"{host} already belongs to a fabric, or is joining one",
                reason="MachineInUse",
                remedy=f"use `cloudlessctl machine add` for that fabric, or {_LEAVE}",
            )
        name = roles.node_name(target, name)
        target.prepare(from_fabric=False)
        context = roles.start_fabric(app, target, advertise=advertise, recovery=recovery)
        ports.check_from_here(roles.listeners(roles.members(app)), found)
        roles.check_node(app, target, name)
        target.offer_to_fabric()
        node = roles.NodeOptions(name, region, zone, (f"{INGRESS_LABEL}=true", *labels), dedicated)
        roles.add_node(app, target, node)
    result, ready = {"context": context, "node": name}, f"node/{name} is ready"
    if (unseen := recovery_key.unseen_key_id(app)) is None:
        formats.print_result(app, format, result, ready)
    else:
        recovery_key.print_and_register(app, format, result, ready, replaces=unseen)
    app.note("# add more machines with: cloudlessctl machine add USER@HOST")


@command("add")
def add(
    app: App,
    *,
    host: _Host,
    role: Annotated[Literal["node", "coordinator"], typer.Option("--role", help="For both, run it twice.")] = "node",
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Its name.  [default: its host name, or c2, c3, ...]")
    ] = "",
    region: Region = "",
    zone: Zone = "",
    labels: Labels = (),
    dedicated: _Dedicated = False,
    advertise: _Advertise = (),
    release: _Release = None,
    downgrade: _Downgrade = False,
    replace_key: _ReplaceKey = False,
    format: options.DataOutput = "table",
) -> None:
    """Add a machine to the fabric, as a node or a coordinator.

    The machine needs 64-bit Linux with systemd, and a login as root or with sudo. A node needs no open port. Without
    --release, it gets the fabric's release or, if that has no bundle for it, one built from the source checkout.

    The command is safe to interrupt and to repeat. A machine that was installed from source keeps its identity and
    workloads, and can afterwards be upgraded with `cloudlessctl upgrade`.

    \b
    cloudlessctl machine add pi@192.168.1.20 --name pi-garage --zone garage
    cloudlessctl machine add me@vps2.example.org --role coordinator
    """
    if role == "node" and advertise:
        raise usage("--advertise is for a coordinator", "add --role coordinator")
    if role == "coordinator" and (region or zone or pairs(labels, "--label") or dedicated):
        raise usage("--region, --zone, --label and --dedicated are for a node", "add the node with a second command")
    pairs(labels, "--label")
    views = roles.members(app)
    with _opened(app, host, release, downgrade=downgrade, replace_key=replace_key) as target:
        found = target.machine
        if found.is_foreign_to(app.context):
            raise FailedPrecondition(
                f"{host} belongs to another fabric than that of context {app.context.name!r}",
                reason="MachineInUse",
                remedy=f"choose its fabric with --context. To move it, {_LEAVE}",
            )
        needed = roles.listeners(views)
        if role == "node":
            name = roles.node_name(target, name)
            roles.check_node(app, target, name)
        else:
            needed += [[view.coordinator.member_address] for view in views if view.role == "leader"]
        if not (found.node if role == "node" else found.coordinator_roots):
            ports.check_from(target.remote, needed)
        target.prepare(from_fabric=True)
        if role == "node":
            roles.add_node(app, target, roles.NodeOptions(name, region, zone, labels, dedicated))
        else:
            name = roles.add_coordinator(app, target, name=name, advertise=advertise)
            _advise_on_quorum(app, roles.members(app))
        try:
            target.offer_to_fabric()
        except CloudlessError as error:
            app.note(f"warning: the fabric has no release for more machines like this: {error}")
    formats.print_result(app, format, {role: name}, f"{role}/{name} is ready")


@contextmanager
def _opened(app: App, host: str, release: Path | None, *, downgrade: bool, replace_key: bool) -> Iterator[Installation]:
    ssh.destination(host)
    if release is not None:
        metadata.load(release)  # before the user types a password
    allowances = ["--downgrade"] * downgrade + ["--replace-key"] * replace_key
    app.note(f"connecting to {host}")
    with ssh.connected(host) as remote, tempfile.TemporaryDirectory(prefix="cloudless-") as scratch:
        yield Installation(app, remote, survey(remote), given=release, scratch=Path(scratch), allowances=allowances)


def _advise_on_quorum(app: App, views: Sequence[Any]) -> None:
    if sum(view.role in ("leader", "voter") for view in views) == 2:
        app.note("warning: with two coordinators, the failure of either stops all writes; add a third")


machine.add(init, add)
