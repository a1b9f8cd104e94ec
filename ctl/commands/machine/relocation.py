"""Implements `machine move`: installs a successor to the only coordinator, and watches the fabric hand over to it.

The coordinators do the move themselves (`coordinator.cluster.move`). Every run starts from what they report.
"""

import json
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.commands.config import change_contexts
from cloudless.ctl.commands.doctor import from_outside
from cloudless.ctl.commands.machine import checks, former, ports, preflight, roles
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.commands.machine.settings_file import SettingsFile
from cloudless.ctl.commands.machine.survey import bracketed
from cloudless.ctl.output.progress import Progress
from cloudless.discovery.choice import host_of, is_elsewhere
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, Unavailable
from cloudless.findings import PROBLEM, Diagnosis
from cloudless.machine import machine_id

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2
    from cloudless.ctl.client.client import Client

_EVERYWHERE: Final = "0.0.0.0"  # noqa: S104
_CALL_MS: Final = 3_000
_POLL_S: Final = 0.5
_MUST_REACH: Final = (
    "the present coordinator must reach ports 8443 and 8444 of the new one, and keeps trying. --advertise HOST "
    "corrects the new one's address"
)
_WARNED_MS: Final = 20_000
STALLED_MS: Final = 180_000
FOLLOW_MS: Final = 45_000  # for the nodes that were connected before


@dataclass
class Moved:
    """Holds a move's result. `absent_nodes` have not connected to the new coordinator; `notes` are for the user."""

    id: str
    addresses: list[str]
    absent_nodes: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def run(app: App, target: Installation, *, name: str, advertise: Sequence[str], console: bool, lenient: bool) -> Moved:
    """Moves the coordinator to the target machine, and returns the result.

    Raises FailedPrecondition before it changes anything, and DeadlineExceeded if the move stalls.
    """
    known, there = app.context.coordinators, _addresses_of(target, advertise)
    own_id = roles.coordinator_of(target.machine)
    if own_id:  # the move may have finished since the context was saved
        app.context = replace(app.context, coordinators=tuple(dict.fromkeys((*known, *there))))
    status = _status(app.client)
    source = source_of(status, own_id, host=target.remote.name)
    connected = {view.node.id for view in _nodes(app.client) if view.machine_id} if source else set()
    carried, console_is_due = None, console
    if source is not None:
        old = [address for address in dict.fromkeys((*known, *source.api_addresses)) if address not in there]
        with closing(app.client_at(old, timeout_ms=_CALL_MS * 3)) as client:
            try:
                carried = rpc.GetMove(client, control_pb2.GetMoveRequest())
            except Unavailable, DeadlineExceeded:
                if not own_id:  # otherwise it may have handed over just now
                    raise
            if carried is not None and (not carried.successor_id or carried.problem):
                _prepare(app, target, source, carried, client.answering, there, console=console, lenient=lenient)
                _save_context(app, (*known, *there))  # from here on, the move can finish without this command
                own_id = roles.install_coordinator(app, target, name=name, advertise=advertise)
                console_is_due = False
            app.note(f"handing over from coordinator/{source.id} to coordinator/{own_id}")
            _wait(app, client, there, own_id)
    if console_is_due:
        plan = preflight.Plan.of(target.machine, now_s=app.clock.now_ms() / 1000)
        _open_console(plan.coordinator)
        target.prepare(from_fabric=True)
        checks.write_settings(target.remote, plan)
        target.install("coordinator")
    is_disabled = former.disable(is_leaving=source is not None and status.machine_id == machine_id())
    notes = _left_behind(carried, status, is_disabled=is_disabled) if target.machine.joining or source else []
    with closing(app.client_at(there)) as client:
        status = _status(client)
        addresses = [
            address for view in status.coordinators if view.asked for address in view.coordinator.api_addresses
        ]
        _save_context(app, (client.answering, *addresses))
        moved = Moved(own_id, addresses, _absent(app, client, connected), notes)
    moved.notes += _next_steps(moved, target, console_url=status.console_url if console else "")
    return moved


def source_of(status: control_pb2.GetStatusResponse, own_id: str, *, host: str) -> types_pb2.Coordinator | None:
    """Returns the Coordinator that must hand over to `own_id`, or None if that has happened.

    `own_id` is empty for a machine without a coordinator. Raises FailedPrecondition if the fabric cannot move there.
    """
    members = {view.coordinator.id: view for view in status.coordinators if view.role}
    others = sorted(members.keys() - {own_id})
    if status.store_engine != "raft":
        raise FailedPrecondition(
            f"only a fabric with store.engine raft can move, and this one has {status.store_engine}",
            reason="NotReplicated",
            remedy="for single, restart the coordinator with raft. With etcd, add a coordinator and remove the old one",
        )
    if own_id and all(view.coordinator.id != own_id for view in status.coordinators):
        raise FailedPrecondition(
            f"{host} has the state of coordinator {own_id}, which was removed from the fabric",
            reason="CoordinatorRemoved",
            remedy="there, run `sudo systemctl stop cloudless-coordinator`, and move /var/lib/private/cloudless/"
            "coordinator away. Then run this command again",
        )
    if len(others) > 1 or (others and own_id in members and members[own_id].role != "learner"):
        raise FailedPrecondition(
            f"the fabric has several coordinators: {', '.join(sorted(members))}",
            reason="SeveralMembers",
            remedy="to replace one, run `cloudlessctl machine add --role coordinator`, then `cloudlessctl cluster "
            "remove ID`. To give up an unfinished move to another machine, remove its learner",
        )
    if others:
        return members[others[0]].coordinator
    # A coordinator that answers, but is no member any more, has not heard from its successor yet.
    return next((view.coordinator for view in status.coordinators if view.asked and not view.role), None)


def _status(client: Client) -> control_pb2.GetStatusResponse:
    return rpc.GetStatus(client, control_pb2.GetStatusRequest(omit_state_hash=True))


def _nodes(client: Client) -> Sequence[control_pb2.NodeView]:
    """Returns the fabric's nodes, or none while it has no leader."""
    with suppress(Unavailable, DeadlineExceeded):
        return rpc.ListNodes.pages(client, control_pb2.ListNodesRequest())[0]
    return ()


def _addresses_of(target: Installation, advertise: Sequence[str]) -> list[str]:
    """Returns the addresses at which the machine's coordinator is likely to serve the API."""
    file = SettingsFile("coordinator", target.machine.coordinator_yaml)
    hosts = [*roles.reached_at(target, advertise), target.remote.host_name(), target.machine.outbound_address]
    return [f"{bracketed(host)}:{file.port('listen.api', 8443)}" for host in dict.fromkeys(hosts) if host]


def _prepare(
    app: App,
    target: Installation,
    source: types_pb2.Coordinator,
    carried: control_pb2.GetMoveResponse,
    source_api: str,
    there: Sequence[str],
    *,
    console: bool,
    lenient: bool,
) -> None:
    """Checks the machine, then gives it the release and the settings."""
    remote = target.remote
    plan = preflight.Plan.of(target.machine, now_s=app.clock.now_ms() / 1000)
    is_public = roles.is_off_lan(target) or bool(roles.reached_at(target, ()))
    plan_successor(plan, source, carried, console=console, is_public=is_public)
    states = from_outside.states(source.enroll_addresses)
    enroll = next((address for address, state in states.items() if state == from_outside.OPEN), "")
    tunnels = {"joining.enroll": enroll and remote.forward(enroll), "joining.api": remote.forward(source_api)}
    if not all(tunnels.values()) and not target.machine.coordinator_roots:
        try:
            ports.check_from(remote, [source.api_addresses, source.enroll_addresses])
        except Unavailable as error:
            remedy = (
                f"allow a tunnel with `AllowTcpForwarding yes` in sshd_config on {remote.name}; nothing was changed"
            )
            raise FailedPrecondition(error.message, reason=error.reason, remedy=remedy) from None
    for key, address in tunnels.items():
        plan.coordinator.set(key, [address] if address else [])
    hosts = [host_of(address) for address in there if is_elsewhere(address)]
    checks.before(app, remote, plan, hosts=hosts, lenient=lenient)
    target.prepare(from_fabric=True)
    try:
        target.offer_to_fabric()
    except CloudlessError as error:
        app.note(f"warning: the fabric has no release for machines like this: {error}")
    checks.write_settings(remote, plan)
    if str(plan.coordinator.get("listen.http")).startswith("127."):
        app.note(f"the console listens only on the loopback of {remote.name}; --console opens it")


def plan_successor(
    plan: preflight.Plan,
    source: types_pb2.Coordinator,
    carried: control_pb2.GetMoveResponse,
    *,
    console: bool,
    is_public: bool,
) -> None:
    """Adds the settings and checks for a successor to the Coordinator `source`, whose GetMoveResponse is `carried`.
    `is_public`: the machine may be reachable from the internet."""
    file, listener = plan.coordinator, carried.console_listener
    was_open = host_of(listener) in (_EVERYWHERE, "::")
    is_open = console or (was_open and (not is_public or any(map(_is_global, source.api_addresses))))
    if console and file.get("listen.http") is not None:
        _open_console(file)
    shared = {key: json.loads(value) for key, value in carried.settings.items()}
    host = _EVERYWHERE if is_open else "127.0.0.1"
    plan.add_coordinator(shared=shared, console=is_open or bool(listener), is_first=False, console_host=host)
    file.set("joining.replaces", source.id)
    plan.ports = [replace(port, needed=True) for port in plan.ports]
    for key in carried.local_settings:
        if file.get(key) is None:
            text = f"the setting {key} refers to something on the machine of coordinator {source.id}"
            plan.findings.append(
                Diagnosis(PROBLEM, "settings", text, f"provide it there, and set {key} in {file.path}")
            )
    if plan.machine.state_free_kib.isdecimal() and int(plan.machine.state_free_kib) * 1024 < carried.file_bytes:
        text = f"/var/lib lacks room for {carried.file_bytes / 1e6:.0f} MB of releases and batch files"
        plan.findings.append(Diagnosis(PROBLEM, "disk", text, "free some space, or collect the results of batches"))


def _is_global(address: str) -> bool:
    """Returns whether the address's host is a public IP address; a host name gives False."""
    with suppress(ValueError):
        return ip_address(host_of(address)).is_global
    return False


def _open_console(file: SettingsFile) -> None:
    """Sets the console to listen on all addresses, unless other machines can already reach it."""
    if not is_elsewhere(file.get("listen.http") or ""):
        file.set("listen.http", f"{_EVERYWHERE}:{file.port('listen.http', 0) or preflight.CONSOLE_PORT}")


def _wait(app: App, source: Client, there: Sequence[str], own_id: str) -> None:
    """Waits until the new coordinator is the leader and the only member. Raises DeadlineExceeded on a stall."""
    seen, changed_ms, problem = None, app.clock.monotonic_ms(), "neither coordinator answers"
    has_warned = False
    with closing(app.client_at(there, timeout_ms=_CALL_MS)) as successor, Progress(app) as progress:
        while app.clock.monotonic_ms() - changed_ms < STALLED_MS:
            with suppress(Unavailable, DeadlineExceeded):
                status = _status(successor)
                if (
                    status.leader_id == own_id
                    and sum(bool(view.coordinator.api_addresses) for view in status.coordinators) == 1
                ):
                    return
            with suppress(CloudlessError):  # it stops at the end
                move = rpc.GetMove(source, control_pb2.GetMoveRequest(), timeout_ms=1000)
                problem = (
                    move.problem or f"coordinator/{own_id} is not its successor; see `cloudlessctl cluster status`"
                )
                progress.show(move.problem or f"copied {move.copied_bytes / 1e6:.0f} of {move.file_bytes / 1e6:.0f} MB")
                if move.copied_bytes != seen and not move.problem:
                    seen, changed_ms = move.copied_bytes, app.clock.monotonic_ms()
            if not has_warned and app.clock.monotonic_ms() - changed_ms > _WARNED_MS:
                progress.clear()
                app.note(f"warning: the move is waiting: {problem}\nhint: {_MUST_REACH}")
                has_warned = True
            time.sleep(_POLL_S)
    raise DeadlineExceeded(
        f"the move has stalled: {problem}",
        remedy=f"{_MUST_REACH}. Run this command again, or give up with `cloudlessctl cluster remove {own_id}`",
    )


def _save_context(app: App, addresses: Sequence[str]) -> None:
    """Replaces the current context's coordinator addresses, and only warns if that fails."""
    coordinators = tuple(dict.fromkeys(addresses))
    try:
        change_contexts(app, lambda known: known.merge(replace(known.get(app.context.name), coordinators=coordinators)))
    except CloudlessError as error:
        app.note(f"warning: the context was not updated: {error.message}\nhint: connect to {', '.join(coordinators)}")


def _absent(app: App, client: Client, connected: set[str]) -> list[str]:
    """Waits a while for the `connected` nodes to reach the new coordinator, and returns all nodes that have not."""
    end_ms = app.clock.monotonic_ms() + FOLLOW_MS
    with Progress(app) as progress:
        while True:
            views = rpc.ListNodes.pages(client, control_pb2.ListNodesRequest())[0]
            absent = sorted(view.node.id for view in views if not view.machine_id)
            if connected.isdisjoint(absent) or app.clock.monotonic_ms() > end_ms:
                return absent
            progress.show(f"waiting for {', '.join(sorted(connected.intersection(absent)))}")
            time.sleep(_POLL_S)


def _left_behind(
    carried: control_pb2.GetMoveResponse | None, status: control_pb2.GetStatusResponse, *, is_disabled: bool
) -> list[str]:
    """Returns notes on what stays on the former coordinator's machine. `carried` is None if it could not be asked."""
    directory = f" {carried.data_directory}" if carried is not None else ""
    notes = [
        f"# the former coordinator has stopped permanently. Its data directory{directory} stays, with its scheduled "
        "backups and a copy of the fabric's keys. So do its settings for listeners and addresses"
    ]
    if status.recovery_key_file:
        notes.append(f"# the recovery key stays there too, in {status.recovery_key_file}; store it elsewhere")
    if carried is not None and not is_disabled:
        notes.append(f"# to disable its service, run there: {former.command(carried.data_directory)}")
    return notes


def _next_steps(moved: Moved, target: Installation, *, console_url: str) -> list[str]:
    """Returns the notes to print after a move: absent nodes, other computers, the console and more."""
    host, address, notes = target.remote.name, moved.addresses[0], []
    if moved.absent_nodes:
        notes.append(
            f"warning: these nodes have not connected to the new coordinator: {', '.join(moved.absent_nodes)}\n"
            "hint: once it runs, a node finds the coordinator on its LAN or through another node. If it does not, add "
            f"`coordinators: [{address}]` to agent.yaml in its /etc/cloudless or ~/.config/cloudless-agent, and "
            "restart its agent"
        )
    notes.append(f"# on other computers, set `coordinators: [{address}]` in the context; print join lines again")
    notes.append(f"# the console is at {console_url}" if console_url else "# for the console: cloudlessctl console")
    if not target.machine.node:
        notes.append(f"# to run workloads there too: cloudlessctl machine add {host}")
    return notes
