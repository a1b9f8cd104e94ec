"""A registry, and the images that each device has pulled from it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime_api import Image
from cloudless.errors import FailedPrecondition

Program = Callable[[dict[str, Path]], bool]
"""What a container does at its start with its volumes, which it gets by mount path. Returns whether it then serves."""

ONE_SHOT: Final = "registry.test/one-shot:1"  # its containers exit with status 0
_PULL_S: Final = 1.0


class Registry:
    def __init__(self) -> None:
        self.is_up = True
        self.has_clients = False  # a program that fails accepts a connection first
        self.programs: dict[str, Program] = {}  # by digest
        self._tags: dict[str, str] = {}

    def push(self, tag: str, program: Program) -> str:
        digest = self._tags[tag] = f"sha256:{len(self.programs) + 1:064x}"
        self.programs[digest] = program
        return digest

    def digest(self, tag: str) -> str:
        if not self.is_up:
            raise FailedPrecondition("the registry does not answer", reason="RegistryUnavailable")
        if tag not in self._tags:
            raise FailedPrecondition(f"the registry has no {tag}", reason="ImageNotFound")
        return self._tags[tag]


class ImageStore:
    """Of one device. As on a real node, pulling a digest moves the local tag."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._tags: dict[str, str] = {}
        self._held: dict[str, str] = {}  # the tag of each digest

    def resolve(self, tag: str, *, cached: bool) -> str:
        if cached and tag not in self._tags:
            raise FailedPrecondition(f"the image {tag} is not on this node", reason="ImageMissing")
        return self._tags[tag] if cached else self._registry.digest(tag)

    async def pull(self, tag: str, digest: str = "", *, moves_tag: bool = False) -> str:
        digest = digest or self.resolve(tag, cached=tag in self._tags)
        if digest not in self._held:
            self._registry.digest(tag)
            await asyncio.sleep(_PULL_S)
            self._held[digest], self._tags[tag] = tag, digest
        elif moves_tag:
            self._tags[tag] = digest
        return digest

    def prune(self, keep: frozenset[str]) -> list[Image]:
        """`keep` has tags, digests, and references with a digest."""
        kept = {self._tags.get(each) or each.rpartition("@")[2] for each in keep}
        removed = [Image(self._held.pop(digest), digest, 1) for digest in sorted(self._held.keys() - kept)]
        self._tags = {tag: digest for tag, digest in self._tags.items() if digest in self._held}
        return removed
