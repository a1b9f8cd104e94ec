"""Keeps the deployed images for a front end that builds none: the console and the Python client."""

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
    """Returns the deployed specs of the Compose services in the namespaces of `read`, by namespace and name."""
    ours = [manifest.key for manifest in read.manifests if COMPOSE_SERVICE in manifest.metadata.labels]
    records = deployed.listed("Workload", ours, COMPOSE_SERVICE)
    return {(record.metadata.namespace, record.metadata.name): record.spec for record in records}


def with_deployed_images(
    read: Parsed, stored: Mapping[tuple[str, str], spec_pb2.WorkloadSpec]
) -> tuple[Parsed, set[str]]:
    """Returns `read` with the images that were last built for its services, and the `image` of each such build."""
    names = {build.image for build in read.builds}
    pinned = {manifest.key: deployed_images(manifest, stored.get(manifest.key), names) for manifest in read.manifests}
    manifests = tuple(using(manifest, pinned[manifest.key]) for manifest in read.manifests)
    return replace(read, manifests=manifests), {image for images in pinned.values() for image in images}
