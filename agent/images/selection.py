"""Selects the manifest of an image index that matches this device's platform. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from cloudless.agent.images.documents import Platform, choose_platform
from cloudless.core.nodes.platforms import PLATFORM_MISSING as PLATFORM_MISSING
from cloudless.errors import FailedPrecondition

_REMEDY: Final = "build the image for this platform, or add a node of one that it has"
_SHOWN_MAX: Final = 12
TRIED_MAX: Final = 8  # the most entries tried in an index, which may hold other indexes


def candidates(manifests: object, platform: Platform, *, name: str) -> Sequence[Mapping[str, Any]]:
    """Returns the descriptors that may match, best first, and at least one. An entry without a platform can be checked
    only by its content. Raises BadDocument, or FailedPrecondition (PlatformMissing) with the available platforms."""
    found = choose_platform(manifests, platform)
    if found:
        return found[:TRIED_MAX]
    assert isinstance(manifests, list)
    known = [entry.get("platform") for entry in manifests]
    offered = sorted(
        {_platform_name(stated) for stated in known if isinstance(stated, dict) and stated.get("os") != "unknown"}
    )
    raise FailedPrecondition(
        f"{name} has no image for {platform}; it has {', '.join(offered[:_SHOWN_MAX]) or 'none at all'}",
        reason=PLATFORM_MISSING,
        remedy=_REMEDY,
    )


def check_config(config: Mapping[str, object], platform: Platform, *, name: str) -> None:
    """Raises FailedPrecondition(PlatformMissing) for the config of another platform's image."""
    system, architecture = config.get("os") or "linux", config.get("architecture")
    if system != platform.os or architecture not in (None, "", platform.architecture):
        what = f"{name} is for {str(system)[:32]}/{str(architecture)[:32]}, this node is {platform}"
        raise FailedPrecondition(what, reason=PLATFORM_MISSING, remedy=_REMEDY)


def _platform_name(platform: Mapping[str, object]) -> str:
    """Returns the platform as `os/architecture/variant`, cut to 64 characters."""
    parts = [str(platform.get(key, "")) for key in ("os", "architecture", "variant")]
    return "/".join(part for part in parts if part)[:64]
