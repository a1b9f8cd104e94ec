"""Finds the platform whose images a node runs, as OCI writes it: `linux/amd64`, `linux/arm/v7`."""

from __future__ import annotations

from typing import Final

from cloudless.core.model import DeviceInfo

FEATURE: Final = "images.platform"  # its detail is the platform; an agent that has it can check an image ahead
PLATFORM_MISSING: Final = "PlatformMissing"  # the reason of a failed pull, and of the stop that follows


def platform_of(device: DeviceInfo) -> str:
    """Returns the platform that the node reports, or `linux/ARCH` for an older agent, which reports no variant."""
    stated = next((feature.detail for feature in device.features if feature.name == FEATURE), "")
    return stated[:64] or f"linux/{device.arch[:32]}"
