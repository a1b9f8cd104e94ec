"""For a front end that builds no images: the console and the Python client."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.deploy import Deployed
from cloudless.manifest import Parsed
from cloudless.manifest.built_images import deployed_images, using

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2


def deployed_specs(deployed: Deployed, read: Parsed) -> dict[tuple[str, str], spec_pb2.WorkloadSpec]:
    """Of the Compose services in the namespaces of `read`."""
    ours = [each.key for each in read.manifests if COMPOSE_SERVICE in each.metadata.labels]
    records = deployed.listed("Workload", ours, COMPOSE_SERVICE)
    return {(each.metadata.namespace, each.metadata.name): each.spec for each in records}


def with_deployed_images(
    read: Parsed, stored: Mapping[tuple[str, str], spec_pb2.WorkloadSpec]
) -> tuple[Parsed, set[str]]:
    """`read` with what was last built for its services, and the `image` of each build for which there is such."""
    names = {each.image for each in read.builds}
    pinned = {each.key: deployed_images(each, stored.get(each.key), names) for each in read.manifests}
    manifests = tuple(using(each, pinned[each.key]) for each in read.manifests)
    return replace(read, manifests=manifests), {image for each in pinned.values() for image in each}
