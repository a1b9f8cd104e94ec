"""Frees disk space by removing unused images, least recently used first."""

from collections.abc import Callable, Sequence

import structlog
from prometheus_client import Counter

from cloudless.agent.images.reference import Reference
from cloudless.agent.runtime.containerd.api import images_pb2, leases_pb2
from cloudless.agent.runtime.containerd.client import TASK_TIMEOUT_S, Client
from cloudless.agent.runtime.containerd.image_store.images import PINNED, ImageStore, reference_candidates, used_at_ms
from cloudless.agent.runtime.containerd.image_store.pull import PULL_LEASES, lease_name
from cloudless.agent.runtime_api import Image
from cloudless.errors import NotFound

log = structlog.get_logger(__name__)
REMOVED = Counter("cloudless_images_removed_total", "Images removed because nothing used them.")


class Pruner:
    """Removes unused images. Event loop only."""

    def __init__(self, client: Client, store: ImageStore) -> None:
        self._client = client
        self._store = store

    async def prune(
        self,
        keep: frozenset[str],
        pulling: Callable[[], frozenset[Reference]],
        *,
        used_before_ms: int,
        enough: Callable[[], bool] | None = None,
    ) -> Sequence[Image]:
        """Removes unused images and returns them. Content that only they referenced is deleted before this returns.
        Leftovers of abandoned pulls are removed first.

        `keep` has names as written in specs, `used_before_ms` is wall clock, and `pulling` returns the current pulls.
        This can take minutes on a slow disk; an image that is needed meanwhile is kept.
        """
        await self.drop_leftovers(pulling)
        with self._store.noting_wanted() as wanted:
            kept = {name for reference in keep for name in reference_candidates(reference)}
            answer = await self._client.call(self._client.images.List, images_pb2.ListImagesRequest())
            ages = {image.name: used_at_ms(image.labels) for image in answer.images if PINNED not in image.labels}
            sizes = {image.reference: image for image in await self._store.list()}
            digests = {ref.partition("@")[2] for ref in keep if "@" in ref}  # NAME@DIGEST may be stored under a tag
            kept |= {name for name, image in sizes.items() if image.digest in digests}
            kept |= {image.name for image in answer.images if image.target.digest in digests}
            removed: list[Image] = []
            now_ms = self._store.now_ms()
            for name in sorted(ages, key=lambda name: (ages[name], name)):
                if name in kept or used_before_ms < ages[name] <= now_ms:  # a future time means a wrong clock
                    continue
                if enough is not None and enough():
                    break
                try:
                    if await self._used_since(name, ages[name]) or name in {
                        *wanted,
                        *(pull.stored_name for pull in pulling()),
                    }:
                        continue
                    await self._client.call(
                        self._client.images.Delete,
                        images_pb2.DeleteImageRequest(name=name, sync=True),
                        timeout=TASK_TIMEOUT_S,
                    )
                except NotFound:
                    continue
                REMOVED.inc()
                log.info("image.removed", image=name, used_at_ms=ages[name])
                removed.append(sizes.get(name, Image(name, "", 0)))
        return removed

    async def _used_since(self, name: str, used_at: int) -> bool:
        """Returns whether the image was used, pulled or pinned since it was listed. Raises NotFound."""
        answer = await self._client.call(self._client.images.Get, images_pb2.GetImageRequest(name=name))
        return PINNED in answer.image.labels or used_at_ms(answer.image.labels) != used_at

    async def drop_leftovers(self, pulling: Callable[[], frozenset[Reference]]) -> None:
        """Removes the leftovers of abandoned pulls."""
        answer = await self._client.call(self._client.leases.List, leases_pb2.ListRequest())
        for lease in answer.leases:
            if lease.id.startswith(PULL_LEASES) and lease.id not in map(lease_name, pulling()):
                await self._client.drop_lease(lease.id)
        await self._store.sweep()
