"""Keeps `stop` from erasing data outside persistent volumes, which is deleted with its replica.

A coordinator that hears of a stopping node ends that node's replicas. One that has stopped before the node hears
nothing, so the replicas resume as after a reboot.
"""

from contextlib import closing
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.commands.local.computer import Computer
from cloudless.ctl.commands.machine.survey import survey
from cloudless.ctl.output import table
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.wording import listed

_TIMEOUT_MS: Final = 10_000


def protect(app: App, computer: Computer) -> bool:
    """Returns whether the coordinator must stop before the node, so that such data stays. Raises FailedPrecondition
    (DataAtStake) if a coordinator on another machine would erase it."""
    if not computer.is_running("agent"):
        return False
    machine = survey(computer, computer.layout)
    for context in (ctx for ctx in app.contexts.contexts if not machine.is_foreign_to(ctx)):
        app.context = context
        try:
            with closing(app.client_at(context.coordinators, timeout_ms=_TIMEOUT_MS)) as client:
                data = rpc.Simulate(client, control_pb2.SimulateRequest(drop_nodes=[machine.node])).data
                coordinators = rpc.ListCoordinators(client, control_pb2.ListCoordinatorsRequest()).coordinators
        except CloudlessError:
            continue
        erased = [item for item in data if item.protected and item.effect == "erased" and item.name]
        if not erased or (len(coordinators) == 1 and computer.is_running("coordinator")):
            return bool(erased)
        named = listed([table.safe(f"{item.name} of replica {item.namespace}/{item.replica_id}") for item in erased])
        raise FailedPrecondition(
            f"the fabric would replace this node's replicas, and erase data that is in no persistent volume: {named}",
            reason="DataAtStake",
            remedy="save it with `cloudlessctl cp`, then add --erase-data; a persistent volume at that path keeps data",
        )
    # The owner of a lent computer has no context, and can always take the computer back.
    app.note("# the fabric may replace this node's replicas; their files outside persistent volumes are then deleted")
    return computer.is_running("coordinator")
