"""Implements `volume move`, `restore` and `cancel`, and the steps that they share with `failover`."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from cloudless.airflow_runtime import layout
from cloudless.api import rpc
from cloudless.api.v1 import volume_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import TIMEOUT, Volume, Wait, follow
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.volume.partial import refuse_carried, refuse_partial
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import span
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.resource import STUB, VOLUME, location, uses
from cloudless.ctl.resources.volume.transfer import activity, is_running, kind_of, loss, outcome
from cloudless.ctl.resources.volumesnapshot.resource import STUB as SNAPSHOTS
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.transfer import second_writer

To = Annotated[str, options.node("--to", "Target node.  [default: the best that fits]")]
Yes = Annotated[bool, typer.Option("-y", "--yes", help="Confirm the data loss. Without it, nothing changes.")]


@command("move")
def move(
    app: App,
    *,
    name: Volume,
    to: To = "",
    wait: Wait = True,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Move a volume and its replicas to another node. No data is lost.

    The data is copied while the replicas run. They then stop, the rest is sent, and they start on the new node. Volumes
    that the same replicas use move together. If anything fails, the volume stays where it was.

    \b
    cloudlessctl volume move pgdata --to nas
    """
    request = pb.TransferVolumeRequest(name=name, kind=volume_pb2.TRANSFER_KIND_MOVE, to_node=to)
    run(app, [request], confirmed=True, wait=wait, timeout=timeout, format=format)


@command("restore")
def restore(
    app: App,
    *,
    name: Volume,
    snapshot: Annotated[str, typer.Argument(metavar="SNAPSHOT", autocompletion=options.names_of("volumesnapshot"))],
    to: Annotated[
        str, typer.Option("--to", metavar="NODE", help="Target node.  [default: its own, if it has the space]")
    ] = "",
    yes: Yes = False,
    allow_wider: options.AllowWider = False,
    wait: Wait = True,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Replace the contents of a volume with a snapshot.

    Its replicas stop meanwhile. The current data is deleted only when the restore is complete, so the volume needs its
    size a second time. To keep the current data, take a snapshot first, or use `volume clone`.

    If some files of the snapshot are damaged, all others are restored, and the current data is kept as NAME.kept-N.

    \b
    cloudlessctl volume restore pgdata before-upgrade --yes
    cloudlessctl backup restore-volume pgdata before-upgrade --yes
    """
    kind, snapshot = volume_pb2.TRANSFER_KIND_RESTORE, snapshot.removeprefix("volumesnapshot/")
    request = pb.TransferVolumeRequest(name=name, kind=kind, to_node=to, snapshot=snapshot, allow_wider=allow_wider)
    claims = (volume.persistent for workload in list_workloads(app, app.namespace) for volume in workload.spec.volumes)
    if any(claim.name == name and claim.copy_from for claim in claims):
        app.note(
            f"warning: the deployed files of volume/{name} are copied into it again, so a restore may not undo your "
            "edits and deletions; for that, deploy the earlier files, or use `cloudlessctl app rollback`"
        )
    run(app, [request], confirmed=yes, wait=wait, timeout=timeout, format=format)


@command("cancel")
def cancel(app: App, *, name: Volume) -> None:
    """Cancel a move, restore or failover that you started. The volume is unchanged.

    \b
    cloudlessctl volume cancel pgdata
    """
    request = pb.CancelVolumeTransferRequest(namespace=app.namespace, name=name)
    rpc.CancelVolumeTransfer(app.client, request)
    app.print(f"volume/{name} unchanged: its transfer was cancelled")


def run(
    app: App, requests: Sequence[pb.TransferVolumeRequest], *, confirmed: bool, wait: bool, timeout: str, format: str
) -> None:
    """Starts transfers of one kind, all before it waits for any, and prints the results.

    Unless `confirmed`, it only raises an error that lists what would be lost.
    """
    timeout_ms, now_ms = duration_ms(timeout, "--timeout"), app.clock.now_ms()
    members, unconfirmed = [], []
    for request in requests:
        request.namespace, request.dry_run = request.namespace or app.namespace, not confirmed
        answer = rpc.TransferVolume(app.client, request)
        group = list(answer.volumes)
        losses = [_loss(app, volume, now_ms) for volume in group if volume.status.transfer.snapshot_at_ms]
        losses += (f"volume/{name} starts empty" for name in group[0].status.transfer.emptied)
        if losses and any(volume.metadata.name == layout.VOLUME for volume in group):
            losses.append("the DAGs' tasks that have ended since then keep their state without their files: clear them")
        if request.kind == volume_pb2.TRANSFER_KIND_FAILOVER:
            losses += _stranded(app, group)
        if (transfer := group[0].status.transfer).unfenced:
            losses.append(f"{second_writer(transfer.from_node)}. Switch that coordinator off; both copies are kept")
        losses += answer.warnings
        members += group
        if not confirmed:
            unconfirmed += losses
            continue
        for warning in losses:
            app.note(f"warning: {warning}")
        _announce(app, request.name, group)
    if not confirmed:
        *others, last = dict.fromkeys(unconfirmed or [""])
        for effect in (*others, last) if others else ():
            app.note(f"warning: {effect}")
        raise usage(f"nothing was changed: {'see the losses above' if others else last}", "add --yes to confirm")
    started = members
    if wait:
        members = [ended(app, volume, timeout_ms) for volume in members]
    if format != "table":
        formats.print_data(app, format, {"volumes": [VOLUME.data(volume) for volume in members]})
    if wait and requests[0].kind != volume_pb2.TRANSFER_KIND_MOVE:
        refuse_partial(members)
        refuse_carried(started)
    if format != "table":
        return
    for member in members:
        transfer = member.status.transfer
        text = activity(transfer, now_ms) if is_running(transfer) else outcome(transfer)
        app.print(f"volume/{member.metadata.name} {text}")
        if wait and kind_of(transfer) == "failover" and transfer.copy:
            app.note(f"note: the copy on {transfer.from_node} is kept as volume/{transfer.copy} until you delete it")


def _loss(app: App, volume: volume_pb2.PersistentVolume, now_ms: int) -> str:
    """Returns a sentence on the data that the volume loses by its transfer."""
    name, transfer = volume.metadata.name, volume.status.transfer
    origin = name if transfer.direct else SNAPSHOTS.get(app, volume.metadata.namespace, transfer.snapshot).spec.volume
    if origin != name:
        return f"volume/{name} loses all its contents: snapshot {transfer.snapshot} is of volume/{origin}"
    idle = " (its node had reported no change since)" if transfer.direct and volume.status.standby.current else ""
    return f"volume/{name} loses {loss(transfer, now_ms)}{idle}"


def _stranded(app: App, group: list[volume_pb2.PersistentVolume]) -> list[str]:
    """Returns a warning for each workload that cannot follow the volumes, because it needs a directory of another
    node."""
    namespace, transfer = group[0].metadata.namespace, group[0].status.transfer
    fixed = [volume for volume in STUB.items(app, Query(namespace))[0] if location(volume) and volume.spec.node]
    fixed = [volume for volume in fixed if volume.spec.node != transfer.to_node]
    return [
        f"workload/{workload.metadata.name} cannot run on another node, because it needs {location(volume)} of "
        f"{volume.spec.node}; it waits until its volumes are moved back there"
        for workload in (list_workloads(app, namespace) if fixed else ())
        for volume in fixed
        if uses(workload, volume.metadata.name) and any(uses(workload, member.metadata.name) for member in group)
    ]


def _announce(app: App, name: str, members: list[volume_pb2.PersistentVolume]) -> None:
    """Prints which other volumes the transfer includes, and what it waits for or risks."""
    transfer = members[0].status.transfer
    if others := [member.metadata.name for member in members if member.metadata.name != name]:
        app.note(f"note: the same replicas use {', '.join(others)}, so the {kind_of(transfer)} includes them")
    if transfer.wait_ms and transfer.unfenced:
        app.note(f"waiting: {span(transfer.wait_ms)}, for the lease of the replicas on {transfer.from_node}")
    elif transfer.wait_ms:
        app.note(f"waiting: {span(transfer.wait_ms)}, until the replicas on {transfer.from_node} must have stopped")
    elif kind_of(transfer) == "failover" and members[0].status.attachments and not transfer.unfenced:
        app.note(f"warning: if {transfer.from_node} is only partitioned, its replicas keep running on the old copy")


def ended(app: App, started: Any, timeout_ms: int) -> Any:
    """Waits for a volume's transfer and returns the volume. Raises FailedPrecondition (TransferFailed),
    DeadlineExceeded."""
    name, transfer_id = started.metadata.name, started.status.transfer.id

    def doing(volume: volume_pb2.PersistentVolume) -> str:
        """Returns the transfer's present activity, or an empty string once it has ended."""
        transfer = volume.status.transfer
        return activity(transfer, app.clock.now_ms()) if transfer.id == transfer_id and is_running(transfer) else ""

    volume = follow(
        app,
        f"volume/{name}",
        read=lambda: STUB.get(app, started.metadata.namespace, name),
        doing=doing,
        timeout_ms=timeout_ms,
    )
    transfer, remedy = volume.status.transfer, f"see the events in `cloudlessctl describe volume {name}`"
    if transfer.id != transfer_id:
        raise FailedPrecondition(f"another transfer of volume/{name} has begun", reason="TransferFailed", remedy=remedy)
    if transfer.phase == volume_pb2.TRANSFER_PHASE_FAILED:
        raise FailedPrecondition(
            f"volume/{name} is unchanged: {outcome(transfer)}", reason="TransferFailed", remedy=remedy
        )
    return volume
