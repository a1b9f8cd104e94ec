"""Makes a machine the first coordinator, another coordinator, or a node. Each step can be repeated."""

import itertools
import socket
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cloudless import contexts
from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.backups.control_plane.remote import Destination
from cloudless.core.nodes import own_machines
from cloudless.core.rules.validation import validate_name
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands import token
from cloudless.ctl.commands.backup import recover
from cloudless.ctl.commands.config import change_contexts
from cloudless.ctl.commands.machine import ports
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.commands.machine.survey import Survey, bracketed
from cloudless.ctl.resources.bucket.resource import STUB as BUCKETS
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.ctl.resources.node.wait import node_ready
from cloudless.ctl.resources.resource import Query
from cloudless.ctl.terminal import questions
from cloudless.discovery.choice import is_on_lan
from cloudless.errors import AlreadyExists, CloudlessError, DeadlineExceeded, FailedPrecondition, NotFound, Unavailable
from cloudless.identity.channel import LINEARIZABLE
from cloudless.resources.ingress.model import INGRESS_LABEL

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_TOKEN_TTL_MS: Final = 3_600_000  # a slow device installs Debian packages first
_READY_MS: Final = 120_000
_ISSUE_CONTEXT: Final = (
    'CLOUDLESS_CONTEXT_DESCRIPTION=$2 exec "$3/current/bin/cloudlessctl" cluster admin-context '
    '--data-dir "$1" --output -'
)


@dataclass(frozen=True)
class NodeOptions:
    name: str
    region: str
    zone: str
    labels: Sequence[str]
    dedicated: bool


@dataclass(frozen=True)
class Recovery:
    """Holds the arguments for `backup restore-fabric` on the machine. `files` are local paths, by their flag."""

    key: RecoveryKey | None  # None: the source is an off-site target
    arguments: Sequence[str]
    files: Mapping[str, Path]
    target: Destination | None = None

    @classmethod
    def of(
        cls,
        app: App,
        sources: Sequence[str],
        *,
        key_file: str,
        endpoint: str,
        credentials_file: Path | None,
        region: str,
        ca_file: Path | None,
        force: bool,
        takes_over: bool,
    ) -> Recovery | None:
        """Returns the recovery that the flags describe, or None without a source. Asks for the recovery key if
        needed."""
        if not sources:
            if key_file or endpoint or credentials_file or region or ca_file or force or takes_over:
                raise usage("the options for a recovery need --recover SOURCE")
            return None
        recover.check_sources(sources, endpoint=endpoint, credentials_file=credentials_file)
        given = {"--endpoint": endpoint, "--region": region}
        flags = [f"{flag}={value}" for flag, value in given.items() if value] + (["--force"] if force else [])
        files = {
            flag: file for flag, file in (("--credentials-file", credentials_file), ("--ca-file", ca_file)) if file
        }
        try:
            if found := recover.target_of(app, sources, key_file, endpoint, credentials_file, region, ca_file):
                return cls(None, [*sources, *flags], files, found.at)
        except Unavailable as error:  # a recovery copy needs to be reachable only from the machine
            app.note(f"warning: {error.message}; without the bucket, only the recovery key can help")
        return cls(recover.read_key(key_file), [*sources, *flags, "--key-file", "-"], files)

    def install(self, target: Installation, *, advertise: Sequence[str]) -> None:
        """Sends the recovery's files to the machine, and installs a coordinator that recovers the fabric."""
        arguments = ["--recover", *self.arguments]
        for flag, file in self.files.items():
            sent = f"{target.remote.directory}/recovery{flag}"
            if target.remote.directory:  # else the machine is this computer
                target.remote.run('umask 077; cat >"$1"', sent, stdin=file.read_text(errors="replace"))
            arguments += [flag, sent if target.remote.directory else str(file.absolute())]
        target.install(
            "coordinator", *advertising(target, advertise), *arguments, stdin=f"{self.key.text}\n" if self.key else ""
        )

    def remove_lost_nodes(self, app: App) -> None:
        """Removes the lost nodes from the fabric if the recovery has an off-site target."""
        if self.target is not None:
            from cloudless.ctl.commands.backup import fabric_restore

            fabric_restore.remove_lost_nodes(app)

    def restore_data(self, app: App, *, takes_over: bool) -> None:
        """Restores the fabric's data from the off-site target, if the recovery has one."""
        if self.target is not None:
            from cloudless.ctl.commands.backup import fabric_restore

            fabric_restore.FabricRestore(app, self.target).run(takes_over=takes_over)


def members(app: App) -> list[control_pb2.CoordinatorView]:
    """Returns the CoordinatorView of each coordinator, including the removed ones."""
    return list(rpc.GetStatus(app.client, control_pb2.GetStatusRequest()).coordinators)


def listeners(views: Sequence[control_pb2.CoordinatorView]) -> list[list[str]]:
    """Returns two lists: the coordinators' API addresses, and their enrolment addresses."""
    known = [view.coordinator for view in views if view.role != "removed"]
    api = [address for member in known for address in member.api_addresses]
    return [api, [address for member in known for address in member.enroll_addresses]]


def start_fabric(app: App, target: Installation, *, advertise: Sequence[str], recovery: Recovery | None = None) -> str:
    """Installs the first coordinator, and makes its admin's context the current one. Returns the context's name."""
    if target.machine.own_addresses and not advertise:
        app.note(f"{target.remote.name} keeps advertising the addresses in /etc/cloudless/coordinator.yaml")
    if recovery is None:
        target.install("coordinator", *advertising(target, advertise))
    else:
        recovery.install(target, advertise=advertise)
    done = "the coordinator is installed" if recovery is None else "the fabric is recovered"
    return import_context(app, target, issued_by="machine init", done=done)


def import_context(app: App, target: Installation, *, issued_by: str, done: str) -> str:
    """Makes a new context of the admin the current one, and returns its name. `done` starts a failure's message."""
    layout = target.machine.layout
    directory = target.machine.coordinator_directory or f"{layout.state}/coordinator"
    here = socket.gethostname().encode("ascii", "ignore").decode()
    try:
        issued = target.remote.run(_ISSUE_CONTEXT, directory, f"{issued_by} on {here:.46}", layout.programs)
    except FailedPrecondition as error:
        remedy = f"run `cloudlessctl user restore-access --user NAME` on {target.remote.name}, and import the result"
        raise FailedPrecondition(f"{done}, but: {error.message}", reason=error.reason, remedy=remedy) from None
    (context,) = contexts.decode(issued.encode(), source=target.remote.name).contexts
    wanted = app.settings.text("context", "CLOUDLESS_CONTEXT")

    def added(known: contexts.Contexts) -> contexts.Contexts:
        """Returns the known contexts with the new one added as the current one, and makes the app use it."""
        same = next((ctx for ctx in known.contexts if ctx.is_replaced_by(context)), None)
        name = wanted or (same.name if same else known.name_for(context))
        app.context = replace(context, name=name, namespace=same.namespace if same else context.namespace)
        return known.add(app.context, make_current=True)

    change_contexts(app, added)
    app.note(f"context {app.context.name!r} imported, and in use")
    api = app.context.coordinators
    try:
        ports.check_from_here([api], target.machine)
    except CloudlessError:  # the other port is probably closed too, and the user should learn both at once
        ports.check_from_here([api, [f"{address.rpartition(':')[0]}:8442" for address in api]], target.machine)
        raise
    return app.context.name


def has_lost_gateway(app: App) -> bool:
    """Returns whether the fabric has buckets, and none of its S3 gateways is connected."""
    views = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
    is_served = any(view.machine_id and view.node.labels.get(GATEWAY_LABEL) == "true" for view in views)
    return not is_served and bool(BUCKETS.items(app, Query(all_namespaces=True))[0])


def confirm_ingress(app: App, node: str) -> bool:
    """Says that the new node of a recovery will serve the fabric's sites, and returns whether it should. If the fabric
    has lost no ingress, that only widens their reach, so a user at a terminal is asked."""
    views = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
    connected = [bool(view.machine_id) for view in views if view.node.labels.get(INGRESS_LABEL) == "true"]
    app.note(
        f"warning: {node} becomes an ingress, so all sites of the fabric can be reached there\n"
        f"hint: --no-ingress prevents that; afterwards, run: cloudlessctl label node {node} {INGRESS_LABEL}-"
    )
    if not (connected and all(connected) and sys.stdin.isatty()):
        return True
    return questions.agrees(app, "The fabric still has its ingress. Type yes to serve the sites here too.")


def node_name(target: Installation, wanted: str) -> str:
    """Returns the node's name: `wanted`, or else the machine's own.

    Raises InvalidArgument, or FailedPrecondition if the machine is enrolled under another name.
    """
    machine = target.machine
    if wanted and machine.node and wanted != machine.node:
        raise FailedPrecondition(
            f"{target.remote.name} is already the node {machine.node}",
            reason="OtherNode",
            remedy="omit --name. To make a clone or a removed node a new node, add --new-identity to `machine add` "
            "or `join`",
        )
    name = wanted or machine.node_name()
    for violation in validate_name(name, "node"):
        raise usage(violation.message, "choose the node's name with --name NAME")
    return name


def check_node(app: App, target: Installation, name: str) -> None:
    """Raises AlreadyExists if another device has the name, and FailedPrecondition if this one was removed."""
    machine, host = target.machine, target.remote.name
    try:
        exact_node(app, name)
    except NotFound:
        if machine.node:
            raise FailedPrecondition(
                f"{host} has the identity of node {name}, which was removed from the fabric",
                reason="NodeRemoved",
                remedy="to enrol it again, run `cloudlessctl machine add` with --new-identity, or run there the line "
                "of `cloudlessctl join --new-identity`",
            ) from None
        return
    if not machine.node and not machine.node_key:  # with a key, it may have enrolled and missed the response
        raise AlreadyExists(
            f"another device is already the node {name}",
            reason="NodeExists",
            remedy=f"give {host} its own name with --name NAME; if it replaces that device, "
            f"first run `cloudlessctl volume failover --node {name}` if that had volumes, "
            f"and `cloudlessctl node remove {name}`",
        )


def add_node(app: App, target: Installation, options: NodeOptions) -> None:
    """Installs the agent, and waits until the node is ready. An enrolled node keeps its identity and labels."""
    flags = ["--name", options.name, *(["--dedicated"] if options.dedicated else [])]
    if target.machine.node:
        app.note(f"node/{options.name} is enrolled already, and keeps its identity, region, zone and labels")
        target.install("agent", *flags)
    else:
        place: dict[str, Any] = {"region": options.region, "zone": options.zone, "labels": options.labels}
        made = token.make(app, options.name, **place, ttl=f"{_TOKEN_TTL_MS}ms", uses=1)
        target.install("agent", *flags, token=made.jwt)
    node_ready(app, options.name, timeout_ms=_READY_MS)
    if options.dedicated:
        mark_own(app, options.name)


def mark_own(app: App, name: str) -> None:
    """Marks the node as the user's own machine, unless an admin has answered that already."""
    if not own_machines.is_answered(exact_node(app, name).node):
        rpc.UpdateNode(app.client, control_pb2.UpdateNodeRequest(id=name, set_labels=own_machines.label_for(own=True)))


def coordinator_of(machine: Survey) -> str:
    """Returns the id under which a fabric has admitted the machine's coordinator, or "" if none has."""
    return machine.coordinator_id or (machine.coordinator_roots and (machine.coordinator_setting or "c1"))


def install_coordinator(app: App, target: Installation, *, name: str, advertise: Sequence[str]) -> str:
    """Installs a coordinator that joins the fabric. Returns its id."""
    machine = target.machine
    if admitted := coordinator_of(machine):
        name = name or admitted
        if any(view.coordinator.id == admitted and view.role == "removed" for view in members(app)):
            raise FailedPrecondition(
                f"{target.remote.name} has the state of coordinator {admitted}, which was removed from the fabric",
                reason="CoordinatorRemoved",
                remedy="there, run `sudo systemctl stop cloudless-coordinator`, and move "
                f"{machine.coordinator_directory}/ away. Then run this command again",
            )
        target.install("coordinator", "--name", name, *advertising(target, advertise))
    else:
        name, jwt = _reserve(app, name)
        target.install("coordinator", "--name", name, *advertising(target, advertise), token=jwt)
    return name


def add_coordinator(app: App, target: Installation, *, name: str, advertise: Sequence[str]) -> str:
    """Installs a coordinator, and waits until it votes. Returns its id."""
    machine, name = target.machine, install_coordinator(app, target, name=name, advertise=advertise)
    end_ms = app.clock.monotonic_ms() + _READY_MS
    while not any(view.coordinator.id == name and view.role not in ("learner", "removed") for view in members(app)):
        if app.clock.monotonic_ms() > end_ms:
            raise DeadlineExceeded(
                f"coordinator/{name} is running, but is not a voter yet",
                remedy=f"`cloudlessctl cluster status` shows its progress. If the others have no contact with it, "
                f"{ports.how_to_open(['8444'], machine)}",
            )
        time.sleep(1)
    try:
        ports.check_from_here(listeners([view for view in members(app) if view.coordinator.id == name]), machine)
    except CloudlessError as error:
        app.note(f"warning: {error}")
    return name


def _reserve(app: App, wanted: str) -> tuple[str, str]:
    """Creates a join token for the `wanted` or the next free coordinator id, and returns the id and the token.

    Of simultaneous commands, the one whose token the log has first keeps a default id.
    """
    app.client.consistency = LINEARIZABLE
    taken = {view.coordinator.id for view in members(app)}
    for name in [wanted] if wanted else (f"c{number}" for number in itertools.count(2)):
        if not wanted and (name in taken or _claims(app, name)):
            continue
        made = rpc.AddCoordinator(app.client, control_pb2.AddCoordinatorRequest(id=name, ttl_ms=_TOKEN_TTL_MS))
        rivals = (claim for claim in _claims(app, name) if claim.id != made.token.id)
        if wanted or not any(rival.uses or rival.revision < made.token.revision for rival in rivals):
            return name, made.jwt
        rpc.RevokeToken(app.client, control_pb2.RevokeTokenRequest(id=made.token.id))
    raise AssertionError


def _claims(app: App, coordinator_id: str) -> list[types_pb2.JoinToken]:
    """Returns the join tokens for this coordinator id that are neither revoked nor expired."""
    listed = rpc.ListTokens.pages(app.client, control_pb2.ListTokensRequest())[0]
    valid = (claim for claim in listed if not claim.revoked and claim.expires_at_ms > app.clock.now_ms())
    return [claim for claim in valid if claim.coordinator_id == coordinator_id]


def reached_at(target: Installation, given: Sequence[str]) -> Sequence[str]:
    """Returns the hosts that a new coordinator advertises, or none if its own address serves."""
    if given:
        return given
    dialled = target.remote.host_name()
    return target.machine.advertised(dialled=dialled, resolved=_resolved(dialled), accepted_at=target.remote.address)


def is_off_lan(target: Installation) -> bool:
    """Returns whether the internet may reach the machine. Behind a provider's NAT, only the dialled address is
    public."""
    if not is_on_lan(target.remote.address):
        return True
    dialled = _resolved(target.remote.host_name())
    return target.remote.address not in dialled and any(ip_address(address).is_global for address in dialled)


def _resolved(host: str) -> set[str]:
    """Returns the IP addresses of the host name, or an empty set if it does not resolve."""
    try:
        return {str(info[4][0]) for info in socket.getaddrinfo(host, None)}
    except OSError, UnicodeError:  # only a jump host may know the name
        return set()


def advertising(target: Installation, given: Sequence[str]) -> list[str]:
    """Returns the installer's `--advertise` flags for the machine."""
    return [word for host in reached_at(target, given) for word in ("--advertise", bracketed(host))]
