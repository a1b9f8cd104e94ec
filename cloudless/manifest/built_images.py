"""Points workloads at the images that were built for them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.spec import WorkloadSpec
from cloudless.manifest.documents import Manifest

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2

ARCH: Final = "arch"  # the node label


@dataclass(frozen=True, slots=True)
class PinnedImage:
    reference: str  # with a digest
    architecture: str


def using(manifest: Manifest, pinned: Mapping[str, PinnedImage]) -> Manifest:
    """Returns a copy of the manifest whose containers use the pinned images."""
    return replace(manifest, spec=spec_using(manifest.spec, pinned))


def spec_using(spec: WorkloadSpec, pinned: Mapping[str, PinnedImage]) -> WorkloadSpec:
    """Returns the spec with built images replaced by their pinned references and architecture."""
    used = [pinned[container.image] for container in spec.containers if container.image in pinned]
    if not used:
        return spec
    containers = tuple(
        replace(member, image=pinned[member.image].reference, image_pull_policy=None)
        if member.image in pinned
        else member
        for member in spec.containers
    )
    # The image exists for one architecture only.
    selector = {**spec.placement.node_selector, **({ARCH: used[0].architecture} if used[0].architecture else {})}
    placement = replace(spec.placement, node_selector=selector)
    return replace(spec, containers=containers, placement=placement)


def deployed_images(
    manifest: Manifest, stored: spec_pb2.WorkloadSpec | None, names: Collection[str]
) -> dict[str, PinnedImage]:
    """Returns what was last built for the images `names`. `stored` is the spec of the deployed workload."""
    if stored is None:
        return {}
    wanted = {container.name: container.image for container in manifest.spec.containers if container.image in names}
    return {
        wanted[container.name]: PinnedImage(container.image, stored.placement.node_selector.get(ARCH, ""))
        for container in stored.containers
        if container.name in wanted and container.image.startswith(f"{BUILT_REGISTRY}/")
    }
