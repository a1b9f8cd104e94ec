"""Defines the commands `start` and `stop`."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core import batch
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import key as recovery_key
from cloudless.ctl.commands.backup import recover
from cloudless.ctl.commands.config import change_contexts
from cloudless.ctl.commands.doctor.from_outside import OPEN, is_for_others, states
from cloudless.ctl.commands.local import reach
from cloudless.ctl.commands.local.computer import ROLES, Computer, LocalInstallation, layout_of, leave_sudo
from cloudless.ctl.commands.machine import checks, preflight, published_ports, roles
from cloudless.ctl.commands.machine.layout import SYSTEM, Layout
from cloudless.ctl.output import formats
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.ctl.resources.node.wait import node_ready
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.resources.ingress.model import INGRESS_LABEL

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_READY_MS: Final = 120_000
_NEXT_STEPS: Final = """\
# add another device:  cloudlessctl join
# run a batch:         cloudlessctl map photos/*.jpg --results out/ -- python resize.py {}
# open the console:    cloudlessctl console"""
_WITH_ROOT: Final = (
    "Root would add enforced volume sizes, host access, and sites on the ports 80 and 443. "
    "A new device that joins with sudo has them."
)


@dataclass(frozen=True)
class _Wanted:
    name: str
    dedicated: bool
    advertise: Sequence[str]
    ingress: bool
    http_port: int
    https_port: int
    skip_checks: bool
    recovery: roles.Recovery | None = None


@command("start")
def start(
    app: App,
    *,
    root: Annotated[bool, typer.Option("--root", help="Install as root, through sudo.")] = False,
    name: Annotated[str, typer.Option("--name", metavar="NAME", help="Node name.  [default: the host name]")] = "",
    dedicated: Annotated[
        bool, typer.Option("--dedicated", help="This computer is the fabric's own, not lent: see `machine init`.")
    ] = False,
    advertise: Annotated[
        tuple[str, ...],
        typer.Option(
            "--advertise", metavar="HOST", help="Address for other devices; repeatable.  [default: the present one]"
        ),
    ] = (),
    ingress: Annotated[bool, typer.Option("--ingress/--no-ingress", help="As root: serve the fabric's sites.")] = True,
    http_port: Annotated[
        int, options.number("--http-port", "The ingress's port for HTTP, instead of 80.", metavar="PORT", max=65535)
    ] = 0,
    https_port: Annotated[
        int, options.number("--https-port", "The ingress's port for HTTPS, instead of 443.", metavar="PORT", max=65535)
    ] = 0,
    skip_checks: Annotated[
        bool, typer.Option("--skip-checks", help="Only warn of obstacles; try no container.")
    ] = False,
    sources: Annotated[
        tuple[str, ...],
        typer.Option(
            "--recover", metavar="SOURCE", help="Restore a lost fabric, as `machine init` does; implies --root."
        ),
    ] = (),
    key_file: recover.KeyFile = "",
    endpoint: recover.Endpoint = "",
    credentials_file: recover.CredentialsFile = None,
    bucket_region: recover.BucketRegion = "",
    ca_file: recover.CaFile = None,
    force: recover.Force = False,
    takes_over: recover.TakeOver = False,
    release: Annotated[Path | None, options.directory("--release", "Release to install; see `make release`.")] = None,
    format: options.DataOutput = "table",
) -> None:
    """Make this computer a fabric, or start it again.

    This Linux computer becomes the coordinator and a lent node. It needs no root, keeps its state, and starts again at
    boot or login. The first start downloads Python and its packages, and prints the fabric's recovery key once. With
    --root or under sudo, you get what `machine init` makes, which can serve sites. The console stays on loopback.

    The command is safe to interrupt and to repeat. On a device that has joined a fabric, it starts that node.

    \b
    cloudlessctl start
    cloudlessctl start --root --dedicated
    cloudlessctl start --recover s3://backups --endpoint https://s3.example --credentials-file s3.env
    """
    has_root = leave_sudo(app)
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
    layout = layout_of(wants_root=root or has_root or recovery is not None)
    if (http_port or https_port) and (layout.for_user or not ingress or http_port == https_port):
        raise usage("--http-port and --https-port take two different ports of an ingress, which needs --root")
    computer = Computer(layout, has_root=has_root)
    target = LocalInstallation(app, computer, given=release)
    wanted = _Wanted(
        roles.node_name(target, name), dedicated, advertise, ingress, http_port, https_port, skip_checks, recovery
    )
    if dedicated and layout.for_user:
        app.note("warning: without root the node keeps no secrets, so after a reboot its apps wait for a coordinator")
    machine = target.machine
    if machine.node and not ingress:
        app.note(
            "warning: --no-ingress is only for a new node, and changes nothing here\n"
            f"hint: to stop serving sites, run: cloudlessctl label node {machine.node} {INGRESS_LABEL}-"
        )
    moved_to = computer.attempt('cat "$1/moved" || :', machine.coordinator_directory)[1]
    if not recovery and (moved_to or machine.joining or (machine.node and not machine.coordinator_roots)):
        _start_member(app, computer, target, wanted, moved_to=moved_to, restart=release is not None, format=format)
        return

    plan = _planned(app, target, wanted)
    changes_settings = bool(plan.coordinator.write_script() or plan.agent.write_script())
    _start_coordinator(app, computer, target, plan, wanted, restart=release is not None)
    _start_node(app, computer, target, wanted, restart=release is not None or changes_settings)
    roles.mark_own(app, wanted.name)
    if recovery:
        recovery.restore_data(app, takes_over=takes_over)
    result = {"context": app.context.name, "node": wanted.name} | _report(app, computer, target, plan, wanted.name)
    running = f"the fabric is running, with this computer as node/{wanted.name}"
    if (unseen := recovery_key.unseen_key_id(app)) is None:
        formats.print_result(app, format, result, running)
    else:
        recovery_key.print_and_register(app, format, result, running, replaces=unseen)
    if not layout.for_user:
        checks.after(app, wanted.name, needs_ingress=ingress and not (machine.node or recovery), lenient=skip_checks)
    elif _has_containers(app, wanted.name):  # the installer has said what a node without root cannot do
        checks.after(app, wanted.name, needs_ingress=False, lenient=skip_checks, with_warnings=False)
    app.note(_NEXT_STEPS)


def _has_containers(app: App, name: str) -> bool:
    """Returns whether the node reports containerd as an available runtime."""
    return any(
        runtime.name == "containerd" and runtime.available for runtime in exact_node(app, name).node.device.runtimes
    )


def _planned(app: App, target: LocalInstallation, wanted: _Wanted) -> preflight.Plan:
    """Plans the installation and runs its preflight checks, changing nothing. Raises FailedPrecondition."""
    machine = target.machine
    plan = preflight.Plan.of(machine, now_s=app.clock.now_ms() / 1000)
    if not machine.coordinator_roots:
        plan.add_coordinator(
            shared={} if wanted.recovery else preflight.ranges_for(machine),
            console=True,
            is_first=True,
            console_host="127.0.0.1",
        )
    plan.add_node()
    if not machine.layout.for_user:
        plan.add_gateway(hosts=wanted.advertise)
        if wanted.ingress and (not machine.node or wanted.http_port or wanted.https_port):
            plan.add_ingress(http_port=wanted.http_port, https_port=wanted.https_port)
    checks.before(app, target.remote, plan, hosts=(), lenient=wanted.skip_checks)
    return plan


def _start_coordinator(
    app: App, computer: Computer, target: LocalInstallation, plan: preflight.Plan, wanted: _Wanted, *, restart: bool
) -> None:
    """Installs and starts the coordinator unless it already serves, and selects its context."""
    before = app.contexts.current
    # systemd also calls a coordinator active that is still starting, or that fails again and again.
    serves = (
        not (restart or wanted.advertise or wanted.recovery)
        and computer.is_running("coordinator")
        and _use_stored_context(app, target, plan)
    )
    if not serves:
        target.prepare()
    checks.write_settings(computer, plan)
    if not serves:
        if wanted.recovery:
            wanted.recovery.install(target, advertise=wanted.advertise)
        else:
            target.install("coordinator", *roles.advertising(target, wanted.advertise))
        if not _use_stored_context(app, target, plan):
            roles.import_context(app, target, issued_by="start", done="the coordinator is running")
    if before not in ("", app.context.name):
        app.note(f"# to return to your other fabric, run: cloudlessctl config use-context {before}")


def _use_stored_context(app: App, target: LocalInstallation, plan: preflight.Plan) -> bool:
    """Selects a context of this computer's fabric, and returns whether there is one that works. It corrects one from
    before the computer got a new address."""
    machine, named = target.machine, app.settings.text("context", "CLOUDLESS_CONTEXT")
    if not machine.coordinator_roots:
        return False
    loopback = f"127.0.0.1:{plan.coordinator.port('listen.api', 8443)}"
    own = [ctx for ctx in app.contexts.contexts if not machine.is_foreign_to(ctx) and named in ("", ctx.name)]
    for context in sorted(own, key=lambda ctx: ctx.name != app.contexts.current):
        app.context = context
        try:
            with closing(app.client_at((loopback, *context.coordinators))) as client:
                rpc.ListTokens(client, control_pb2.ListTokensRequest())  # as only an admin may
                advertised = rpc.ListCoordinators(client, control_pb2.ListCoordinatorsRequest()).api_addresses
        except CloudlessError:
            continue
        if advertised[0] not in context.coordinators:
            app.context = replace(context, coordinators=tuple(advertised))
        change_contexts(app, lambda known: known.merge(app.context, make_current=True))
        return True
    return False


def _start_node(app: App, computer: Computer, target: LocalInstallation, wanted: _Wanted, *, restart: bool) -> None:
    """Joins this computer as a node, or restarts its agent if needed, and waits until it is ready."""
    keeps_closed = bool(wanted.recovery) and published_ports.were_closed(app, computer, wanted.name)
    if wanted.recovery:
        wanted.recovery.remove_lost_nodes(app)
    roles.check_node(app, target, wanted.name)
    if not target.machine.node:
        target.prepare()
        serves = [] if computer.layout.for_user else [GATEWAY_LABEL, *([INGRESS_LABEL] if wanted.ingress else [])]
        labels: Sequence[str] = [f"{label}=true" for label in serves]
        if wanted.recovery:  # the fabric has apps already
            labels = published_ports.labels_for(app, wanted.name, labels, is_public=True, keeps_closed=keeps_closed)
        target.offer_to_fabric()
        roles.add_node(app, target, roles.NodeOptions(wanted.name, "", "", labels, wanted.dedicated))
        return
    if restart or wanted.dedicated or not computer.is_running("agent"):
        target.prepare()
        target.install("agent", *(["--dedicated"] if wanted.dedicated else []))
    node_ready(app, wanted.name, timeout_ms=_READY_MS)


def _start_member(
    app: App,
    computer: Computer,
    target: LocalInstallation,
    wanted: _Wanted,
    *,
    moved_to: str,
    restart: bool,
    format: str,
) -> None:
    """Starts what this computer has of a fabric that was created on another machine, or has moved to one."""
    machine = target.machine
    installed = {"coordinator": machine.coordinator_roots and not moved_to, "agent": machine.node}
    if not (own := [role for role in ROLES if installed[role]]):
        raise FailedPrecondition(
            "this computer is joining a fabric, or has handed its fabric over, and has no node",
            reason="MachineInUse",
            remedy="to make it a node, run the line of `cloudlessctl join` here. To start afresh, first run: "
            + _uninstall_command(computer.layout),
        )
    if wanted.advertise and "coordinator" not in own:
        app.note("warning: --advertise changes nothing, because the coordinator is on another machine")
    if changes_ports := bool(wanted.http_port or wanted.https_port):
        plan = preflight.Plan.of(machine, now_s=app.clock.now_ms() / 1000)
        plan.add_ingress(http_port=wanted.http_port, https_port=wanted.https_port)
        checks.before(app, computer, plan, hosts=(), lenient=wanted.skip_checks)
        checks.write_settings(computer, plan)
    flags = {
        "coordinator": roles.advertising(target, wanted.advertise),
        "agent": ["--dedicated"] if wanted.dedicated else [],
    }
    for role in own:
        if restart or flags[role] or (changes_ports and role == "agent") or not computer.is_running(role):
            target.prepare()
            target.install(role, *flags[role])
    _note_all(app, target.remarks)
    where = f"whose coordinator has moved to {moved_to}" if moved_to else "that was created on another machine"
    app.note(f"# this computer belongs to a fabric {where}, so no fabric was created")
    sudo = "" if computer.layout.for_user else "sudo "
    app.note(f"# to check that it reaches its coordinator, run: {sudo}cloudless-agent doctor")
    if all(map(machine.is_foreign_to, app.contexts.contexts)):
        app.note(
            f"# to use that fabric from here, run `cloudlessctl user put {wanted.name} --role operator --out "
            f"{wanted.name}.yaml` as its admin. Copy that file here, and run "
            f"`cloudlessctl config import --use {wanted.name}.yaml`"
        )
    if not moved_to:
        app.note(
            f"# for a fabric of its own, first remove it from that one, and run: {_uninstall_command(computer.layout)}"
        )
    running = " and the ".join(own)
    formats.print_result(app, format, {"node": machine.node, "roles": own}, f"the {running} of this computer: running")


def _uninstall_command(layout: Layout) -> str:
    """Returns the command line that uninstalls and purges this installation."""
    installer = f"sh {layout.programs}/install" if layout.for_user else f"sudo {layout.programs}/current/install"
    return f"{installer} --uninstall --purge"


def _report(
    app: App, computer: Computer, target: LocalInstallation, plan: preflight.Plan, name: str
) -> dict[str, object]:
    """Tells the user what runs, what is open and what is in the way, and returns the same as data."""
    node = exact_node(app, name).node
    serves = {label: node.labels.get(label) == "true" for label in (INGRESS_LABEL, GATEWAY_LABEL)}
    ports = reach.open_ports(plan, is_ingress=serves[INGRESS_LABEL], is_gateway=serves[GATEWAY_LABEL])
    _note_all(app, target.remarks)
    if computer.layout.for_user and not target.machine.node:
        app.note(_WITH_ROOT)
    app.note(f"These ports are open to other devices:\n{reach.described(ports)}")
    warnings = [(finding.text, finding.remedy) for finding in reach.firewalls(computer, target.machine, ports)]
    warnings += _obstacles(app, node)
    for text, remedy in warnings:
        app.note(f"warning: {text}\nhint: {remedy}")
    return {"ports": [port.rule for port in ports], "warnings": [f"{text}; {remedy}" for text, remedy in warnings]}


def _obstacles(app: App, node: types_pb2.Node) -> Iterator[tuple[str, str]]:
    """Yields a warning and its remedy for each reason why this computer takes no work or cannot be reached."""
    if reason := node.device.owner.not_accepting_reason:
        remedy = batch.REMEDIES.get(reason, "cloudless-agent owner show")
        yield f"this computer takes no work now ({reason})", f"its owner's terms decide that; run: {remedy}"
    if node.cordoned or node.draining:
        yield "this computer takes no work, because it is cordoned", f"run: cloudlessctl uncordon {node.id}"
    addresses = roles.listeners(roles.members(app))[1]
    if not any(is_for_others(address.rpartition(":")[0]) for address in addresses):
        yield "this computer has no address at which other devices reach it", "connect it to a network"
    elif OPEN not in states(addresses).values():
        text = f"the coordinator advertises {', '.join(addresses)}, where this computer does not reach it"
        yield text, "if other devices cannot join, run this command with --advertise and the right address"


def _note_all(app: App, lines: Sequence[str]) -> None:
    for line in lines:
        app.note(line)


@command("stop")
def stop(
    app: App,
    *,
    erase_data: Annotated[bool, typer.Option("--erase-data", hidden=True)] = False,
    format: options.DataOutput = "table",
) -> None:
    """Stop Cloudless on this computer, and delete nothing.

    The coordinator, the node and its replicas stop, and do not start at boot. Replicas on other devices keep running,
    but without a coordinator nothing new is scheduled. `cloudlessctl start` continues where this left off. To only take
    the computer back from the fabric's work, run `cloudless-agent owner pause`.

    A service that has a volume here, or has written files here, waits for this computer. Others may move.

    \b
    cloudlessctl stop
    """
    has_root = leave_sudo(app)
    layouts = [layout for layout in (Layout.of_user(Path.home()), SYSTEM) if any(map(layout.has, ROLES))]
    said: list[str] = []
    for layout in layouts:
        computer = Computer(layout, has_root=has_root)
        installer = f"{layout.programs}/install" if layout.for_user else f"{layout.programs}/current/install"
        if computer.attempt('test -e "$1"', layout.programs)[0] != 0:  # it was uninstalled, and has kept its settings
            continue
        if computer.attempt('test -e "$1"', installer)[0] != 0:
            raise FailedPrecondition(
                "the installation on this computer was made from a source tree",
                reason="UpgradeNotFinished",
                remedy="run `deployments/install --stop` in a source tree",
            )
        flags = ["--stop", "--user"] if layout.for_user else ["--stop"]
        said += computer.run('exec sh "$@"', installer, *flags, on_line=app.note).splitlines()
    if said:
        app.note("# to start it again, run: cloudlessctl start")
        formats.print_result(app, format, {"installed": True, "stopped": True}, "Cloudless is stopped on this computer")
    else:
        text = "nothing is installed on this computer; `cloudlessctl start` makes it a fabric"
        formats.print_result(app, format, {"installed": False, "stopped": False}, text)
