"""Reads and describes the last lines that the coordinators keep of failed containers."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cloudless.api import rpc
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import block, pair
from cloudless.ctl.terminal import terminal
from cloudless.errors import CloudlessError, PermissionDenied

if TYPE_CHECKING:
    from cloudless.api.v1 import last_lines_pb2, types_pb2


def fetch(app: App, namespace: str, *, replica_id: str = "", workload: str = "") -> list[last_lines_pb2.LastLines]:
    """Fetches the saved last lines of a replica or workload, newest first."""
    from cloudless.api.v1 import last_lines_pb2

    request = last_lines_pb2.GetLastLinesRequest(namespace=namespace, replica_id=replica_id, workload=workload)
    return [item for item in rpc.GetLastLines(app.client, request).items if item.text]


def has_failed(replica: types_pb2.Replica) -> bool:
    """Returns whether any container of the replica last exited for a reason other than Completed."""
    return any(container.last_reason not in ("", "Completed") for container in replica.status.containers)


def described(app: App, namespace: str, *, replica_id: str = "", workload: str = "") -> Iterator[str]:
    """Yields a block with each container's last lines; for a workload, those of the replica that failed last."""
    try:
        found = fetch(app, namespace, replica_id=replica_id, workload=workload)
    except PermissionDenied:
        yield pair("Last lines", "they need the role operator")
        return
    except CloudlessError:  # the rest of the description is still useful
        return
    for item in found:
        if item.replica_id == found[0].replica_id:
            yield from block(title(app, item), terminal.plain(item.text).splitlines())


def title(app: App, item: last_lines_pb2.LastLines) -> str:
    details = f"{item.reason}, exit code {item.exit_code}; saved {age(item.saved_at_ms, app.clock.now_ms())} ago"
    return table.safe(f"Last lines of {item.replica_id}, container {item.container} ({details})")
