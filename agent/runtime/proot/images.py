"""Provides the images of the proot runtime: by the pull policy, the pinned digests and the signatures of containers."""

import asyncio
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cloudless.agent.images.builtin_images import PROGRAMS, BuiltinImage
from cloudless.agent.images.documents import BadDocument
from cloudless.agent.images.missed_imports import MissedImports
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.pins import Pins
from cloudless.agent.images.pull_policy import ImageManager
from cloudless.agent.images.pulls import Pulls, Tell
from cloudless.agent.images.reference import PullSecrets
from cloudless.agent.images.registries import manifest_cache
from cloudless.agent.images.registries.credentials import AskSecrets
from cloudless.agent.images.registries.registry import Registry
from cloudless.agent.images.sources import Sources
from cloudless.agent.images.this_platform import this_platform
from cloudless.agent.images.trust import SignatureVerifier
from cloudless.agent.runtime.process.state import delete
from cloudless.agent.runtime.proot.pull import Puller
from cloudless.agent.runtime.proot.store import ImageStore
from cloudless.agent.runtime.proot.unpack import unpack
from cloudless.agent.runtime_api import Sandbox
from cloudless.config import RegistriesConfig
from cloudless.core.spec import Container
from cloudless.errors import FailedPrecondition


@dataclass(frozen=True, slots=True)
class Unpacked:
    """Describes a copy of an image, for one start. `digest` and `tag_digest` are as in `ContainerView`."""

    root: Path
    name: str
    digest: str
    tag_digest: str
    config: Mapping[str, Any]


class Images:
    """Pulls and unpacks images. Event loop only. `directory` holds the store, and `spool` the archives of built-in
    images while they are made."""

    def __init__(
        self,
        directory: Path,
        registries: RegistriesConfig,
        *,
        spool: Path,
        now_ms: Callable[[], int],
        neighbours: Neighbours,
        ask_secrets: AskSecrets | None = None,
    ) -> None:
        store = self.store = ImageStore(directory, now_ms=now_ms)
        cache = manifest_cache.ManifestCache(directory / manifest_cache.DIRECTORY)
        registry = Registry(registries, ask_secrets=ask_secrets, cache=cache)
        pulls = Pulls(
            Puller(store, Sources(registry, neighbours)).pull,
            at_once=registries.pulls_at_once,
            credentials_changed=registry.credentials_changed,
        )
        self.manager = ImageManager(store, registry, pulls, SignatureVerifier(store, registry))
        self.pins = Pins(store, self.manager, MissedImports(store, pulls, neighbours))
        architecture = this_platform().architecture
        self._builtin = {
            program.image: BuiltinImage(
                program, spool, architecture=architecture, import_archive=store.import_archive, target=store.target
            )
            for program in PROGRAMS
        }
        self._unpacking = asyncio.Lock()  # it holds the interpreter's lock, so several would only stall the agent

    async def open(self) -> None:
        await asyncio.to_thread(self.store.load)

    async def close(self) -> None:
        await self.manager.close()

    async def prepare(self, sandbox: Sandbox, container: Container, *, tell: Tell, ran: str = "") -> str:
        """Makes the container's image available, building it if it is built in. Returns the result of
        `Pins.prepare`."""
        if builtin := self._builtin.get(container.image):
            await builtin.ensure(tell)
        digest, secrets = (
            sandbox.image_digests.get(container.image, ""),
            PullSecrets.of(sandbox.namespace, sandbox.spec),
        )
        self.manager.pulls.note_replica(sandbox.replica_id, container.image)
        return await self.pins.prepare(
            container, digest, tell=tell, secrets=secrets, demands=sandbox.signatures, ran=ran
        )

    async def local_name(self, sandbox: Sandbox, container: Container) -> str:
        return await self.pins.local_name(container, sandbox.image_digests.get(container.image, ""))

    async def unpack(self, sandbox: Sandbox, container: Container, root: Path) -> Unpacked:
        """Unpacks the container's image into `root`. Call right after `prepare`, so that the verified image is the one
        that runs. Raises as `unpack.unpack` does, and FailedPrecondition (ImageMissing)."""
        name = await self.local_name(sandbox, container)
        image, abandoned = self.store.get(name), threading.Event()
        reported = await self.pins.to_report(name, image.target, sandbox.image_digests.get(container.image, ""))

        def work() -> Mapping[str, Any]:
            """Unpacks the layers, and returns the image's config. Deletes the result if the caller was cancelled."""
            try:
                config, layers = self.store.contents(image)
            except (OSError, BadDocument) as error:
                raise FailedPrecondition(f"the image {name} is damaged: {error}", reason="ImageMissing") from None
            unpack(layers, root, wanted=lambda: not abandoned.is_set())
            if abandoned.is_set():
                delete(root)
            return config

        try:
            with self.store.holding(image.blobs):
                await self.store.touch(name)
                async with self._unpacking:
                    return Unpacked(root, name, image.manifest, reported, await asyncio.to_thread(work))
        except asyncio.CancelledError:
            abandoned.set()
            raise
