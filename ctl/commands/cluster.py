"""Implements `cluster`: coordinator status, membership and leadership transfer."""

from contextlib import closing, suppress
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.ca import ca
from cloudless.ctl.commands.doctor.command import of_coordinators
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import instant, span
from cloudless.ctl.resources.describe import pair
from cloudless.errors import CloudlessError

LEADER_TIMEOUT_MS: Final = 2_000

cluster = group("cluster", "Manage the coordinators and the CA. To back them up or restore them, see `backup`.")
_Id = Annotated[str, typer.Argument(metavar="COORDINATOR")]


@command("status")
def status(app: App, *, format: options.DataOutput = "table") -> None:
    """Show the status of the fabric and its coordinators.

    The leader answers, because only it knows the replication progress of the other members. Without a leader, or with
    --stale, any coordinator answers with its own view.

    \b
    cloudlessctl cluster status
    """
    answer: Any = rpc.GetStatus(app.client, control_pb2.GetStatusRequest())
    if answer.leader_id not in ("", answer.coordinator_id) and not app.stale:
        answer = _leader_status(app, answer)
    if format != "table":
        formats.print_data(app, format, formats.plain(answer))
        return
    weights = ", ".join(f"{name} {value:.2f}" for name, value in sorted(answer.score_weights.items()))
    etcd = answer.store_engine == "etcd"
    awaited = "etcd answers and has free space" if etcd else "a majority of the coordinators is back"
    for label, text in (
        ("Trust domain", answer.trust_domain),
        ("Coordinator", f"{answer.coordinator_id}, version {answer.version}"),
        ("Leader", answer.leader_id or f"none: no writes until {awaited}"),
        ("Nodes", f"{answer.nodes_ready} of {answer.nodes_total} ready"),
        ("Workloads", answer.workloads),
        ("Replicas", f"{answer.replicas_ready} of {answer.replicas_desired} ready"),
        ("Store", answer.store_engine),
        ("Log", f"term {answer.term}, committed {answer.commit_index}, applied {answer.applied_index}"),
        ("State hash", answer.state_hash),
        ("Score weights", weights),
        ("Clock", instant(answer.wall_clock_ms)),
    ):
        app.print(pair(label, text))
    if answer.heartbeat_interval_ms:
        app.print(pair("Heartbeats", _describe_heartbeats(answer)))
    if answer.master_key_source:
        app.print(pair("Master key", answer.master_key_problem or answer.master_key_notice or answer.master_key_source))
    if answer.coordinators:
        app.print()
        rows = [_row(view, answer) for view in answer.coordinators]
        table.show(app, ("COORDINATOR", "ROLE", "BEHIND", "LAST CONTACT", "ROUND TRIP", "VERSION", "ADDRESS"), rows)


def _describe_heartbeats(answer: control_pb2.GetStatusResponse) -> str:
    causes = {"nodes": " because of the number of nodes", "load": " because the coordinator is overloaded"}
    text = f"every {answer.heartbeat_interval_ms / 1000:g} s{causes.get(answer.heartbeat_interval_cause, '')}"
    if answer.heartbeat_interval_battery_ms > answer.heartbeat_interval_ms:
        text += f"; every {answer.heartbeat_interval_battery_ms / 1000:g} s on battery or a metered link"
    return text


def _leader_status(app: App, answer: control_pb2.GetStatusResponse) -> control_pb2.GetStatusResponse:
    """Returns the leader's status, or `answer` if the leader is unreachable."""
    views = (view.coordinator for view in answer.coordinators if view.coordinator.id == answer.leader_id)
    addresses = [address for coordinator in views for address in coordinator.api_addresses]
    if not addresses:
        return answer
    with closing(app.client_at(addresses, timeout_ms=LEADER_TIMEOUT_MS)) as client, suppress(CloudlessError):
        return rpc.GetStatus(client, control_pb2.GetStatusRequest())
    return answer


def _row(view: control_pb2.CoordinatorView, answer: control_pb2.GetStatusResponse) -> tuple[str, ...]:
    """Returns a coordinator's table row: name, role, lag, last contact, round trip, version, addresses."""
    known = view.coordinator
    behind = str(max(0, answer.last_index - view.match_index)) if view.match_index >= 0 else "-"
    contact = "-" if view.contact_age_ms < 0 or view.asked else f"{span(view.contact_age_ms)} ago"
    trip = f"{view.round_trip_us / 1000:.1f} ms" if view.round_trip_us and not view.asked else "-"
    name = known.id + (" *" if view.asked else "")
    return name, view.role or "-", behind, contact, trip, known.version or "-", ", ".join(known.api_addresses) or "-"


@command("add")
def add(
    app: App,
    *,
    id: _Id,
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Token lifetime.  [default: 24h]")] = "",
    format: options.DataOutput = "table",
) -> None:
    """Create a join token for one new coordinator.

    The token is printed to stdout and is not stored. `machine add --role coordinator` does all steps over SSH.
    Otherwise, run this on the new machine, from a Cloudless source tree:

    \b
        deployments/install --role coordinator --name COORDINATOR --join-token-file FILE

    Or, to run it without a service, use an empty data directory:

    \b
        cloudless-coordinator --id COORDINATOR --data-dir DIR --join-token-file FILE

    The coordinator joins as a learner and becomes a voter once it has caught up. A coordinator that lost its disk must
    rejoin with a new ID; remove the old one.

    \b
    cloudlessctl cluster add c2 > join.token
    """
    request = control_pb2.AddCoordinatorRequest(id=id, ttl_ms=positive_duration_ms(ttl, "--ttl"))
    answer = rpc.AddCoordinator(app.client, request)
    if format != "table":
        formats.print_data(app, format, {"jwt": answer.jwt, "token": formats.plain(answer.token)})
        return
    app.note(f"# token {answer.token.id}: admits coordinator {id}, once, until {instant(answer.token.expires_at_ms)}")
    app.note(f"# on its machine: deployments/install --role coordinator --name {id} --join-token-file FILE")
    with suppress(CloudlessError):  # the token must be printed in any case
        source = rpc.GetStatus(app.client, control_pb2.GetStatusRequest()).master_key_source
        if source not in ("", "derived"):
            app.note(f"# to serve secrets, it needs the fabric's external master key ({source}) in master_key.source")
    app.print(answer.jwt)


@command("remove")
def remove(app: App, *, id: _Id, format: options.DataOutput = "table") -> None:
    """Remove a coordinator permanently. Its ID cannot be reused.

    If it is the leader, another coordinator takes over first. Remove one at a time, starting with failed coordinators.

    \b
    cloudlessctl cluster remove c2
    """
    rpc.RemoveCoordinator(app.client, control_pb2.RemoveCoordinatorRequest(id=id))
    formats.print_result(app, format, {"id": id, "role": "removed"}, f"coordinator/{id} removed")


@command("promote")
def promote(app: App, *, id: _Id, format: options.DataOutput = "table") -> None:
    """Promote a learner to voter once it has caught up.

    This normally happens automatically.

    \b
    cloudlessctl cluster promote c2
    """
    rpc.PromoteCoordinator(app.client, control_pb2.PromoteCoordinatorRequest(id=id))
    formats.print_result(app, format, {"id": id, "role": "voter"}, f"coordinator/{id} is a voter")


@command("transfer-leader")
def transfer_leader(
    app: App,
    *,
    id: Annotated[str, typer.Argument(metavar="[COORDINATOR]")] = "",
    format: options.DataOutput = "table",
) -> None:
    """Transfer leadership to another coordinator.

    The default is the coordinator with the newest log. Use this before maintenance on the leader's machine. Writes
    pause briefly.

    \b
    cloudlessctl cluster transfer-leader c2
    """
    request = control_pb2.TransferLeadershipRequest(id=id)
    # Coordinators do not deduplicate it: without a target, a hedged copy would move the leadership again.
    leader = rpc.TransferLeadership(app.client, request, at_most_once=not id).leader_id
    formats.print_result(app, format, {"id": leader, "role": "leader"}, f"coordinator/{leader} is the leader")


cluster.add(status, add, remove, promote, transfer_leader, of_coordinators, ca)
