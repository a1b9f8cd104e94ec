"""Ensures that a container's image is present, according to its pull policy.

`Always` resolves the reference again and pulls any changes. If the registry is unreachable, the cached image is started
and the status says so. `IfNotPresent` pulls only a missing image. `Never` does not pull.
"""

import asyncio
import dataclasses
import time
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final, Protocol

import structlog
from prometheus_client import Counter

from cloudless.agent.images import reference as references
from cloudless.agent.images.pulls import NEXT_REPORT_S, Pulls, Tell
from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries.credentials import SECRETS_UNAVAILABLE
from cloudless.agent.images.registries.login import UNAUTHORIZED
from cloudless.agent.images.registries.registry import NOT_FOUND, Registry
from cloudless.agent.images.registries.transport import UNAVAILABLE
from cloudless.agent.images.trust import SignatureVerifier
from cloudless.agent.runtime_api import Image
from cloudless.core.model import SignatureDemand
from cloudless.core.rules.image import pull_policy
from cloudless.core.spec import Container, ImagePullPolicy
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

log = structlog.get_logger(__name__)
FROM_CACHE = Counter(
    "cloudless_image_cache_starts_total", "Containers started from a cached image because the registry was unreachable."
)

MISSING: Final = "ImageMissing"
# The timeout for resolving a name at a registry when the image is already cached.
_ASK_TIMEOUT_S: Final = 5.0
# An unreachable registry is not asked about cached images for this long, so that restarts do not wait each time.
_UNREACHABLE_S: Final = 30.0
_UNREACHABLE_MAX: Final = 256


class Store(Protocol):
    """Describes the store of the node's local images."""

    async def present(self, reference: str) -> bool:
        """Returns whether the image is complete and unpacked."""
        ...

    async def target(self, reference: str) -> str:
        """Returns the digest that the name points to locally: the index's digest, if the image has an index."""
        ...

    async def manifest_digest(self, reference: str) -> str:
        """Returns the digest of the manifest for this platform."""
        ...


@dataclass(eq=False)
class ImageManager:
    """Pulls and verifies images as their containers require. Event loop only. `now_s` is monotonic."""

    store: Store
    registry: Registry
    pulls: Pulls
    trust: SignatureVerifier
    _: KW_ONLY
    now_s: Callable[[], float] = time.monotonic

    def __post_init__(self) -> None:
        self._unreachable: dict[str, tuple[float, Unavailable]] = {}  # by registry: skipped until when, and why

    async def close(self) -> None:
        await self.pulls.close()
        await self.registry.close()

    async def prepare(
        self,
        container: Container,
        *,
        tell: Tell,
        secrets: PullSecrets | None = None,
        demands: Sequence[SignatureDemand] = (),
        ran: str = "",
    ) -> str:
        """Ensures that the image (or module) is on the node and signed as required. Returns a note for users, or an
        empty string. Raises CloudlessError; a retry may succeed.

        `secrets` are the workload's pull secrets. `ran` is the digest that this container last ran. That digest is
        exempt from later signature requirements.
        """
        policy, name = pull_policy(container), container.image or container.module
        demands = [demand for demand in demands if demand.reference == name]
        note = await self._ensure_present(name, policy, demands, tell, secrets)
        if demands and await self.store.manifest_digest(name) != ran:
            ask = policy is not ImagePullPolicy.NEVER
            await self.trust.verify(name, await self.store.target(name), demands, ask=ask, secrets=secrets)
        return note

    async def verify(self, name: str, target: str, demands: Sequence[SignatureDemand]) -> None:
        """Verifies with cached signatures only that `target`, the name's digest, is signed as required. Raises
        FailedPrecondition."""
        await self.trust.verify(name, target, demands, ask=False)

    async def _ensure_present(
        self,
        name: str,
        policy: ImagePullPolicy,
        demands: Sequence[SignatureDemand],
        tell: Tell,
        secrets: PullSecrets | None,
    ) -> str:
        """Pulls the image if its policy requires it, and returns a note on its origin for users."""
        present = await self.store.present(name)
        if policy is ImagePullPolicy.NEVER or (present and policy is ImagePullPolicy.IF_NOT_PRESENT):
            if not present:
                raise FailedPrecondition(
                    f"the image {name} is not on this node, and its pull policy is Never",
                    reason=MISSING,
                    remedy=f"cloudlessctl image pull {name}, or change imagePullPolicy",
                )
            return ""
        reference = dataclasses.replace(references.parse(name), secrets=secrets)
        try:
            if present and await self._is_current(reference, name):
                return ""
            if demands and (digest := await self.registry.digest(reference)):
                await self.trust.verify(name, digest, demands, secrets=secrets)  # before downloading anything
            image = await self.pulls.get(reference, tell=tell)
        except CloudlessError as error:
            if present and error.reason in (NOT_FOUND, UNAUTHORIZED):
                # For example, an archive imported as `web`. Users see only the message of a waiting replica.
                way = "this node has a cached image with that name: to start it, set imagePullPolicy to IfNotPresent"
                raise type(error)(f"{error.message}; {way}", reason=error.reason, remedy=error.remedy) from None
            if not present or error.reason not in (UNAVAILABLE, SECRETS_UNAVAILABLE):
                raise
            FROM_CACHE.inc()
            log.warning("image.from_cache", image=name, cause=error.message)
            return f"started from this node's cache: {error.message}"
        return f"layers of its image came from node {', '.join(image.from_nodes)}" if image.from_nodes else ""

    async def pull(self, text: str, *, tell: Tell, every_s: float = NEXT_REPORT_S) -> Image:
        """Resolves the name and pulls it, even if it is cached. Raises InvalidArgument(BadReference),
        FailedPrecondition. Unavailable always refers to this node, never the registry, as a remote caller would retry
        it immediately."""
        try:
            return await self.pulls.get(references.parse(text), tell=tell, every_s=every_s, backs_off=False)
        except Unavailable as error:
            if error.reason != UNAVAILABLE:
                raise
            raise FailedPrecondition(error.message, reason=error.reason, remedy=error.remedy) from None

    async def _is_current(self, reference: Reference, text: str) -> bool:
        """Returns whether the cached image is the one that the registry resolves the name to. Raises Unavailable."""
        here = await self.store.target(text)
        if reference.digest:
            return here == reference.digest
        until_s, why = self._unreachable.get(reference.registry, (0.0, None))
        if why is not None and self.now_s() < until_s:
            raise why.copy()
        try:
            async with asyncio.timeout(_ASK_TIMEOUT_S):
                current = await self.registry.digest(reference) == here
        except TimeoutError:
            error = Unavailable(
                f"the registry {reference.registry} did not respond within {_ASK_TIMEOUT_S:.0f} s", reason=UNAVAILABLE
            )
            raise self._mark_unreachable(reference, error) from None
        except Unavailable as error:
            raise self._mark_unreachable(reference, error) from None
        self._unreachable.pop(reference.registry, None)
        return current

    def _mark_unreachable(self, reference: Reference, error: Unavailable) -> Unavailable:
        """Remembers the registry as unreachable for a while, and returns the error."""
        if len(self._unreachable) >= _UNREACHABLE_MAX:
            self._unreachable.clear()
        away = Unavailable(error.message, reason=error.reason, remedy=error.remedy)
        self._unreachable[reference.registry] = (self.now_s() + _UNREACHABLE_S, away)
        return error
