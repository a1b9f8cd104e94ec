"""Manages this device's images: pulls them from registries and peers, verifies, serves and prunes them."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.images.builtin_images import PROGRAMS, BuiltinImage
from cloudless.agent.images.missed_imports import MissedImports
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.pins import Pins
from cloudless.agent.images.pull_policy import ImageManager
from cloudless.agent.images.pulls import DISK_FULL, Pulls
from cloudless.agent.images.reference import Reference
from cloudless.agent.images.registries.credentials import AskSecrets
from cloudless.agent.images.registries.manifest_cache import ManifestCache
from cloudless.agent.images.registries.registry import Registry
from cloudless.agent.images.sources import Sources
from cloudless.agent.images.trust import SignatureVerifier
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.image_store.blob_export import BlobExporter
from cloudless.agent.runtime.containerd.image_store.images import ImageStore, this_platform
from cloudless.agent.runtime.containerd.image_store.pruning import Pruner
from cloudless.agent.runtime.containerd.image_store.pull import Puller
from cloudless.agent.runtime_api import Image
from cloudless.config import RegistriesConfig
from cloudless.errors import ResourceExhausted

_DISK_LOW: Final = ResourceExhausted(
    "the node ran low on disk space during the pull",
    reason=DISK_FULL,
    remedy="free disk space on the node, or use another node",
)


class ImageService:
    """Bundles the image services of one containerd connection. `store` holds local images, `manager` pulls missing
    ones, and `exporter` serves them to other nodes."""

    def __init__(
        self,
        client: Client,
        store: ImageStore,
        registries: RegistriesConfig,
        *,
        ask_secrets: AskSecrets | None,
        neighbours: Neighbours,
        spool: Path,
        manifests: Path,
    ) -> None:
        self._client = client
        registry = Registry(registries, ask_secrets=ask_secrets, cache=ManifestCache(manifests))
        puller = Puller(client, store, Sources(registry, neighbours), layers_at_once=registries.layers_at_once)
        self._pulls = Pulls(
            puller.pull, at_once=registries.pulls_at_once, credentials_changed=registry.credentials_changed
        )
        self.store = store
        self.manager = ImageManager(store, registry, self._pulls, SignatureVerifier(store.signatures, registry))
        self.pins = Pins(store, self.manager, MissedImports(store, self._pulls, neighbours))
        self.exporter = BlobExporter(client)
        architecture = this_platform().architecture
        self.builtin = {
            program.image: BuiltinImage(
                program, spool, architecture=architecture, import_archive=store.import_archive, target=store.target
            )
            for program in PROGRAMS
        }

    async def prune(
        self, keep: frozenset[str], *, used_before_ms: int, enough: Callable[[], bool] | None
    ) -> Sequence[Image]:
        """Removes and returns the images that are not in `keep`, not being pulled, and last used before
        `used_before_ms`. If there are none and `enough` is False, pulls are aborted, so that no running replica is
        evicted for an image that does not fit."""
        pruner = Pruner(self._client, self.store)
        removed = await pruner.prune(keep, self._in_progress, used_before_ms=used_before_ms, enough=enough)
        if enough is not None and not removed and not enough() and await self._pulls.refuse(_DISK_LOW):
            await pruner.drop_leftovers(self._in_progress)
        return removed

    def _in_progress(self) -> frozenset[Reference]:
        """Returns the references of the images that are being pulled."""
        return self._pulls.in_progress
