"""Finds the images that no replica uses and that must not be pruned, because no registry could bring them back."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol, runtime_checkable

import structlog

from cloudless.agent.runtime_api import Runtime
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

type AskHeld = Callable[[Sequence[str]], Awaitable[Sequence[str]]]


@runtime_checkable
class KnowsOrigins(Protocol):
    async def was_pulled(self, reference: str) -> bool:
        """Returns whether the image came from a registry; False if it was imported, is absent, or is of unknown
        origin."""
        ...


async def was_pulled(runtime: object, reference: str) -> bool:
    """Returns whether the runtime tracks images' origins and reports this one as pulled."""
    return isinstance(runtime, KnowsOrigins) and await runtime.was_pulled(reference)


async def irreplaceable(runtime: Runtime, ask: AskHeld) -> frozenset[str]:
    """Returns the built or imported images that a kept revision or a workflow needs. If no coordinator answers, any of
    them may be needed."""
    held: Sequence[str] = [image.reference for image in await runtime.images()]
    try:
        held = await ask(held)
    except CloudlessError as error:
        log.info("image.holds_unknown", cause=error.message)
    # A built image is pulled from other nodes, which may leave.
    return frozenset(
        [name for name in held if name.startswith(f"{BUILT_REGISTRY}/") or not await was_pulled(runtime, name)]
    )
