"""Finds out whether an image has this node's platform, without pulling it."""

from typing import Protocol, runtime_checkable

from cloudless.agent.images.documents import BadDocument, Platform, parse_config, parse_document, parse_manifest
from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries.registry import BAD_MANIFEST, Registry
from cloudless.agent.images.selection import candidates, check_config
from cloudless.errors import FailedPrecondition


@runtime_checkable
class ChecksPlatforms(Protocol):
    async def check_platform(self, name: str, digest: str, *, cached: bool, secrets: PullSecrets | None) -> None:
        """Checks that the image has this node's platform; see `Pins.check_platform`."""
        ...


def checking(runtime: object) -> ChecksPlatforms:
    """Returns the runtime if it can check platforms. Raises FailedPrecondition otherwise."""
    if not isinstance(runtime, ChecksPlatforms):
        raise FailedPrecondition("this node has no runtime that stores images", reason="RuntimeUnavailable")
    return runtime


async def check_at_registry(registry: Registry, reference: Reference, platform: Platform) -> None:
    """Checks that the registry has the image for this platform. It downloads no layer, and a later pull finds the first
    document cached. Raises FailedPrecondition (PlatformMissing), and the errors of `Registry.manifest`."""
    try:
        document = parse_document((await registry.manifest(reference, fail_fast=True)).data)
        if "manifests" in document:
            candidates(document["manifests"], platform, name=str(reference))
            return
        config = parse_manifest(document)[0]
        data = await registry.small_blob(reference, digest=config["digest"], size=config["size"], fail_fast=True)
        check_config(parse_config(data).config, platform, name=str(reference))
    except BadDocument as error:
        raise FailedPrecondition(f"{reference} cannot be used: {error}", reason=BAD_MANIFEST) from None
