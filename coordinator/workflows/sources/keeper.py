"""Keeps each built or imported image of a workflow on several nodes. Runs on the leader."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.image.held_images import jobs_of
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workflows.core import image_copies
from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes, matching_nodes
from cloudless.core.model import NodeState
from cloudless.core.rules import defaults
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.spec import Metadata, WorkloadSpec, all_containers
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend

log = structlog.get_logger(__name__)

PERIOD_S: Final = 5.0
AGAIN_S: Final = 300.0  # until a node is asked again, or tries again to fetch an image
_SILENT_S: Final = 60.0  # the same, if a node has not answered
_ANSWER_S: Final = 20.0
_FETCH_S: Final = 3600.0  # a fetch that is repeated resumes
_ASKED_AT_ONCE: Final = 16
_FETCHES_AT_ONCE: Final = 2
_RECORDS_AT_ONCE: Final = 100


@dataclass(slots=True)
class _Needs:
    jobs: dict[str, tuple[str, WorkloadSpec]] = field(default_factory=dict)  # by image: a job, with its namespace
    images: dict[Key, set[str]] = field(default_factory=dict)  # by workflow


class ImageKeeper(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "workflow-images", period_s=PERIOD_S)
        self._backend = backend
        self._jobs: dict[int, Mapping[str, WorkloadSpec]] = {}  # by the uid of a version
        self._seen: tuple[object, object] | None = None  # the workflows, and the nodes
        self._due_s = 0.0
        self._lists: dict[tuple[str, int], set[str]] = {}  # by a node, and since when it is ready
        self._fetching: set[tuple[str, str]] = set()  # image and node
        self._tried_s: dict[tuple[str, str], float] = {}

    def end_term(self) -> None:
        self._seen, self._fetching, self._lists = None, set(), {}

    def on_error(self, error: CloudlessError) -> None:
        log.info("workflows.images_not_checked", cause=error.message)

    def on_bug(self, error: Exception) -> None:
        log.error("workflows.images_not_checked", exc_info=error)

    async def lead(self, term: int) -> None:
        """Surveys the image copies when needs or nodes changed, starts missing ones and records them."""
        state, now_s = self._backend.state, asyncio.get_running_loop().time()
        needs = await asyncio.to_thread(self._needs, state) if state.table(WorkflowVersion) else _Needs()
        watched = state.nodes.values() if needs.jobs else ()
        nodes = {(node.id, node.state, node.state_since_ms, node.draining) for node in watched}
        uids = {version.uid for key in needs.images if (version := current_version(state, *key))}
        seen = ((set(needs.jobs), uids), nodes)
        if seen == self._seen and now_s < self._due_s:
            return
        if self._seen is None or seen[0] != self._seen[0] or now_s >= self._due_s:  # else only changed nodes are asked
            self._lists, self._due_s = {}, now_s + AGAIN_S
        self._seen = seen
        self._tried_s = {key: at_s for key, at_s in self._tried_s.items() if now_s < at_s + AGAIN_S}
        try:
            found = await self._survey(state, needs)
            waiting = {image for image, copies in found.items() if self._replicate(state, needs, image, copies)}
            await self._record(state, needs, found, waiting)
        except CloudlessError:
            self._seen = None
            raise

    def _needs(self, state: State) -> _Needs:
        """Returns the built and imported images that current or still running versions use."""
        versions = [
            stored for stored in state.table(WorkflowVersion).values() if stored.live_runs or not stored.retired
        ]
        self._jobs = {
            version.uid: self._jobs[version.uid] if version.uid in self._jobs else jobs_of(version.spec)
            for version in versions
        }
        needs, imported = _Needs(), state.table(ImportedImage)
        for version in versions:
            for image, job in self._jobs[version.uid].items():
                if image.startswith(f"{BUILT_REGISTRY}/") or ("", str(image_name(image))) in imported:
                    needs.jobs.setdefault(image, (version.namespace, job))
                    needs.images.setdefault((version.namespace, version.name), set()).add(image)
        return needs

    async def _survey(self, state: State, needs: _Needs) -> dict[str, image_copies.Copies]:
        """Asks the ready nodes for their images, and returns the copies of each needed one."""
        ready = [
            (node.id, node.state_since_ms)
            for node in state.nodes.values()
            if node.state is NodeState.READY and needs.jobs
        ]
        slots = asyncio.Semaphore(_ASKED_AT_ONCE)
        asked = [key for key in ready if key not in self._lists]
        said = await asyncio.gather(*(self._listed(node, slots) for node, _ in asked))
        self._lists |= {key: listed for key, listed in zip(asked, said, strict=True) if listed is not None}
        lists = {key[0]: self._lists.get(key) for key in ready}
        before = {
            image: copies
            for key in needs.images
            for image, copies in image_copies.record_of(state, *key).images.items()
        }
        found = {}
        for image, (namespace, job) in needs.jobs.items():
            name = image_name(image).digest or str(image_name(image))
            answers = {node: name in listed for node, listed in lists.items() if listed is not None}
            if image in before or any(answers.values()) or (answers and len(answers) == len(ready)):
                matching = len(matching_nodes(state, Metadata("", namespace), defaults.spec_of(job)))
                found[image] = image_copies.updated(state, before.get(image), answers, matching=matching)
        if None in lists.values():
            self._due_s = min(self._due_s, asyncio.get_running_loop().time() + _SILENT_S)
        return found

    async def _listed(self, node: str, slots: asyncio.Semaphore) -> set[str] | None:
        """Returns the names and digests of a node's images, or None if it does not answer."""
        order = pb.OpenChannel(list_images=pb.ListImagesOpen())
        try:
            async with slots, asyncio.timeout(_ANSWER_S), await self._backend.hub.open_channel(node, order) as channel:
                images = [frame.image async for frame in frames(channel) if frame.HasField("image")]
        except CloudlessError, TimeoutError:
            return None
        return {name for image in images for name in (image.digest, str(image_name(image.reference)))}

    def _replicate(self, state: State, needs: _Needs, image: str, found: image_copies.Copies) -> bool:
        """Starts copies of an image to nodes that may run its job. Returns whether a copy is under way."""
        namespace, job = needs.jobs[image]
        usages = self._backend.hub.usages()
        willing = [
            candidate
            for candidate in eligible_nodes(state, Metadata("", namespace), defaults.spec_of(job))
            if (image, candidate) not in self._tried_s
            if candidate not in usages or not (usages[candidate].metered or usages[candidate].pressure)
        ]
        busy = [node for name, node in self._fetching if name == image]
        wanted = image_copies.receivers(state, found, willing, busy=busy)
        for node in wanted[: max(0, _FETCHES_AT_ONCE - len(self._fetching))]:
            self._fetching.add((image, node))
            self.spawn(self._fetch(image, node, namespace, job))
        return bool(busy or wanted)

    async def _fetch(self, image: str, node: str, namespace: str, job: WorkloadSpec) -> None:
        """Makes the node pull the image, records the attempt, and wakes the loop."""
        is_module = any(entry.module == image for entry in all_containers(job))
        container = {"name": "main", "module" if is_module else "image": image}
        request = pb.PullImageOpen(reference=image, container=container, pull_secrets={"namespace": namespace})
        try:
            async with (
                asyncio.timeout(_FETCH_S),
                await self._backend.hub.open_channel(node, pb.OpenChannel(pull_image=request)) as channel,
            ):
                async for _ in frames(channel):
                    pass
            log.info("workflows.image_copied", image=image, node=node)
        except (CloudlessError, TimeoutError) as error:
            log.warning("workflows.image_not_copied", image=image, node=node, cause=str(error))
        finally:
            # Also after a success, in case the node does not list it afterwards.
            self._tried_s[image, node] = asyncio.get_running_loop().time()
            self._fetching.discard((image, node))
            self._seen = None
            self.wake()

    async def _record(
        self, state: State, needs: _Needs, found: Mapping[str, image_copies.Copies], waiting: set[str]
    ) -> None:
        """Writes each workflow's record of image copies if it has changed, and deletes those that are no longer
        needed."""
        stored = {
            key: entry.data
            for key, entry in state.table(EngineRecord).items()
            if key[1].startswith(image_copies.PREFIX)
        }
        wanted = dict.fromkeys(stored, "")
        for (namespace, name), images in needs.images.items():
            version, before = (
                current_version(state, namespace, name),
                image_copies.record_of(state, namespace, name).images,
            )
            # The only node of a fabric is no problem, and is none while the second one fetches its copy.
            known = {
                image: image_copies.Copies(
                    found[image].nodes, found[image].is_alone or (image in waiting and before.get(image, _NEW).is_alone)
                )
                for image in sorted(images & found.keys())
            }
            record = image_copies.Record(uid=version.uid if version else 0, images=known)
            wanted[namespace, image_copies.PREFIX + name] = msgspec.json.encode(record).decode()
        changes = [(key, data) for key, data in wanted.items() if data != stored.get(key)]
        for start in range(0, len(changes), _RECORDS_AT_ONCE):

            def write(transaction: Transaction, start: int = start) -> None:
                """Writes one batch of the changed image records in the transaction."""
                for key, data in changes[start : start + _RECORDS_AT_ONCE]:
                    transaction.put_record(*key, data)

            await engine_of(self._backend).transact(write)


_NEW: Final = image_copies.Copies(is_alone=True)
