"""Asks nodes whether a workload's images have their platform. See `core.image_platforms`."""

import asyncio
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.image.imported_images import imported_as
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workloads.core import image_platforms
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.scheduler.platforms import missing_platforms
from cloudless.coordinator.workloads.image_resolution import pull_secrets
from cloudless.core.model import WorkloadRecord
from cloudless.core.nodes.platforms import PLATFORM_MISSING
from cloudless.core.spec import ImagePullPolicy, all_containers
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend

log = structlog.get_logger(__name__)

AGAIN_S: Final = 300.0  # for a workload that still waits, whose image may have gained a platform
_ANSWER_S: Final = 10.0
_POLL_S: Final = 0.5
_IDLE_S: Final = 5.0
_AT_ONCE: Final = 16


class PlatformChecks(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "image-platforms")
        self._backend = backend
        self._asked_s: dict[tuple[WorkloadKey, int, int], float] = {}  # by workload, creation time and generation
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._seen: State | None = None

    def end_term(self) -> None:
        self._asked_s, self._seen = {}, None

    async def lead(self, term: int) -> float:
        """Starts platform checks for pending workloads that need one, and returns the next delay."""
        state, now_s = self._backend.state, asyncio.get_running_loop().time()
        if self._seen is not None and state.table(ImportedImage) is not self._seen.table(ImportedImage):
            self._asked_s = {}  # the import may be for a missing platform
        recent = {key: at_s for key, at_s in self._asked_s.items() if now_s < at_s + AGAIN_S}
        is_news = state is not self._seen or len(recent) < len(self._asked_s)
        self._asked_s, self._seen = recent, state
        for key in state.pending if is_news else ():
            record = state.workloads[key]
            version = (key, record.created_at_ms, record.generation)
            if version not in recent and (missing_platforms(record) or image_platforms.is_unchecked(state, record)):
                recent[version] = now_s
                self.spawn(self._check(state, record, term))
        return _POLL_S if image_platforms.is_mixed(state) else _IDLE_S

    async def _check(self, state: State, record: WorkloadRecord, term: int) -> None:
        """Asks one node of each platform about the workload's images, and records the platforms that they lack."""
        nodes = image_platforms.nodes_to_ask(state, record)
        async with self._slots:
            found = await asyncio.gather(*(self._lacking(state, record, node_id) for node_id in nodes.values()))
        answers = {platform: image for platform, image in zip(nodes, found, strict=True) if image is not None}
        now = self._backend.state.workloads.get((record.metadata.namespace, record.metadata.name))
        if now is None or (now.created_at_ms, now.generation) != (record.created_at_ms, record.generation):
            return
        if (command := image_platforms.answered(now, answers)) is not None:
            try:
                await self._backend.store.propose(command, actor="system/images", term=term)
            except CloudlessError as error:  # the workload's wait ends anyway
                log.info("image.platforms_not_recorded", workload=record.metadata.name, cause=error.message)

    async def _lacking(self, state: State, record: WorkloadRecord, node_id: str) -> str | None:
        """Returns the first image that lacks the node's platform, "" if none does, or None if that is unknown."""
        is_known = True
        for image in image_platforms.images_of(record.spec):
            imported = imported_as(state, image, state.nodes[node_id].device.arch)
            failure = "" if imported.manifests else await self._ask(state, record, node_id, image)
            if failure == PLATFORM_MISSING or (failure and imported.architectures):
                return image
            is_known &= not failure
        return "" if is_known else None

    async def _ask(self, state: State, record: WorkloadRecord, node_id: str, image: str) -> str:
        """Asks the node to check an image's platform, and returns why it cannot confirm it, or "" if it can."""
        policies = {
            container.image_pull_policy for container in all_containers(record.spec) if container.image == image
        }
        request = pb.ResolveImageOpen(
            reference=image,
            cached=ImagePullPolicy.NEVER in policies,
            pull_secrets=pull_secrets(state, node_id, record.metadata.namespace, record.spec),
            check_platform=pb.PlatformCheck(digest=digests_of(record).get(image, "")),
        )
        try:
            async with (
                asyncio.timeout(_ANSWER_S),
                await self._backend.hub.open_channel(node_id, pb.OpenChannel(resolve_image=request)) as channel,
            ):
                async for _ in frames(channel):
                    pass
        except CloudlessError as error:
            return error.reason
        except TimeoutError:
            return "Timeout"
        return ""
