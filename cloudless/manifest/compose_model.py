"""Models a Compose project as it is written, before its translation: merged, and with its variables replaced."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field
from pathlib import Path
from typing import Any

from cloudless.core.quick import quick_frozen


@quick_frozen
class ComposeModel:
    """Holds a merged Compose project. Only its syntax has been checked, so `content` may have any shape."""

    name: str
    is_named: bool  # false if the name is the directory's
    directory: Path
    profiles: frozenset[str]  # the enabled ones
    content: Mapping[str, Any] = field(repr=False)
    sources: tuple[str, ...]  # the names of the files that were given
    files: Mapping[Path, bytes] = field(repr=False)  # the Compose files and env files that those refer to
    variables: Mapping[str, str] = field(repr=False)  # those that the files use
    is_app: bool = False

    def section(self, key: str) -> dict[str, Mapping[str, Any]]:
        """Returns the entries of a top-level section, with {} for a missing section or a non-mapping entry."""
        found = self.content.get(key)
        return {k: v if isinstance(v, dict) else {} for k, v in found.items()} if isinstance(found, dict) else {}

    @property
    def services(self) -> dict[str, Mapping[str, Any]]:
        return self.section("services")

    def profiles_of(self, services: Iterable[str]) -> set[str]:
        defined = self.services
        return {profile for name in services for profile in _words(defined[name].get("profiles"))}

    def volumes_of(self, services: Iterable[str]) -> dict[str, Mapping[str, object]]:
        """Returns the top-level volumes that these services mount. Compose ignores the others."""
        defined = self.services
        mounts = (mount for name in services if isinstance(own := defined[name].get("volumes"), list) for mount in own)
        used = {str(mount.get("source") if isinstance(mount, dict) else mount).partition(":")[0] for mount in mounts}
        return {name: volume for name, volume in self.section("volumes").items() if name in used}

    @property
    def enabled(self) -> list[str]:
        """Returns the services of the enabled profiles."""
        own = {name: set(_words(service.get("profiles"))) for name, service in self.services.items()}
        return [
            name for name, profiles in own.items() if not profiles or profiles & self.profiles or "*" in self.profiles
        ]


def _words(value: object) -> list[str]:
    """Returns a list's items as strings, a string as a list of one, and [] for anything else."""
    return [str(item) for item in value] if isinstance(value, list) else [value] if isinstance(value, str) else []
