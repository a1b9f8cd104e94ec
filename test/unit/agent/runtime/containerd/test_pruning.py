"""Pruning keeps an image that is requested while other images are being removed."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.agent.images.reference import Reference, parse
from cloudless.agent.runtime.containerd.api import images_pb2, leases_pb2
from cloudless.agent.runtime.containerd.image_store.images import PINNED, USED_AT, ImageStore
from cloudless.agent.runtime.containerd.image_store.pruning import Pruner
from cloudless.agent.runtime.wasm.modules import MAGIC, Modules
from cloudless.errors import CloudlessError, NotFound

OLD, WEB = "docker.io/library/old:1", "docker.io/library/web:1"
NOW_MS = 10_000_000


class Images:
    """A fake of containerd's images, by name. `meanwhile` runs while the first one is being deleted."""

    images = SimpleNamespace(List="List", Delete="Delete", Get="Get", Update="Update")
    leases = SimpleNamespace(List="Leases")
    content = SimpleNamespace(Info="Info", Read="Read")
    snapshots = SimpleNamespace(Prepare="Prepare")
    lease = contextlib.nullcontext

    def __init__(self) -> None:
        self.here = {
            name: images_pb2.Image(name=name, labels={USED_AT: str(at)}) for at, name in enumerate((OLD, WEB), 1)
        }
        self.pulling: set[Reference] = set()
        self.meanwhile: Callable[[], Awaitable[None]] | None = None

    async def call(self, method: str, request: Any, **_: object) -> object:
        match method:
            case "Leases":
                return leases_pb2.ListResponse()
            case "List":
                return images_pb2.ListImagesResponse(images=self.here.values())
            case "Get" if request.name in self.here:
                return images_pb2.GetImageResponse(image=self.here[request.name])
            case "Update":
                self.here[request.image.name].labels.update(request.image.labels)
                return None
            case "Delete":
                if self.meanwhile is not None:
                    meanwhile, self.meanwhile = self.meanwhile, None
                    await meanwhile()
                del self.here[request.name]
                return None
        raise NotFound(method)

    def stream(self, method: str, request: object, **_: object) -> Any:
        raise NotFound(method)


async def started(images: Images, store: ImageStore) -> None:
    await store.touch(WEB, now_ms=NOW_MS)


async def resolved(images: Images, store: ImageStore) -> None:
    """Its last use was recorded minutes ago, so it is not recorded again."""
    with pytest.raises(CloudlessError):  # there is no content here
        await store.resolve("web:1")


async def pulled(images: Images, store: ImageStore) -> None:
    images.pulling.add(parse("web:1"))


async def pinned(images: Images, store: ImageStore) -> None:
    images.here[WEB].labels[PINNED] = "1"


async def nothing(images: Images, store: ImageStore) -> None:
    pass


@pytest.mark.parametrize("happens", [started, resolved, pulled, pinned, nothing])
def test_image_wanted_during_a_prune_is_kept(happens: Callable[..., Awaitable[None]]) -> None:
    async def story() -> None:
        images = Images()
        store = ImageStore(images)  # type: ignore[arg-type]
        images.meanwhile = lambda: happens(images, store)
        pruner = Pruner(images, store)  # type: ignore[arg-type]
        removed = await pruner.prune(frozenset(), lambda: frozenset(images.pulling), used_before_ms=NOW_MS)
        left = set() if happens is nothing else {WEB}
        assert set(images.here) == left
        assert {image.reference for image in removed} == {OLD, WEB} - left

    asyncio.run(story())


def test_future_last_use_does_not_protect_an_image() -> None:
    """A clock was wrong when it was used."""

    async def story() -> None:
        images = Images()
        images.here[WEB].labels[USED_AT] = str(NOW_MS + 1)
        images.here[OLD].labels[USED_AT] = str(NOW_MS)
        store = ImageStore(images, now_ms=lambda: NOW_MS)  # type: ignore[arg-type]
        pruner = Pruner(images, store)  # type: ignore[arg-type]
        await pruner.prune(frozenset(), frozenset, used_before_ms=NOW_MS - 1)
        assert set(images.here) == {OLD}

    asyncio.run(story())


@pytest.mark.parametrize(
    ("stored", "wanted"), [("web", "web:latest"), ("web:latest", "web"), ("a.b/x", "a.b/x:latest")]
)
def test_the_latest_module_is_found_with_its_tag_and_without(tmp_path: Path, stored: str, wanted: str) -> None:
    file, modules = tmp_path / "a.wasm", Modules(tmp_path / "modules")
    file.write_bytes(MAGIC)
    modules.add_pulled(file, stored, manifest="sha256:1", now_ms=NOW_MS)
    assert modules.find(wanted) == modules.find(stored)
    assert modules.prune(frozenset({wanted}), unused_for_ms=0, now_ms=lambda: NOW_MS) == []
    modules.add_pulled(file, wanted, manifest="sha256:2", now_ms=NOW_MS)
    [left] = modules.all()
    assert (left.reference, left.digest) == (wanted, "sha256:2")


def test_future_last_use_does_not_protect_a_module(tmp_path: Path) -> None:
    file, modules = tmp_path / "a.wasm", Modules(tmp_path / "modules")
    file.write_bytes(MAGIC)
    for name, at in (("a.b/old:1", NOW_MS), ("a.b/web:1", NOW_MS + 1)):
        modules.add_pulled(file, name, manifest=f"sha256:{at:064}", now_ms=at)
    [removed] = modules.prune(frozenset(), unused_for_ms=1, now_ms=lambda: NOW_MS)
    assert removed.reference == "a.b/web:1"
