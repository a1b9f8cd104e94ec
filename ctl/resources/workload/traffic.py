"""Describes the clients that keep a workload awake."""

from collections.abc import Iterator, Sequence

from cloudless.api import rpc
from cloudless.api.v1 import sleep_pb2
from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.describe import block, pair
from cloudless.errors import CloudlessError
from cloudless.wording import span

_HINT = "to exempt an uptime monitor, list its path, user agent or address in the label cloudless.dev/monitors"


def described(app: App, namespace: str, workloads: Sequence[str]) -> Iterator[str]:
    """Yields when the workloads sleep, and which clients keep them awake. `workloads`: one, or those of an app, which
    sleep together."""
    try:
        answer = rpc.GetTraffic(app.client, sleep_pb2.GetTrafficRequest(namespace=namespace, workloads=workloads))
    except CloudlessError:  # the rest of the description is still useful
        return
    if not answer.sleep_after_ms:
        return
    recent = [client for client in answer.clients if client.age_ms < answer.sleep_after_ms + 1000]
    lines = [safe(f"{_client(client)}, {span(client.age_ms)} ago") for client in recent]
    lines += [f"hint: {_HINT}"] if any(client.path for client in recent) else []
    yield pair("Sleeps", f"after {format_duration(answer.sleep_after_ms)} without traffic")
    if lines:
        yield from block("Kept awake by", lines)


def _client(client: sleep_pb2.RecentClient) -> str:
    """Describes a client in one line, by its HTTP request or by the port that it connected to."""
    if client.path:
        return f"{client.address} ({client.user_agent or 'no user agent'}) requested {client.path}"
    return f"{client.address or 'a client of a node'} connected to port {client.port}"
