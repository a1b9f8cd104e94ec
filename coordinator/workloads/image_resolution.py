"""Asks nodes to resolve image tags to digests, and to pull those digests ahead of a rollout.

The coordinator calls no registry. A node does, with its own mirrors and credentials. It gets a workload's pull secrets
only if it already runs a replica that uses them. These functions work on any coordinator, also outside a call.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.workloads.core.assignments import may_have_secrets
from cloudless.coordinator.workloads.core.image_nodes import nodes_needing, resolvers
from cloudless.core.rules.image import is_digest, pinnable_tags, pull_policy
from cloudless.core.spec import ImagePullPolicy, WorkloadSpec, all_containers
from cloudless.errors import CloudlessError, Unavailable
from cloudless.workflow.engine.model import builtin

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend

_CACHE_S: Final = 3.0  # for the answers from nodes' caches
_REGISTRY_S: Final = 5.0  # for a tag that no node has cached; its first replica can still resolve it
_FRESH_S: Final = 15.0
_REGISTRY_NODES_MAX: Final = 3
_AT_ONCE: Final = 8  # tags being resolved, or pulls on one node
PULL_S: Final = 3600.0


@dataclass(frozen=True, slots=True)
class PullReport:
    """Reports the progress of one pull. The last report has `done`, and `failed` if the node did not get the image."""

    node_id: str
    reference: str
    message: str
    done: bool = False
    failed: bool = False


async def resolve_images(
    backend: Backend,
    namespace: str,
    specs: Iterable[WorkloadSpec],
    *,
    fresh: bool,
    only: Collection[str] | None = None,
    timeout_s: float | None = None,
    on_missing: Callable[[str], None] = lambda _: None,
) -> tuple[dict[str, str], dict[str, str]]:
    """Returns the digest of each tag of the specs, and the problem of each unresolved tag, both by reference.

    Without `fresh`, a digest that a node has cached wins, and the registry is asked only for other tags. With `fresh`,
    only the registry counts. An imported image has neither a digest nor a problem. `only` selects tags.
    Returns within `timeout_s`, by default 15 s with `fresh` and 8 s without. `on_missing` gets each tag that its
    registry does not have.
    """
    wanted = {tag: spec for spec in specs for tag in pinnable_tags(spec) if tag != builtin.IMAGE}
    if only is not None:
        wanted = {tag: spec for tag, spec in wanted.items() if tag in only}
    timeout_s = timeout_s or (_FRESH_S if fresh else _CACHE_S + _REGISTRY_S)
    digests: dict[str, str] = {}
    problems = dict.fromkeys(wanted, "no node or registry answered in time")
    slots = asyncio.Semaphore(_AT_ONCE)

    async def resolve(tag: str, spec: WorkloadSpec) -> None:
        """Resolves one tag, and records its digest or the problem."""
        try:
            async with slots:
                digest = await _resolve(backend, namespace, spec, tag, fresh=fresh)
        except CloudlessError as error:
            problems[tag] = error.message
            # Some registries hide a private image from a node that has not got the pull secrets yet.
            if error.reason == "ImageNotFound" and not spec.image_pull_secrets:
                on_missing(tag)
            return
        del problems[tag]
        if is_digest(digest):
            digests[tag] = digest

    try:
        async with asyncio.timeout(timeout_s), asyncio.TaskGroup() as group:
            for tag, spec in wanted.items():
                group.create_task(resolve(tag, spec))
    except TimeoutError:
        pass
    return digests, problems


async def current_images(backend: Backend, namespace: str, specs: Collection[WorkloadSpec]) -> dict[str, str]:
    """Returns, by tag, the digest that a new replica would run, or for an imported image those of its configurations.
    It lacks the tags that no node resolves in time."""
    always = {
        container.image
        for spec in specs
        for container in all_containers(spec)
        if pull_policy(container) is ImagePullPolicy.ALWAYS
    }
    tags = {tag for spec in specs for tag in pinnable_tags(spec)}
    (newest, _), (cached, _) = await asyncio.gather(
        resolve_images(backend, namespace, specs, fresh=True, only=always, timeout_s=_REGISTRY_S),
        resolve_images(backend, namespace, specs, fresh=False, only=tags - always),
    )
    imported = {
        tag: " ".join(digest for platform in image.platforms for digest in platform.configs)
        for tag in tags
        if (image := backend.state.table(ImportedImage).get(("", str(image_name(tag)))))
    }
    return cached | imported | newest


async def _resolve(backend: Backend, namespace: str, spec: WorkloadSpec, tag: str, *, fresh: bool) -> str:
    """Asks nodes for a tag's digest, which is "" for an imported image. Raises the first node's error if none
    answers."""
    state, connected = backend.state, backend.hub.connected()
    nodes = resolvers(state, namespace, spec, tag, among=connected)

    async def ask(node_id: str, *, cached: bool) -> str:
        secrets = pull_secrets(state, node_id, namespace, spec)
        request = pb.ResolveImageOpen(reference=tag, cached=cached, pull_secrets=secrets)
        async with await backend.hub.open_channel(node_id, pb.OpenChannel(resolve_image=request)) as channel:
            return "".join([frame.image.digest async for frame in frames(channel)])

    if not fresh and nodes:
        answers = [asyncio.ensure_future(asyncio.wait_for(ask(node_id, cached=True), _CACHE_S)) for node_id in nodes]
        try:
            for answer in answers:  # in order of preference
                try:
                    return await answer
                except CloudlessError, TimeoutError:
                    continue
        finally:
            for answer in answers:
                answer.cancel()
            await asyncio.gather(*answers, return_exceptions=True)
    errors: list[CloudlessError] = []
    for node_id in nodes[:_REGISTRY_NODES_MAX]:  # nodes differ in their networks and credentials
        try:
            return await ask(node_id, cached=False)
        except CloudlessError as error:
            errors.append(error)
    raise errors[0] if errors else Unavailable("no ready node with a current agent can run it", reason="NoNode")


async def pull_images(
    backend: Backend,
    namespace: str,
    specs: Mapping[str, WorkloadSpec],
    digests: Mapping[str, str],
    *,
    report: Callable[[PullReport], None] = lambda _: None,
    timeout_s: float = PULL_S,
) -> dict[str, str]:
    """Pulls the digests onto the nodes that will need them, and waits. `specs` is keyed by workload name.

    Returns the problem of each reference that a node did not get; empty if all did. Idempotent and cancellable: a
    repeated pull resumes. A node that has a digest answers without its registry.
    """
    state, connected = backend.state, backend.hub.connected()
    pulls = {
        (node_id, tag): spec
        for name, spec in specs.items()
        for tag in pinnable_tags(spec)
        if tag in digests
        for node_id in nodes_needing(state, namespace, name, spec, among=connected)
    }
    slots = {node_id: asyncio.Semaphore(_AT_ONCE) for node_id, _ in pulls}
    problems: dict[str, str] = {}

    async def pull(node_id: str, tag: str, spec: WorkloadSpec) -> None:
        """Has the node pull the tag's digest, reports progress, and records any problem."""
        secrets = pull_secrets(state, node_id, namespace, spec)
        request = pb.OpenChannel(pull_image=pb.PullImageOpen(reference=tag, digest=digests[tag], pull_secrets=secrets))
        try:
            async with (
                asyncio.timeout(timeout_s),
                slots[node_id],
                await backend.hub.open_channel(node_id, request) as channel,
            ):
                async for frame in frames(channel):
                    if frame.HasField("pulling"):
                        report(PullReport(node_id, tag, frame.pulling.message))
        except (CloudlessError, TimeoutError) as error:
            why = error.message if isinstance(error, CloudlessError) else f"the pull took more than {timeout_s:.0f} s"
            problems[tag] = f"node {node_id}: {why}"
            report(PullReport(node_id, tag, why, done=True, failed=True))
        else:
            report(PullReport(node_id, tag, "Pulled", done=True))

    async with asyncio.TaskGroup() as group:
        for (node_id, tag), spec in pulls.items():
            group.create_task(pull(node_id, tag, spec))
    return problems


def pull_secrets(state: State, node_id: str, namespace: str, spec: WorkloadSpec) -> pb.PullSecretNames | None:
    """Returns the names of the spec's pull secrets for a request, or None if it has none or the node may not get
    them."""
    names = [secret.name for secret in spec.image_pull_secrets]
    if not names or not may_have_secrets(state, node_id, namespace=namespace, names=names):
        return None
    return pb.PullSecretNames(namespace=namespace, names=names)
