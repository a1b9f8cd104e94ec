"""Defines the request that `solver` sends to `updater`."""

from collections.abc import Collection
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Change:
    """Adds or removes one TXT value, and leaves the name's other values. It may be repeated."""

    add: bool
    name: str
    value: str
    zones: list[str]  # those that may contain the name, the likeliest first
    options: dict[str, str] = field(repr=False)  # the contents of the secret

    def check_options(self, known: Collection[str]) -> None:
        """Raises ValueError if the secret has a key that the provider does not take."""
        if unknown := sorted(self.options.keys() - {"provider", "zone", "ttl", *known}):
            raise ValueError(f"the secret has the unknown key {unknown[0]}; this provider takes {', '.join(known)}")
