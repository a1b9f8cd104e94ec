"""Describes the health of a bucket's data."""

from collections.abc import Iterator

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, repair_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import pair
from cloudless.problems.rules.storage import survival
from cloudless.wording import counted


def condition(health: repair_pb2.BucketHealth) -> str:
    """Returns one word for a bucket's health: DataLost, Unavailable, Degraded or Healthy."""
    if health.lost:
        return "DataLost"
    return "Unavailable" if health.unavailable else "Degraded" if health.degraded else "Healthy"


def describe_health(app: App, namespace: str, name: str) -> Iterator[str]:
    """Fetches the bucket's health, and yields the lines on its redundancy, chunks and repair."""
    request = repair_pb2.GetBucketHealthRequest(namespace=namespace, name=name)
    answer = rpc.GetBucketHealth(app.client, request)
    health, too_few = answer.health, answer.holders < answer.replication_factor
    word = condition(health)
    yield pair("Health", f"{'Degraded' if too_few and word == 'Healthy' else word}: {survival(health)}")
    status = rpc.GetStatus(app.client, control_pb2.GetStatusRequest(omit_state_hash=True))
    if len(status.coordinators) == 1 and status.store_engine != "etcd":
        yield pair(
            "", "but not the loss of the only coordinator: objects written since its last backup are lost with it"
        )
    if health.chunks:
        yield pair("Chunks", f"{health.chunks:,}; {health.degraded:,} degraded, {health.recoded:,} recoded 4+2")
    if health.pending:
        yield pair("Repair", f"working on {counted(health.pending, 'chunk')}")
    else:
        yield pair("Repair", "waiting; `cloudlessctl storage status` shows why" if health.degraded else "idle")
    if answer.surveyed_at_ms and not answer.current:
        yield pair("", f"as of {age(answer.surveyed_at_ms, app.clock.now_ms())} ago; later changes are being counted")
