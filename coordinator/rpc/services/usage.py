"""Queries nodes, over channels, for the current resource usage of their replicas' containers."""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.rpc.services.channels import (
    frames,
)
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.core.model import Replica
from cloudless.errors import CloudlessError, ResourceExhausted

USAGE_INTERVAL_MS: Final = 500
USAGE_TIMEOUT_S: Final = 5.0  # allows for a measurement over USAGE_INTERVAL_MS; longer intervals extend it
NODES_AT_ONCE: Final = 256
CONTAINERS_MAX: Final = 20_000


@dataclass(frozen=True, slots=True)
class NodeAnswer:
    node_id: str
    replica_ids: frozenset[str]  # the replicas that the node was asked about
    containers: Sequence[session_pb2.ContainerUsage] = ()
    failure: str = ""  # why the node did not respond; empty on success


async def usage_by_node(
    hub: SessionHub, replicas: Iterable[Replica], *, interval_ms: int = USAGE_INTERVAL_MS
) -> list[NodeAnswer]:
    """Returns one usage answer for each node of the replicas, ordered by node id. CPU time is measured over
    `interval_ms`."""
    return await ask_nodes(hub, replicas, session_pb2.UsageOpen(interval_ms=interval_ms))


async def ask_nodes(hub: SessionHub, replicas: Iterable[Replica], question: session_pb2.UsageOpen) -> list[NodeAnswer]:
    """Asks the replicas' nodes for their usage, several at once, and returns an answer per node."""
    by_node: defaultdict[str, set[str]] = defaultdict(set)
    for replica in replicas:
        by_node[replica.node_id].add(replica.id)
    turns = asyncio.Semaphore(NODES_AT_ONCE)

    async def ask(node_id: str) -> NodeAnswer:
        async with turns:
            return await _ask(hub, node_id, frozenset(by_node[node_id]), question)

    return list(await asyncio.gather(*map(ask, sorted(by_node))))


async def _ask(
    hub: SessionHub, node_id: str, replica_ids: frozenset[str], question: session_pb2.UsageOpen
) -> NodeAnswer:
    """Returns one node's usage of the replicas, or an answer with the failure instead of raising."""
    opening = session_pb2.OpenChannel(usage=question)
    opening.usage.replica_ids.extend(sorted(replica_ids))
    timeout_s = USAGE_TIMEOUT_S + max(0, question.interval_ms - USAGE_INTERVAL_MS) / 1000
    found: list[session_pb2.ContainerUsage] = []
    try:
        async with asyncio.timeout(timeout_s), await hub.open_channel(node_id, opening) as channel:
            async for frame in frames(channel):
                if frame.WhichOneof("frame") == "usage":
                    found.append(frame.usage)
                if len(found) > CONTAINERS_MAX:
                    raise ResourceExhausted(f"node {node_id} reports too many containers")
    except TimeoutError:
        return NodeAnswer(node_id, replica_ids, failure=f"node {node_id} did not answer within {timeout_s:g} s")
    except CloudlessError as error:
        return NodeAnswer(node_id, replica_ids, failure=error.message)
    return NodeAnswer(node_id, replica_ids, found)
