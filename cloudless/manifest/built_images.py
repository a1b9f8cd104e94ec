"""Points workloads at the images that were built for them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from cloudless.manifest.documents import Manifest

ARCH: Final = "arch"  # the node label


@dataclass(frozen=True, slots=True)
class PinnedImage:
    reference: str  # with a digest
    architecture: str


def using(manifest: Manifest, pinned: Mapping[str, PinnedImage]) -> Manifest:
    spec = manifest.spec
    used = [pinned[container.image] for container in spec.containers if container.image in pinned]
    if not used:
        return manifest
    containers = tuple(
        replace(each, image=pinned[each.image].reference, image_pull_policy=None) if each.image in pinned else each
        for each in spec.containers
    )
    # The image exists for one architecture only.
    selector = {**spec.placement.node_selector, **({ARCH: used[0].architecture} if used[0].architecture else {})}
    placement = replace(spec.placement, node_selector=selector)
    return replace(manifest, spec=replace(spec, containers=containers, placement=placement))
