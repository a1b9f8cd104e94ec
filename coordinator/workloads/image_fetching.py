"""Has nodes get the images of a workload's newest generation as a start would, before any replica stops for it."""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import fill
from cloudless.coordinator.access.core.policy.placement import policies_of
from cloudless.coordinator.access.core.policy.signing import signatures_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.preparation import stops_first
from cloudless.coordinator.workloads.core.start_obstacles import Fetched, StartObstacle, pulling_nodes
from cloudless.core.model import WorkloadRecord
from cloudless.core.rules import security
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec, all_containers
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.coordinator.sessions.hub import SessionHub

_NODES_AT_ONCE: Final = 16
# These say nothing about the image. A node's coordinator may not have applied the entry that grants the secrets yet.
_PASSING: Final = ("SecretNotAssigned", "CredentialsUnavailable", "TooManyChannels", "PullCancelled")
_OF_USERS: Final = ("UnknownUser", "RunAsNonRoot")


async def fetch_images(
    hub: SessionHub, state: State, record: WorkloadRecord, tell: Callable[[str], None] = lambda _: None
) -> Fetched:
    """Has nodes pull the workload's images, and returns the outcome. It has no time limit, and may be cancelled: a
    repeated pull resumes. `tell` gets the progress.

    If the rollout stops nothing before its successor is available, one node that gets the images is enough.
    """
    slots = asyncio.Semaphore(_NODES_AT_ONCE)

    async def on(node_id: str) -> Fetched:
        """Fetches the images on one node, within the limit on concurrent nodes."""
        async with slots:
            return await _Node(hub, state, node_id, record, tell).fetch()

    answers = await asyncio.gather(*map(on, pulling_nodes(state, record)))
    bad = [answer for answer in answers if answer.obstacle or answer.unanswered]
    if bad and (stops_first(record.spec) or len(bad) == len(answers)):
        return min(bad, key=lambda answer: answer.obstacle is None)
    return Fetched(digests=frozenset(digest for answer in answers for digest in answer.digests))


def user_of(spec: WorkloadSpec, container: Container) -> SecurityContext:
    """Returns the settings that choose a container's user. The node checks them against the image."""
    context = security.merged(spec.security_context, container.security_context)
    names = ("run_as_non_root", "run_as_user", "run_as_group", "user", "group", "supplemental_groups")
    return SecurityContext(**{name: getattr(context, name) for name in names})


class _Node:
    def __init__(
        self, hub: SessionHub, state: State, node_id: str, record: WorkloadRecord, tell: Callable[[str], None]
    ) -> None:
        self._hub, self._state, self._id, self._record, self._tell = hub, state, node_id, record, tell
        self._device = state.nodes[node_id].device

    async def fetch(self) -> Fetched:
        """Has the node fetch each image, and returns the digests, an obstacle, or why it must wait."""
        digests = set()
        for container in dict.fromkeys(filter(None, map(self._source, all_containers(self._record.spec)))):
            name = container.image or container.module
            try:
                digests.add(await self._fetch(name, container))
            except CloudlessError as error:
                if error.reason in _PASSING or (error.code == "unavailable" and error.reason != "RegistryUnavailable"):
                    return Fetched(unanswered=f"waits for node {self._id} to get {name}: {error.message}")
                action = "run" if error.reason in _OF_USERS else "get"
                why = f"node {self._id} cannot {action} {name}: {error.message}"
                return Fetched(StartObstacle(error.reason or "ImagePullFailed", why))
        return Fetched(digests=frozenset(digests - {""}))

    def _source(self, container: Container) -> Container | None:
        """Returns a container with just the image or module that this node would run, or None for a process."""
        runs_images = any(runtime.available and runtime.name == "containerd" for runtime in self._device.runtimes)
        if container.image and (runs_images or not (container.module or container.process)):
            user = user_of(self._record.spec, container)
            return Container(
                "main", container.image, image_pull_policy=container.image_pull_policy, security_context=user
            )
        if container.module and not container.process:
            return Container("main", module=container.module, image_pull_policy=container.image_pull_policy)
        return None

    async def _fetch(self, name: str, container: Container) -> str:
        """Has the node get one image or module, and returns its digest, or "" if that is unknown."""
        record = self._record
        request = pb.PullImageOpen(reference=name, digest=digests_of(record).get(name, ""))
        request.pull_secrets.namespace = record.metadata.namespace
        request.pull_secrets.names.extend(secret.name for secret in record.spec.image_pull_secrets)
        fill(container, request.container)
        for demand in signatures_of(policies_of(self._state), record.metadata, record.spec):
            fill(demand, request.signatures.add())
        return await self._ask(pb.OpenChannel(pull_image=request))

    async def _ask(self, order: pb.OpenChannel) -> str:
        """Sends a request to the node, reports its progress, and returns the digest in its answer, or ""."""
        digest = ""
        async with await self._hub.open_channel(self._id, order) as channel:
            async for frame in frames(channel):
                if frame.HasField("pulling"):
                    self._tell(f"node {self._id} pulls {order.pull_image.reference}: {frame.pulling.message}")
                digest = frame.image.digest or digest
        return digest
