"""Orders the sources of a pull: mirrors, the registry, other nodes, then the registry again with more tolerance.

An imported image comes only from other nodes. Otherwise only a registry resolves a tag. Content with a known digest may
come from any source, unless the registry responds and denies it to the caller; that denial is final.
"""

from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final

from cloudless.agent.images.peers import NO_NEIGHBOUR, Neighbours, Transfer
from cloudless.agent.images.progress import MIRROR, NEIGHBOUR, REGISTRY, Progress
from cloudless.agent.images.reference import Reference
from cloudless.agent.images.registries.registry import ELSEWHERE, MISMATCH, Document, Registry, mismatch
from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.registries.transport import UNAVAILABLE
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

_OTHER_NODES: Final = None
# Registry failures after which other sources are tried: it is unreachable or slow, or sent the wrong data.
_NO_ANSWER: Final = (UNAVAILABLE, MISMATCH)


class Sources:
    """Fetches each part of an image from the first source that has it. Event loop only."""

    def __init__(self, registry: Registry, neighbours: Neighbours) -> None:
        self._registry = registry
        self._neighbours = neighbours

    async def manifest(self, reference: Reference, digest: str, progress: Progress) -> Document:
        """Fetches the manifest or index with this digest, or for the reference's tag if `digest` is empty. Raises as
        `Registry.manifest` does."""
        return await self._either(
            reference,
            digest,
            lambda fail_fast: self._registry.manifest(reference, digest, fail_fast=fail_fast),
            lambda data: Document(digest, "", data),
            progress,
        )

    async def small_blob(self, reference: Reference, digest: str, *, size: int, progress: Progress) -> bytes:
        """Fetches and verifies a document that a manifest names. Raises as `Registry.small_blob` does."""
        if reference.imported and digest not in reference.imported:
            raise mismatch(f"the manifest {reference.digest} does not describe the archive that was imported")
        return await self._either(
            reference,
            digest,
            lambda fail_fast: self._registry.small_blob(reference, digest=digest, size=size, fail_fast=fail_fast),
            lambda data: data,
            progress,
        )

    def route(self, reference: Reference, digest: str, *, size: int, progress: Progress) -> LayerSources:
        return LayerSources(self._registry, self._neighbours, reference, digest, size=size, progress=progress)

    async def _either[T](
        self,
        reference: Reference,
        digest: str,
        ask: Callable[[bool], Awaitable[T]],
        from_bytes: Callable[[bytes], T],
        progress: Progress,
    ) -> T:
        """Fetches a document from the registry with `ask`, whose argument is `fail_fast`, or else from other nodes."""
        if reference.imported:
            if (data := await self._neighbours.document(reference, digest, progress)) is None:
                raise FailedPrecondition("no node that has it is serving images", reason=NO_NEIGHBOUR)
            return from_bytes(data)
        if not self._neighbours.reachable:
            return await ask(False)
        if not digest:
            try:
                return await ask(False)
            except Unavailable as error:
                remedy = (
                    error.remedy or "reference the image by digest, so that another node that has it can provide it"
                )
                raise type(error)(error.message, reason=error.reason, remedy=remedy) from None
        try:
            return await ask(True)
        except CloudlessError as error:
            if error.reason not in _NO_ANSWER:
                raise
            refused = error.copy()
        data = await self._neighbours.document(reference, digest, progress)
        if data is not None:
            return from_bytes(data)
        if not isinstance(refused, Unavailable):
            raise _also_not_on_nodes(refused)
        try:
            return await ask(False)
        except CloudlessError as error:
            raise _also_not_on_nodes(error) from None


@dataclass(eq=False)
class LayerSources:
    """Steps through the sources of one layer. `pieces` reads from the current source; after a failure, `advance` moves
    to the next."""

    registry: Registry
    neighbours: Neighbours
    reference: Reference
    digest: str
    _: KW_ONLY
    size: int
    progress: Progress

    def __post_init__(self) -> None:
        """Queues the layer's sources in order; an imported image comes only from other nodes."""
        self._refused: CloudlessError | None = None  # the registry's own error
        self._asked_nodes = False
        self._transfer = Transfer(
            self.neighbours, self.reference, digest=self.digest, size=self.size, progress=self.progress
        )
        self._steps: deque[Host | None] = deque()
        if self.reference.imported:
            self._steps.append(_OTHER_NODES)
            return
        *mirrors, own = self.registry.hosts(self.reference)
        self._steps.extend(mirrors)
        if self.neighbours.reachable:
            if self.registry.unreachable_error(own) is None:
                self._steps.append(own)
            self._steps.append(_OTHER_NODES)
        self._steps.append(own)

    @property
    def kind(self) -> str:
        """Returns the kind of the current source: another node, a mirror or the registry."""
        host = self._steps[0]
        if host is _OTHER_NODES:
            return NEIGHBOUR
        return MIRROR if host.mirrors else REGISTRY

    def pieces(self, offset: int) -> AsyncGenerator[bytes]:
        """Yields the bytes from `offset` from the current source, in chunks of at most 1 MiB."""
        host = self._steps[0]
        if host is _OTHER_NODES:
            return self._transfer.pieces(offset)
        fail_fast = len(self._steps) > 1
        return self.registry.blob(
            self.reference, host, digest=self.digest, size=self.size, offset=offset, fail_fast=fail_fast
        )

    def advance(self, error: CloudlessError, *, continued: bool) -> bool:
        """Moves on after a failure, and returns whether there is a source to try. `continued` means that the attempt
        resumed earlier data, which may have been corrupt and is now discarded."""
        host = self._steps[0]
        if error.reason not in (*ELSEWHERE, NO_NEIGHBOUR):
            self._refused = None  # the source did not cause this failure
            return False
        if host is _OTHER_NODES:
            self._asked_nodes = True
            if error.reason == MISMATCH:
                self._transfer.refuse()
                return True
            self._steps.popleft()
            return bool(self._steps) and (self._refused is None or isinstance(self._refused, Unavailable))
        if error.reason == MISMATCH and continued:
            return True
        self._steps.popleft()
        if host.mirrors:
            return self.registry.skip_mirror(host, self.reference, error)
        self._refused = error
        if error.reason == UNAVAILABLE:
            self.registry.mark_unreachable(host, error)
        return bool(self._steps) and error.reason in _NO_ANSWER

    def arrived(self) -> None:
        """Records that the layer is complete and verified."""
        self.progress.from_nodes |= self._transfer.senders

    def verdict(self, error: CloudlessError) -> CloudlessError:
        """Returns the error for a layer that no source provides: the registry's, if there is one."""
        if self._refused is None:
            return error
        return _also_not_on_nodes(self._refused) if self._asked_nodes else self._refused


def _also_not_on_nodes(error: CloudlessError) -> CloudlessError:
    """Returns the registry's error, extended to say that other nodes were asked too."""
    return type(error)(f"{error.message}; no other node can provide it", reason=error.reason, remedy=error.remedy)
