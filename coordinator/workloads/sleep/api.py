"""Implements SleepService."""

import asyncio
import contextlib
from collections import defaultdict
from typing import Final

from cloudless.api.v1 import sleep_pb2 as pb
from cloudless.api.v1.session_pb2 import OpenChannel
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.coordinator.workloads.sleep.groups import groups_of
from cloudless.core.model import Role
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL

_TIMEOUT_S: Final = 3.0
_WORKLOADS_MAX: Final = 500
_NODES_MAX: Final = 32
_CLIENTS_MAX: Final = 5
_TEXT_MAX: Final = 120


class SleepService:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def GetTraffic(self, request: pb.GetTrafficRequest, context: object) -> pb.GetTrafficResponse:
        """Returns a sleep group's idle limit and, for operators, the recent clients that its nodes report."""
        state, namespace = self._backend.state, access.namespace_or_default(request.namespace)
        names, groups = set(request.workloads[:_WORKLOADS_MAX]), groups_of(state, Selection(state))
        group = next((known for known in groups if known.namespace == namespace and names & set(known.names)), None)
        if group is None:
            return pb.GetTrafficResponse()
        if role_in(current().caller, namespace) not in (Role.OPERATOR, Role.ADMIN):  # as for access logs
            return pb.GetTrafficResponse(sleep_after_ms=group.after_ms)
        services = [service.metadata.name for service in group.services]
        questions: defaultdict[str, pb.TrafficOpen] = defaultdict(lambda: pb.TrafficOpen(namespace=namespace))
        for node in state.nodes.values():
            if node.labels.get(INGRESS_LABEL) == "true":
                questions[node.id].services.extend(services)
        for replica in group.replicas(state):
            questions[replica.node_id].replica_ids.append(replica.id)
        answers = await asyncio.gather(*(self._ask(*pair) for pair in list(questions.items())[:_NODES_MAX]))
        clients = sorted((client for answer in answers for client in answer), key=lambda client: client.age_ms)
        if any(client.path and client.age_ms < group.after_ms for client in clients):
            # The replica's node saw the ingress node, which knows more about that client.
            clients = [client for client in clients if client.path or client.address]
        return pb.GetTrafficResponse(sleep_after_ms=group.after_ms, clients=clients[:_CLIENTS_MAX])

    async def _ask(self, node_id: str, question: pb.TrafficOpen) -> list[pb.RecentClient]:
        """Returns the recent clients that a node reports; none if it is away or of an earlier release."""
        found = []
        with contextlib.suppress(CloudlessError, TimeoutError):
            async with asyncio.timeout(_TIMEOUT_S):
                async with await self._backend.hub.open_channel(node_id, OpenChannel(traffic=question)) as channel:
                    async for frame in frames(channel):
                        found.append(_checked(frame.client))
                        if len(found) >= _CLIENTS_MAX:
                            break
        return found


def _checked(client: pb.RecentClient) -> pb.RecentClient:
    """Returns a copy of a node's report with its texts shortened and unprintable characters replaced."""
    address, path, user_agent = (
        "".join(char if char.isprintable() else " " for char in text[:_TEXT_MAX])
        for text in (client.address, client.path, client.user_agent)
    )
    return pb.RecentClient(address=address, path=path, user_agent=user_agent, port=client.port, age_ms=client.age_ms)


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["SleepService"],
        SleepService,
        (Method("GetTraffic", access.view(access.in_namespace), READ, "GET /v1/traffic"),),
    ),
)
