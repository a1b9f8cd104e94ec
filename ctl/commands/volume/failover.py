"""Implements `volume failover` of one volume, or of all unavailable volumes of a node or an app."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import volume_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import TIMEOUT, Wait
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.volume import transfers
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.resource import STUB, phase, uses
from cloudless.errors import CloudlessError, FailedPrecondition


@command("failover")
def failover(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="[VOLUME]", autocompletion=options.names_of("volume"))] = "",
    node: Annotated[str, options.node("--node", "All unavailable volumes of this node, in every namespace.")] = "",
    app_name: Annotated[str, typer.Option("--app", metavar="NAME", help="All unavailable volumes of this app.")] = "",
    snapshot: Annotated[
        str,
        typer.Option(
            "--snapshot", metavar="SNAPSHOT", help="A snapshot to start from.  [default: the standby, or the latest]"
        ),
    ] = "",
    to: transfers.To = "",
    now: Annotated[
        bool, typer.Option("--now", help="Do not wait for the volume's lease. Use it if the node is switched off.")
    ] = False,
    yes: transfers.Yes = False,
    wait: Wait = True,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Fail over volumes whose node is unreachable, or whose file system has failed.

    Each continues from its standby, or from a snapshot. Data written after the standby's last update, or after the
    snapshot, is lost. The old copy is kept as a separate volume until you delete it. To fail over automatically, set
    the volume's spec.failover.

    With --node or --app, a volume without a copy does not stop the others, and the command then exits with status 1.

    \b
    cloudlessctl volume failover pgdata
    cloudlessctl volume failover pgdata --yes
    cloudlessctl volume failover --node pi --yes
    """
    if bool(name) == bool(node or app_name):
        remedy = "for all volumes of a dead machine, run `cloudlessctl volume failover --node NODE`"
        raise usage("give either a volume, or --node or --app", remedy)
    if snapshot and not name:
        raise usage("--snapshot is for one volume", "name the volume in place of --node or --app")
    request = pb.TransferVolumeRequest(
        namespace=app.namespace,
        name=name,
        kind=volume_pb2.TRANSFER_KIND_FAILOVER,
        to_node=to,
        snapshot=snapshot.removeprefix("volumesnapshot/"),
        skip_lease=now,
    )
    requests, refusals = ([request], []) if name else _plan(app, request, _chosen(app, node, app_name))
    for refusal in refusals:
        app.note(f"warning: {refusal}")
    if requests:
        transfers.run(app, requests, confirmed=yes, wait=wait, timeout=timeout, format=format)
    if refusals:
        remedy = "restore them from a backup, or bring their node back"
        raise FailedPrecondition("not every volume can fail over", reason="TransferImpossible", remedy=remedy)
    if not requests:
        whose = f"app {app_name}" if app_name else f"node {node}"
        raise FailedPrecondition(
            f"{whose} has no unavailable volume", reason="VolumeAvailable", remedy="see `cloudlessctl get volumes -A`"
        )


def _chosen(app: App, node: str, app_name: str) -> list[volume_pb2.PersistentVolume]:
    """Returns the volumes of the node or the app that are candidates for a failover."""
    from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT

    everywhere = not (app_name or app.explicit_namespace)
    volumes = STUB.items(app, Query(all_namespaces=True) if everywhere else Query(app.namespace))[0]
    found = [
        volume
        for volume in volumes
        if phase(volume) in ("Ready", "Failed", "Lost") and node in ("", volume.status.node_id)
    ]
    found = [volume for volume in found if not (volume.status.copy_of or volume.status.kept_from)]
    if not app_name:
        return found

    def is_own(item: Any) -> bool:
        return app_name in (item.metadata.labels.get(APP), item.metadata.labels.get(COMPOSE_PROJECT))

    workloads = list(filter(is_own, list_workloads(app, app.namespace)))
    return [
        volume
        for volume in found
        if is_own(volume) or any(uses(workload, volume.metadata.name) for workload in workloads)
    ]


def _plan(
    app: App, template: pb.TransferVolumeRequest, volumes: Sequence[volume_pb2.PersistentVolume]
) -> tuple[list[pb.TransferVolumeRequest], list[str]]:
    """Returns one request for each group of volumes that are used together, and why the others cannot fail over."""
    requests, covered, refused = [], set[tuple[str, str]](), dict[tuple[str, str], str]()
    for volume in volumes:
        if (key := (volume.metadata.namespace, volume.metadata.name)) in covered:
            continue
        request = pb.TransferVolumeRequest()
        request.CopyFrom(template)
        request.namespace, request.name, request.dry_run = *key, True
        try:
            transfer = rpc.TransferVolume(app.client, request).volumes[0].status.transfer
        except CloudlessError as error:
            if error.retryable:
                raise
            if error.reason != "VolumeAvailable":
                refused[key] = f"namespace {key[0]}: {error.message}"
        else:
            requests.append(request)
            covered.update((key[0], name) for name in (*transfer.volumes, *transfer.emptied))
    return requests, [why for key, why in refused.items() if key not in covered]
