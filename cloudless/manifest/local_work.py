"""Work on the user's machine that a Compose file asks for. The parser describes it, and `apply` does it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True, slots=True)
class ImageBuild:
    """A `build:` section. `image` is the name that the workloads use, and `at` is FILE:LINE for messages."""

    at: str
    service: str
    image: str
    context: str  # an absolute directory, or a URL that the builder fetches
    dockerfile: str = ""  # absolute, or relative to a URL's context; empty: the builder's default
    dockerfile_inline: str = ""
    args: Mapping[str, str] = field(default_factory=dict)  # may hold credentials
    options: tuple[str, ...] = ()  # further flags that docker, podman and buildah share, such as --target=web
    tags: tuple[str, ...] = ()
    may_pull: bool = False  # the service also names an image, which nodes can pull if there is no builder


@dataclass(frozen=True, slots=True)
class VolumeUpload:
    """A local directory that is too large for config maps. It is copied into its Volume once, when that is created."""

    at: str
    namespace: str
    volume: str
    directory: Path
    size_bytes: int
