"""Provides the digest that a workload's tag is pinned to, and resolves tags for the coordinator.

A pinned digest that is cached needs no registry. An imported image is never pinned: archives for different platforms
share no digest, and importing one again is meant to replace it.
"""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import Final, Protocol, runtime_checkable

from cloudless.agent.images import reference as references
from cloudless.agent.images.missed_imports import MissedImports
from cloudless.agent.images.platform_check import check_at_registry
from cloudless.agent.images.pull_policy import MISSING, ImageManager, Store
from cloudless.agent.images.pulls import Tell
from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries.login import UNAUTHORIZED
from cloudless.agent.images.registries.registry import NOT_FOUND
from cloudless.agent.images.registries.transport import UNAVAILABLE
from cloudless.agent.images.this_platform import this_platform
from cloudless.core.model import SignatureDemand
from cloudless.core.rules.image import is_pinnable, pull_policy
from cloudless.core.spec import Container, ImagePullPolicy
from cloudless.errors import CloudlessError, FailedPrecondition

# A node does not know whether it pulls for the current revision or for a rollback.
_PINNED: Final = (
    "this revision is pinned to that digest: push it again, or choose another revision; for the current one, "
    "`cloudlessctl rollout restart`, or `app update` for an app, resolves the tag again"
)
_RESOLVE_S: Final = 10.0


class Origin(StrEnum):
    PULLED = "pulled"
    IMPORTED = "imported"
    UNKNOWN = ""  # absent, or stored by an older agent or another program

    @classmethod
    def of(cls, fetched: Reference) -> Origin:
        return cls.IMPORTED if fetched.imported else cls.PULLED


class OriginStore(Store, Protocol):
    async def origin(self, reference: str) -> Origin: ...

    async def move_tag(self, tag: str, *, to: str) -> None: ...


@runtime_checkable
class PinsTags(Protocol):
    """Describes a runtime whose image tags can be pinned to digests. Both methods raise CloudlessError."""

    async def resolve_tag(self, reference: str, *, cached: bool, secrets: PullSecrets | None) -> str:
        """Returns the tag's digest for all platforms, from the local images or else from the registry; "" if it is
        imported."""
        ...

    async def pull_digest(self, reference: str, digest: str, *, tell: Tell, secrets: PullSecrets | None) -> None:
        """Makes `digest` the image of the tag `reference`, and pulls it unless it is cached."""
        ...


def pinning(runtime: object) -> PinsTags:
    """Returns the runtime if it can pin tags. Raises FailedPrecondition otherwise."""
    if not isinstance(runtime, PinsTags):
        raise FailedPrecondition("this node has no runtime that stores images", reason="RuntimeUnavailable")
    return runtime


@dataclass(frozen=True, slots=True)
class Pins:
    """Prepares and resolves images with pinned tags. `digest` is what a container's tag is pinned to, or "" if it is
    not pinned yet. Event loop only."""

    store: OriginStore
    manager: ImageManager
    missed: MissedImports

    async def prepare(
        self,
        container: Container,
        digest: str,
        *,
        tell: Tell,
        secrets: PullSecrets | None = None,
        demands: Sequence[SignatureDemand] = (),
        ran: str = "",
    ) -> str:
        """Ensures that the image is present and signed, like `ImageManager.prepare`. The pull policy applies only while
        there is no digest."""
        if not await self._applies(container, digest):
            by_policy = partial(self.manager.prepare, container, tell=tell, secrets=secrets, demands=demands, ran=ran)
            return await self._unpinned(container, by_policy, tell)
        name, note = container.image, ""
        if not await self.store.present(_by_digest(name, digest)):
            await self.manager.trust.verify(name, digest, demands, secrets=secrets)  # before downloading anything
            note = await self._fetch(name, digest, tell, secrets)
        local = await self.local_name(container, digest)
        if demands and await self.store.manifest_digest(local) != ran:
            await self.manager.trust.verify(name, await self.store.target(local), demands, secrets=secrets)
        return note

    async def _unpinned(self, container: Container, by_policy: Callable[[], Awaitable[str]], tell: Tell) -> str:
        """Prepares an unpinned image with the same result as on a node that got the latest import. With `Always`, a
        registry's answer takes precedence."""
        name = container.image
        present = await self.store.present(name)
        if present and await self.store.origin(name) is not Origin.IMPORTED:
            return await by_policy()
        if not present and pull_policy(container) is ImagePullPolicy.ALWAYS:
            try:
                return await by_policy()
            except CloudlessError as error:
                if error.reason != UNAVAILABLE or not (note := await self.missed.fetch(name, tell=tell)):
                    raise
            return await by_policy() or note
        try:
            note = await self.missed.fetch(name, tell=tell)
        except CloudlessError as missed:
            if present:
                await by_policy()
                return f"started from an earlier import: {missed.message}"
            try:
                return await by_policy()
            except CloudlessError as error:
                if error.reason not in (MISSING, UNAVAILABLE, NOT_FOUND, UNAUTHORIZED):
                    raise
                also = "" if error.reason == MISSING else f"; also, {error.message}"
                raise type(missed)(missed.message + also, reason=missed.reason, remedy=missed.remedy) from None
        return await by_policy() or note

    async def local_name(self, container: Container, digest: str) -> str:
        """Returns the name of the stored image to start."""
        if await self._applies(container, digest) and await self.store.target(_by_digest(container.image, digest)):
            return _by_digest(container.image, digest)
        return container.image

    async def to_report(self, name: str, target: str, digest: str) -> str:
        """Returns the digest to report for a container that runs `target` of the stored image `name`. Returns "" if the
        image is this node's own: the coordinator would keep replacing the replica for deviating."""
        if target == digest:
            return target
        origin = await self.store.origin(name)
        return target if origin is Origin.PULLED or (origin is Origin.UNKNOWN and not digest) else ""

    async def resolve(self, name: str, *, cached: bool, secrets: PullSecrets | None) -> str:
        """Returns the tag's digest here or at its registry, or "" if it is imported. Raises CloudlessError."""
        if await self.store.origin(name) is Origin.IMPORTED:
            return ""
        if cached:
            if digest := await self.store.target(name):
                return digest
            raise FailedPrecondition(f"the image {name} is not on this node", reason=MISSING)
        reference, registry = dataclasses.replace(references.parse(name), secrets=secrets), self.manager.registry
        try:
            async with asyncio.timeout(_RESOLVE_S):
                return await registry.digest(reference) or (await registry.manifest(reference, fail_fast=True)).digest
        except TimeoutError:
            message = f"the registry {reference.registry} did not respond within {_RESOLVE_S:.0f} s"
            raise FailedPrecondition(message, reason=UNAVAILABLE) from None

    async def check_platform(self, name: str, digest: str, *, cached: bool, secrets: PullSecrets | None) -> None:
        """Raises FailedPrecondition(PlatformMissing) if a start would, and another CloudlessError if that is unknown.
        `cached`: no registry is asked."""
        if await self.store.present(name) or (digest and await self.store.present(_by_digest(name, digest))):
            return
        if cached:
            raise FailedPrecondition(f"the image {name} is not on this node", reason=MISSING)
        reference = references.parse(_by_digest(name, digest) if digest else name)
        await check_at_registry(self.manager.registry, dataclasses.replace(reference, secrets=secrets), this_platform())

    async def pull(self, name: str, digest: str, *, tell: Tell, secrets: PullSecrets | None) -> None:
        """Makes the digest the image of the tag, and pulls it unless it is cached. Raises CloudlessError."""
        if not await self.store.present(_by_digest(name, digest)):
            await self.manager.pulls.get(_pinned(name, digest, secrets), tell=tell, every_s=1.0, backs_off=False)
        elif await self.store.origin(name) is Origin.PULLED:
            await self.store.move_tag(name, to=_by_digest(name, digest))

    async def _applies(self, container: Container, digest: str) -> bool:
        """Returns whether the pinned digest decides the container's image. It does not for an imported one, unless the
        policy is `Always`."""
        if not digest or not is_pinnable(container):
            return False
        always = pull_policy(container) is ImagePullPolicy.ALWAYS
        return always or await self.store.origin(container.image) is not Origin.IMPORTED

    async def _fetch(self, name: str, digest: str, tell: Tell, secrets: PullSecrets | None) -> str:
        """Pulls an image at its pinned digest, or falls back to the node's own; returns a note for users."""
        has_own = await self.store.origin(name) is not Origin.PULLED and await self.store.present(name)
        try:
            image = await self.manager.pulls.get(_pinned(name, digest, secrets), tell=tell, backs_off=not has_own)
        except CloudlessError as error:
            if has_own:  # it may have been imported, for a platform that the digest does not cover
                return f"started from this node's own {name}, not from the revision's digest: {error.message}"
            if error.reason != NOT_FOUND:
                raise
            raise type(error)(f"{error.message}; {_PINNED}", reason=NOT_FOUND) from None
        return f"layers of its image came from node {', '.join(image.from_nodes)}" if image.from_nodes else ""


def _by_digest(name: str, digest: str) -> str:
    return str(dataclasses.replace(references.parse(name), tag="", digest=digest))


def _pinned(name: str, digest: str, secrets: PullSecrets | None) -> Reference:
    """Returns the reference of a name pinned to a digest, whose pull also moves the tag."""
    return dataclasses.replace(references.parse(f"{references.parse(name)}@{digest}"), secrets=secrets, moves_tag=True)
