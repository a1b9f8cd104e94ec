"""Normalizes an image reference to the fully qualified parts that policies match.

Two names of one image must normalize alike: a rule that denies `docker.io/library/x` also denies `x`.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Final

_HUB: Final = "docker.io"
_HUB_NAMES: Final = frozenset({"", "docker.io", "index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"})
FILE: Final = "file://"


@dataclass(frozen=True, slots=True)
class ImageName:
    """Holds the parts of an image reference. `registry` is `host[:port]`, in lower case; a `file://` module has none.
    `tag` is `latest` if neither a tag nor a digest is given."""

    registry: str
    repository: str
    tag: str
    digest: str

    def __str__(self) -> str:
        tag = f":{self.tag}" if self.tag else ""
        digest = f"@{self.digest}" if self.digest else ""
        return f"{self.registry}/{self.repository}{tag}{digest}" if self.registry else f"{FILE}{self.repository}"


@lru_cache(4096)
def image_name(text: str) -> ImageName:
    """Splits a reference into its normalized parts. It never raises: validation has already rejected an invalid one."""
    if text.startswith(FILE):
        return ImageName("", text.removeprefix(FILE), "", "")
    name, _, digest = text.partition("@")
    head, slash, rest = name.partition("/")
    named = bool(slash) and ("." in head or ":" in head or head == "localhost" or head != head.lower())
    registry, path = (head.lower(), rest) if named else ("", name)
    registry = registry.removesuffix(":443").rstrip(".")
    path, _, tag = path.partition(":")
    if registry in _HUB_NAMES:
        registry, path = _HUB, path if "/" in path else f"library/{path}"
    return ImageName(registry, path, tag or ("" if digest else "latest"), digest)
