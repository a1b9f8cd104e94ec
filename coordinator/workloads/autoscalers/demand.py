"""Measures the work that waits for workloads: requests at the ingress nodes, and steps in the workflow engine."""

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.usage import USAGE_TIMEOUT_S
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.workloads.core.autoscaling.demand import Demand, requests_by_workload
from cloudless.errors import CloudlessError
from cloudless.resources.autoscaler.model import REQUESTS, Autoscaler
from cloudless.resources.ingress.model import INGRESS_LABEL


async def measure(backend: Backend, autoscalers: Collection[Autoscaler], *, interval_ms: int) -> Demand:
    """Measures the requests in flight and the workflow steps, as far as the autoscalers' metrics need them."""
    nodes = []
    if any(metric.resource == REQUESTS for scaler in autoscalers for metric in scaler.spec.metrics):
        labelled = (node.id for node in backend.state.nodes.values() if node.labels.get(INGRESS_LABEL) == "true")
        nodes = [node_id for node_id in sorted(labelled) if backend.state.is_ready(node_id)]
    requests: Counter[str] = Counter()
    incomplete = ""
    for answer in await asyncio.gather(*(_ask(backend.hub, node_id, interval_ms) for node_id in nodes)):
        if isinstance(answer, str):
            incomplete = answer
        else:
            requests.update(answer)
    return Demand(requests_by_workload(backend.state, requests), incomplete, _count_steps(backend, autoscalers))


def steps_of(backend: Backend, autoscaler: Autoscaler) -> int | None:
    """Returns the number of waiting and running steps of the autoscaler's worker types; None without such a metric."""
    counts = _count_steps(backend, (autoscaler,))
    return sum(counts.values()) if counts else None


def _count_steps(backend: Backend, autoscalers: Collection[Autoscaler]) -> dict[tuple[str, str], int]:
    """Returns the number of steps for each namespace and worker type that the autoscalers measure."""
    return backend.worker_steps(
        (scaler.metadata.namespace, metric.worker_type)
        for scaler in autoscalers
        for metric in scaler.spec.metrics
        if metric.worker_type
    )


async def _ask(hub: SessionHub, node_id: str, interval_ms: int) -> Mapping[str, int] | str:
    """Returns an ingress node's requests in flight, as `RequestsInFlight.millis`, or why it gave no answer."""
    opening = session_pb2.OpenChannel(usage=session_pb2.UsageOpen(interval_ms=interval_ms, requests=True))
    found, cause = None, "upgrade its agent"
    try:
        async with (
            asyncio.timeout(USAGE_TIMEOUT_S + interval_ms / 1000),
            await hub.open_channel(node_id, opening) as channel,
        ):
            async for frame in frames(channel):
                if frame.HasField("requests"):
                    found = dict(frame.requests.millis)
    except TimeoutError:
        cause = "it did not answer in time"
    except CloudlessError as error:
        cause = error.message[:200]
    return f"the requests at ingress node {node_id} are not known: {cause}" if found is None else found
