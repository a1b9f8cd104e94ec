"""Gives the containers of a replica that names a bucket its endpoint and access key.

Both become the first sources of the container's `envFrom`, so explicit variables win. The runtime stores the key like
any secret. The sources are added after the assignment was journaled.
"""

from collections.abc import Awaitable, Mapping
from typing import Final, Protocol

from cloudless.agent.runtime_api import Sandbox
from cloudless.core.model import ConfigMapData
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, EnvReference, EnvSource
from cloudless.core.storage.bucket_access import REGION
from cloudless.errors import FailedPrecondition

SOURCE: Final = "=bucket"  # no secret or config map can have this name
_SOURCES: Final = (EnvSource(config_map_ref=EnvReference(SOURCE)), EnvSource(secret_ref=EnvReference(SOURCE)))


class Endpoint(Protocol):
    def __call__(self, *, own_network: bool) -> Awaitable[str]:
        """Returns the URL of this node's S3 gateway, for a replica with or without a network of its own."""


async def no_endpoint(*, own_network: bool) -> str:
    """Raises FailedPrecondition: it is the Endpoint of a runtime without an S3 gateway."""
    raise FailedPrecondition("this runtime has no S3 gateway", reason="StorageUnsupported")


def with_sources(sandbox: Sandbox, container: Container) -> Container:
    """Returns the container with the bucket's sources first in its `envFrom`, if the replica names a bucket."""
    return container if sandbox.spec.bucket is None else replace(container, env_from=_SOURCES + container.env_from)


async def with_endpoint(sandbox: Sandbox, endpoint: Endpoint, *, own_network: bool) -> Sandbox:
    """Returns the sandbox with a config map of the bucket's endpoint, region and name, if it names a bucket."""
    if sandbox.spec.bucket is None:
        return sandbox
    variables = {
        "AWS_ENDPOINT_URL": await endpoint(own_network=own_network),
        "AWS_REGION": REGION,
        "CLOUDLESS_BUCKET": sandbox.spec.bucket.name,
    }
    return replace(sandbox, config_maps=(*sandbox.config_maps, ConfigMapData(SOURCE, variables)))


def key_variables(access_key_id: str, secret: str) -> Mapping[str, bytes]:
    """Returns the AWS variables of an access key, as the result of `ReadSecret` for `SOURCE`."""
    return {"AWS_ACCESS_KEY_ID": access_key_id.encode(), "AWS_SECRET_ACCESS_KEY": secret.encode()}
