"""Defines `machine init`, `machine add`, `machine move` and `machine remove`."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.overlay import ranges
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, pairs, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.backup import key as recovery_key
from cloudless.ctl.commands.backup import recover
from cloudless.ctl.commands.doctor import lost_releases, shared_settings
from cloudless.ctl.commands.doctor.from_outside import is_for_others
from cloudless.ctl.commands.machine import (
    checks,
    identity,
    ports,
    preflight,
    published_ports,
    quorum,
    relocation,
    removal,
    roles,
    ssh,
)
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.commands.machine.survey import survey
from cloudless.ctl.commands.machine.trust import trust
from cloudless.ctl.commands.token import Labels, NewIdentity, Region, Zone
from cloudless.ctl.commands.upgrade.path import refuse_skipped_release
from cloudless.ctl.output import formats
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.release import metadata
from cloudless.resources.ingress.model import INGRESS_LABEL

machine = group("machine", "Install Cloudless on machines over SSH, and remove it.")

_LEAVE: Final = 'run `machine add --new-identity`: see "Adding a machine again" in docs/install.md'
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
    typer.Option(
        "--dedicated",
        help="The machine is the fabric's own, not lent: it keeps secrets to boot offline, and trusts `app grant`.",
    ),
]
_SkipChecks = Annotated[
    bool, typer.Option("--skip-checks", help="Only warn of what the survey finds, and try no container afterwards.")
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
    ingress: Annotated[bool, typer.Option("--ingress/--no-ingress", help="Serve the fabric's sites there.")] = True,
    http_port: Annotated[
        int, options.number("--http-port", "The ingress's port for HTTP, instead of 80.", metavar="PORT", max=65535)
    ] = 0,
    https_port: Annotated[
        int, options.number("--https-port", "The ingress's port for HTTPS, instead of 443.", metavar="PORT", max=65535)
    ] = 0,
    console: Annotated[
        bool | None,
        typer.Option(
            "--console/--no-console",
            help="Serve the console, with a login, on port 8441.  [default: for a new fabric]",
            show_default=False,
        ),
    ] = None,
    skip_checks: _SkipChecks = False,
    sources: Annotated[
        tuple[str, ...],
        typer.Option(
            "--recover",
            metavar="SOURCE",
            help="Recover a fabric from a node or bucket (see `backup restore-fabric`); repeatable.",
        ),
    ] = (),
    key_file: recover.KeyFile = "",
    endpoint: recover.Endpoint = "",
    credentials_file: recover.CredentialsFile = None,
    bucket_region: recover.BucketRegion = "",
    ca_file: recover.CaFile = None,
    force: recover.Force = False,
    takes_over: recover.TakeOver = False,
    release: _Release = None,
    downgrade: _Downgrade = False,
    replace_key: _ReplaceKey = False,
    format: options.DataOutput = "table",
) -> None:
    """Create a fabric on a machine, as its coordinator, first node and ingress.

    The machine needs 64-bit Linux with systemd, and a login as root or with sudo. Your own `ssh` and its configuration
    make the connection. Others must reach its ports 80, 443, 8442, 8443 and 8443/udp; the console has 8441, and buckets
    have 8447. With --recover, it continues a fabric that has lost its coordinators; it may be one of that fabric's
    nodes. From the address of an off-site target, it restores the whole fabric with its data.

    The command first checks ports, firewall, networks, clock and disk, and changes nothing if one of them is in the
    way. It ends by running a container, and calling that through the ingress from this computer.

    The fabric's admin context is imported and becomes the current one; --context names it. Without --release, a
    release is built from this installation of cloudlessctl. The fabric keeps it for `machine add` and `join`. The
    fabric's recovery key is printed once, at the end. The command is safe to interrupt and to repeat.

    \b
    cloudlessctl machine init me@vps.example.org --dedicated
    cloudlessctl machine init pi@192.168.1.10 --release ./cloudless-release --context home
    cloudlessctl machine init me@new.example.org --recover 192.168.1.20
    cloudlessctl machine init me@vps --recover s3://backups --endpoint https://s3.example --credentials-file s3.env
    """
    pairs(labels, "--label")
    recovery = roles.Recovery.of(
        app,
        sources,
        key_file=key_file,
        endpoint=endpoint,
        credentials_file=credentials_file,
        region=bucket_region,
        ca_file=ca_file,
        force=force,
        takes_over=takes_over,
    )
    if (http_port or https_port) and (not ingress or http_port == https_port):
        raise usage("--http-port and --https-port take two different ports of an ingress", "omit one of the options")
    with _opened(app, host, release, downgrade=downgrade, replace_key=replace_key) as target:
        found = target.machine
        if (found.node or found.joining) and not found.coordinator_roots and recovery is None:
            raise FailedPrecondition(
                f"{host} already belongs to a fabric, or is joining one",
                reason="MachineInUse",
                remedy="use `cloudlessctl machine add` for that fabric, or take it out with `machine remove`. If that "
                'fabric is lost, see "Adding a machine again" in docs/install.md',
            )
        name = roles.node_name(target, name)
        plan, hosts = preflight.Plan.of(found, now_s=app.clock.now_ms() / 1000), roles.reached_at(target, advertise)
        is_new = recovery is None and not found.coordinator_roots
        shared = preflight.ranges_for(found) if is_new else {}
        plan.add_coordinator(shared=shared, console=is_new if console is None else console, is_first=True)
        plan.add_node()
        plan.add_gateway(hosts=hosts)
        if ingress:
            plan.add_ingress(http_port=http_port, https_port=https_port)
        checks.before(app, target.remote, plan, hosts=_hosts_to_probe(target, hosts), lenient=skip_checks)
        target.prepare(from_fabric=False)
        checks.write_settings(target.remote, plan)
        for key in shared:
            app.note(f"the machine uses the default of {key}, so the fabric has {plan.coordinator.get(key)}")
        context = roles.start_fabric(app, target, advertise=advertise, recovery=recovery)
        ports.check_from_here(roles.listeners(roles.members(app)), found)
        joins_late = not (is_new or found.node)  # the fabric may have apps already
        keeps_closed = joins_late and published_ports.were_closed(app, target.remote, name)
        target.offer_to_fabric()  # before a refusal, because a failover may need a part of a release
        if recovery:
            recovery.remove_lost_nodes(app)
        roles.check_node(app, target, name)
        if joins_late:
            is_public = roles.is_off_lan(target)
            labels = published_ports.labels_for(app, name, labels, is_public=is_public, keeps_closed=keeps_closed)
        if ingress and recovery and joins_late:
            ingress = roles.confirm_ingress(app, name)
        is_gateway = not keeps_closed and (recovery is None or roles.has_lost_gateway(app))
        if recovery and joins_late and is_gateway:
            app.note(f"no S3 gateway is connected, so {name} becomes one")
        serves = [f"{label}=true" for label, is_on in ((INGRESS_LABEL, ingress), (GATEWAY_LABEL, is_gateway)) if is_on]
        roles.add_node(app, target, roles.NodeOptions(name, region, zone, (*serves, *labels), dedicated))
        status = rpc.GetStatus(app.client, control_pb2.GetStatusRequest(omit_state_hash=True))
        if recovery and (found.node or keeps_closed) and roles.has_lost_gateway(app):
            app.note(
                f"warning: no node serves S3 to clients\nhint: cloudlessctl label node {name} {GATEWAY_LABEL}=true"
            )
        if recovery:
            nodes = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
            for finding in (*shared_settings.findings(app, [status]), *lost_releases.findings(app, nodes)):
                app.note(f"warning: {finding.text}\nhint: {finding.remedy}")
        checks.after(app, name, needs_ingress=ingress and recovery is None, lenient=skip_checks)
    if recovery:
        recovery.restore_data(app, takes_over=takes_over)
    result, ready = {"context": context, "node": name}, f"node/{name} is ready"
    if (unseen := recovery_key.unseen_key_id(app)) is None:
        formats.print_result(app, format, result, ready)
    else:
        recovery_key.print_and_register(app, format, result, ready, replaces=unseen)
    _note_lent(app, host, is_lent=not (dedicated or found.node))
    if status.console_url:
        app.note(f"# the console is at {status.console_url}; to log in there, run: cloudlessctl user password")
    elif console is None:
        app.note("# the coordinator serves no console; for one, run this command with --console")
    if recovery:
        app.note("# once all nodes have connected, run: cloudlessctl storage resume")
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
    skip_checks: _SkipChecks = False,
    new_identity: NewIdentity = False,
    release: _Release = None,
    downgrade: _Downgrade = False,
    replace_key: _ReplaceKey = False,
    format: options.DataOutput = "table",
) -> None:
    """Add a machine to the fabric, as a node or a coordinator.

    The machine needs 64-bit Linux with systemd, and a login as root or with sudo. A node needs no open port. Without
    --release, it gets the fabric's release or, if that has no bundle for it, one that this computer builds.

    The command first checks the machine, and changes nothing if something is in the way. For a node, it ends by running
    a container there, and calling that from another node and through the ingress. It is safe to interrupt and to
    repeat. A machine that was installed from source keeps its identity and workloads, and can afterwards be upgraded
    with `cloudlessctl upgrade`.

    \b
    cloudlessctl machine add pi@192.168.1.20 --name pi-garage --zone garage --dedicated
    cloudlessctl machine add me@vps2.example.org --role coordinator
    """
    if role == "coordinator" and new_identity:
        raise usage("--new-identity is for a node", "omit --role")
    if role == "node" and advertise:
        raise usage("--advertise is for a coordinator", "add --role coordinator")
    if role == "coordinator" and (region or zone or pairs(labels, "--label") or dedicated):
        raise usage("--region, --zone, --label and --dedicated are for a node", "add the node with a second command")
    pairs(labels, "--label")
    views = roles.members(app)
    refuse_skipped_release(app, release)
    with _opened(app, host, release, downgrade=downgrade, replace_key=replace_key) as target:
        if new_identity:
            identity.renew(app, target, name)
        found = target.machine
        _refuse_foreign(app, target)
        plan, needed = preflight.Plan.of(found, now_s=app.clock.now_ms() / 1000), roles.listeners(views)
        if role == "node":
            name = roles.node_name(target, name)
            roles.check_node(app, target, name)
        else:
            needed += [[view.coordinator.member_address] for view in views if view.role == "leader"]
        if not (found.node if role == "node" else found.coordinator_roots):
            ports.check_from(target.remote, needed)
        if role == "node":
            plan.add_node()
            if f"{INGRESS_LABEL}=true" in labels:
                plan.add_ingress(is_first=False)
        else:
            status = rpc.GetStatus(app.client, control_pb2.GetStatusRequest(omit_state_hash=True))
            shared = {key: value for key, value in status.shared_settings.items() if value != ranges.DEFAULTS.get(key)}
            has_console = not found.coordinator_roots and status.console_url.endswith(f":{preflight.CONSOLE_PORT}")
            plan.add_coordinator(shared=shared, console=has_console, is_first=False)
            plan.findings += quorum.findings(app, status, found, host=host)
            if plan.coordinator.get("joining.replaces") and not found.coordinator_roots:  # of a move that was given up
                plan.coordinator.set("joining.replaces", "")
        checks.before(app, target.remote, plan, hosts=_hosts_to_probe(target, advertise), lenient=skip_checks)
        if role == "node" and not found.node:
            is_public = roles.is_off_lan(target)
            # The ports of a home must not follow its coordinator to the internet.
            keeps_closed = is_public and bool(plan.coordinator.get("joining.replaces"))
            labels = published_ports.labels_for(app, name, labels, is_public=is_public, keeps_closed=keeps_closed)
        target.prepare(from_fabric=True, only_node=role == "node" and not found.coordinator_roots)
        checks.write_settings(target.remote, plan)
        if role == "node":
            roles.add_node(app, target, roles.NodeOptions(name, region, zone, labels, dedicated))
        else:
            name = roles.add_coordinator(app, target, name=name, advertise=advertise)
            _advise_on_quorum(app, roles.members(app))
        try:
            target.offer_to_fabric()
        except CloudlessError as error:
            app.note(f"warning: the fabric has no release for more machines like this: {error}")
        if role == "node":
            checks.after(app, name, needs_ingress=False, lenient=skip_checks)
    formats.print_result(app, format, {role: name}, f"{role}/{name} is ready")
    _note_lent(app, host, is_lent=role == "node" and not (dedicated or found.node))


@command("move")
def move(
    app: App,
    *,
    host: _Host,
    name: Annotated[str, typer.Option("--name", metavar="NAME", help="Its new id.  [default: c2, c3, ...]")] = "",
    advertise: _Advertise = (),
    console: Annotated[
        bool, typer.Option("--console", help="Open the console, with its login, to other machines on port 8441.")
    ] = False,
    skip_checks: Annotated[bool, typer.Option("--skip-checks", help="Only warn of what the survey finds.")] = False,
    release: _Release = None,
    format: options.DataOutput = "table",
) -> None:
    """Move the fabric's only coordinator to another machine, such as a server or a Raspberry Pi.

    The machine needs 64-bit Linux with systemd, and a login as root or with sudo. The present coordinator must reach
    its ports 8443 and 8444, and nodes and clients its ports 8442 and 8443. It need not reach the present one.

    The state, keys, settings, releases and the files of batches move, while apps and batches keep running. Nodes and
    this context follow. The present coordinator stays in charge until the new one has everything, and then stops
    permanently. Nothing is deleted, and its machine stays a node. The command is safe to interrupt and to repeat.

    \b
    cloudlessctl machine move pi@192.168.1.10
    cloudlessctl machine move me@vps.example.org --console
    """
    refuse_skipped_release(app, release)
    with _opened(app, host, release, downgrade=False, replace_key=False) as target:
        _refuse_foreign(app, target)
        try:
            moved = relocation.run(app, target, name=name, advertise=advertise, console=console, lenient=skip_checks)
        except KeyboardInterrupt:
            app.note("\nwarning: the fabric may go on with the move\nhint: run this command again to finish it")
            raise
    result = {"coordinator": moved.id, "addresses": moved.addresses, "absentNodes": moved.absent_nodes}
    formats.print_result(app, format, result, f"coordinator/{moved.id} on {host} runs the fabric")
    for line in moved.notes:
        app.note(line)


@command("remove")
def remove(
    app: App,
    *,
    host: _Host,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only say what would happen.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask. Deleting data still needs its option.")] = False,
    delete_volumes: Annotated[
        bool, typer.Option("--delete-volumes", help="Destroy the volumes that cannot move to another node.")
    ] = False,
    abandon_objects: Annotated[
        bool, typer.Option("--abandon-objects", help="Go on even if objects cannot be read without the node.")
    ] = False,
    abandon_images: Annotated[
        bool, typer.Option("--abandon-images", help="Go on even if only the node has a workflow's built image.")
    ] = False,
    erase_data: options.EraseData = False,
    destroy_fabric: Annotated[
        bool, typer.Option("--destroy-fabric", help="Remove even the only coordinator, with the fabric's keys.")
    ] = False,
    timeout: options.Timeout = "30m",
    format: options.DataOutput = "table",
) -> None:
    """Take a machine out of the fabric, and uninstall Cloudless from it.

    The command says what would stop or be lost, and asks. It then moves the node's replicas, volumes and objects to
    other nodes, removes the node and the coordinator, and deletes their programs, settings and state. Packages,
    mounted disks and the machine's own containers stay. It is safe to interrupt and to repeat.

    Without a terminal it does not ask, and needs --yes if anything would stop. For a machine that is gone, use
    `cloudlessctl node remove` or `cloudlessctl cluster remove`.

    \b
    cloudlessctl machine remove pi@192.168.1.20 --dry-run
    cloudlessctl machine remove pi@192.168.1.20
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    consent = removal.Consent(delete_volumes, abandon_objects, abandon_images, erase_data, destroy_fabric)
    with _naming_the_way_without_ssh(), _opened(app, host, None, downgrade=False, replace_key=False) as target:
        found = target.machine
        if not found.installed:
            text = f"{host} has no Cloudless that was installed as root"
            formats.print_result(app, format, {"host": host, "removed": False, "steps": [], "losses": []}, text)
            return
        if found.is_foreign_to(app.context):
            raise FailedPrecondition(
                f"{host} belongs to another fabric than that of context {app.context.name!r}",
                reason="MachineInUse",
                remedy="choose its fabric with --context. If that is lost, run there: "
                "sudo /opt/cloudless/current/install --uninstall --purge",
            )
        planned = removal.Removal(app, target.remote, found, consent)
        steps, losses = planned.forecast()
        for line in (*steps, *(f"warning: {loss}" for loss in losses)):
            app.note(line)
        if dry_run:
            planned.note_refusal()
        else:
            planned.check()
            removal.confirm(app, losses, yes=yes)
            planned.run(timeout_ms=timeout_ms)
            if planned.coordinator and not planned.is_last:
                _advise_on_quorum(app, roles.members(app))
    result = {"host": host, "removed": not dry_run, "steps": steps, "losses": losses}
    formats.print_result(app, format, result, f"machine {host} removed{' (dry run)' if dry_run else ''}")


@contextmanager
def _naming_the_way_without_ssh() -> Iterator[None]:
    """Adds to an SSH failure in the block the remedy for removing a dead machine without SSH."""
    try:
        yield
    except Unavailable as error:
        if error.reason != "SshFailed":
            raise
        remedy = "see the message of ssh above; if the machine is dead, run `cloudlessctl node remove NAME`"
        raise Unavailable(error.message, reason=error.reason, remedy=remedy) from None


def _refuse_foreign(app: App, target: Installation) -> None:
    """Raises FailedPrecondition if the machine belongs to another fabric than the context's."""
    if target.machine.is_foreign_to(app.context):
        raise FailedPrecondition(
            f"{target.remote.name} belongs to another fabric than that of context {app.context.name!r}",
            reason="MachineInUse",
            remedy=f"choose its fabric with --context. To move it, {_LEAVE}",
        )


def _hosts_to_probe(target: Installation, advertised: Sequence[str]) -> list[str]:
    return [host for host in dict.fromkeys((*advertised, target.remote.host_name())) if is_for_others(host)]


def _note_lent(app: App, host: str, *, is_lent: bool) -> None:
    """Prints that a lent machine keeps no secrets, and how to add it as dedicated."""
    if is_lent:
        app.note(
            "# the machine is lent: it keeps no secrets, so after a reboot the apps with secrets wait for a "
            f"coordinator.\n# If it is the fabric's own, run: cloudlessctl machine add {host} --dedicated"
        )


@contextmanager
def _opened(app: App, host: str, release: Path | None, *, downgrade: bool, replace_key: bool) -> Iterator[Installation]:
    """Connects to the host over SSH, locks and surveys it, and provides its Installation."""
    ssh.destination(host)
    if release is not None:
        metadata.load(release)  # before the user types a password
    allowances = [flag for flag, is_set in (("--downgrade", downgrade), ("--replace-key", replace_key)) if is_set]
    app.note(f"connecting to {host}")
    with (
        ssh.connected(host) as remote,
        remote.locked(lambda: app.note(f"waiting for another `machine` command or installation on {host}")),
        tempfile.TemporaryDirectory(prefix="cloudless-") as scratch,
    ):
        yield Installation(app, remote, survey(remote), given=release, scratch=Path(scratch), allowances=allowances)


def _advise_on_quorum(app: App, views: Sequence[control_pb2.CoordinatorView]) -> None:
    """Warns if the fabric has exactly two voting coordinators."""
    if sum(view.role in ("leader", "voter") for view in views) == 2:
        app.note("warning: with two coordinators, the failure of either stops all writes; add a third")


machine.add(init, add, move, remove, trust)
