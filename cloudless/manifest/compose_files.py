"""Recognises Compose files by name and by content, without importing their translation."""

from __future__ import annotations

from typing import Final

from cloudless.yamlfile.loader import Mapping, Node, load
from cloudless.yamlfile.problem import FileProblem

# In Compose's order of preference.
DEFAULT_NAMES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES: Final = (
    "compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml",
)  # fmt: skip
RESET: Final = "!reset"
OVERRIDE: Final = "!override"
_SECTIONS: Final = frozenset({"name", "volumes", "networks", "configs", "secrets"})


def is_compose(root: Node) -> bool:
    """Returns whether a document is a Compose file. One that overrides another need not have services."""
    if not isinstance(root, Mapping) or "kind" in root.items:
        return False
    keys = {key for key in root.items if key != "version" and not key.startswith("x-")}
    return "services" in keys or "include" in keys or (bool(keys) and keys <= _SECTIONS)


def load_compose(data: bytes | str, file: str) -> tuple[list[Node], list[FileProblem]]:
    """Loads YAML like `load`, with the tags that Compose accepts."""
    return load(data, file, standard_tags=True, own_tags=(RESET, OVERRIDE))
