"""Compares the hosts of ingresses with the domains of a rule."""

from collections.abc import Iterable


class Domains:
    """Holds a rule's domains. `example.org` matches that name and its subdomains, `*.example.org` only subdomains, and
    `*` every name.

    A host is a name, a wildcard for one label, or empty for every name that no other ingress has.
    """

    def __init__(self, words: Iterable[str]) -> None:
        self._words = frozenset(words)
        self._parents = frozenset(word.partition(".")[2] for word in self._words if not word.startswith("*"))

    def contain(self, host: str) -> bool:
        """Returns whether every name that the host matches is in one of the domains."""
        if "*" in self._words or host in self._words:
            return True
        while host := host.partition(".")[2]:
            if host in self._words or f"*.{host}" in self._words:
                return True
        return False

    def overlap(self, host: str) -> bool:
        """Returns whether any name that the host matches is in one of the domains."""
        return not host or self.contain(host) or (host.startswith("*.") and host[2:] in self._parents)
