"""Waits until a deleted replica is gone."""

from typing import Any

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.client.client import deadline
from cloudless.ctl.client.watch import follow
from cloudless.ctl.resources.replica.calls import WatchedReplicas
from cloudless.errors import DeadlineExceeded


def gone(app: App, namespace: str, name: str, *, timeout_ms: int) -> None:
    """Waits until the replica no longer exists. Raises DeadlineExceeded."""
    options = control_pb2.ListOptions(namespace=namespace)

    def request(revision: int) -> Any:
        return control_pb2.WatchReplicasRequest(options=options, from_revision=revision)

    there, left_ms = WatchedReplicas(), deadline(app.clock, timeout_ms)
    try:
        for message in follow(app.client, rpc.WatchReplicas, request, left_ms=left_ms, on_relist=there.forget):
            if message.replica.id == name:
                there.replicas[name] = message.replica
            there.take(message)
            if there.is_empty:
                return
    except DeadlineExceeded:
        raise DeadlineExceeded(
            f"replica/{name} is still stopping",
            reason="NotGone",
            remedy="removal continues; an unreachable node removes its replicas when it reconnects",
        ) from None
