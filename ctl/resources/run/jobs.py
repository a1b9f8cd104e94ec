"""Finds out why the job of a running step does not run. To the run itself, such a step is simply running."""

from __future__ import annotations

from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.replica.status import away, replica_status
from cloudless.ctl.resources.run import status
from cloudless.errors import CloudlessError

_SHOWN: Final = 3
_CAUSE_CHARS: Final = 300


def obstacles(app: App, run: Any) -> list[str]:
    """Empty too if the replicas cannot be listed: they only add to what the run says."""
    steps = {
        f"{run.id}-{token.id}-{token.attempt}": token.step
        for token in run.tokens
        if token.executor == "job" and token.status == "running"
    }
    if not steps:
        return []
    options = control_pb2.ListOptions(namespace=run.namespace, label_selector=f"cloudless.dev/run={run.id}")
    try:
        replicas, _ = app.client.pages(
            "Workload", "ListReplicas", control_pb2.ListReplicasRequest(options=options), "replicas"
        )
    except CloudlessError:
        return []
    found, unreachable = {}, away(app, replicas)
    for replica in replicas:
        step = steps.get("-".join(replica.workload.split("-")[-3:]))  # a job's name ends with these numbers
        if step is not None and (cause := _cause(replica, replica_status(replica, unreachable))):
            found[step] = f"the job of {step} is {status.cut(cause, _CAUSE_CHARS)}"
    return list(found.values())[:_SHOWN]


def _cause(replica: Any, state: str) -> str:
    if not replica.node_id:
        return replica.placement.summary and f"not placed: {replica.placement.summary}"
    if not (state.startswith(("Pending", "Preparing", "Starting", "Unknown")) and "(" in state):
        return ""
    message = replica.status.message or next((each.message for each in replica.status.containers if each.message), "")
    return f"{state} on node {replica.node_id}" + (f": {message}" if message else "")
