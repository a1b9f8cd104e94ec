"""Adds the packages that items look for, and that the user has although no import or dependency names them."""

from __future__ import annotations

import functools
import re
from collections.abc import Collection

from cloudless.batch.software import environment_cache, installed
from cloudless.batch.software.packages import Requirements
from cloudless.host import extras


class OptionalPackages:
    """`lines` pins what the command imports in the user's `python`. What was added is remembered for the same imports
    and the same `listing` of packages."""

    def __init__(self, python: installed.Installation, lines: Collection[str], listing: bytes | None) -> None:
        self._python, self._lines = python, lines
        self._key = environment_cache.key_of("optional", python.path, sorted(python.origins), listing)
        self._added = frozenset(environment_cache.remembered(self._key) or ())

    @functools.cached_property
    def _providers(self) -> dict[str, list[str]]:
        """Returns the distributions by their modules, and by their own names, with which programs ask for a version."""
        modules = self._python.modules
        found = {_plain(name): [name] for names in modules.values() for name in names} | modules
        ours = set(map(_plain, extras.DISTRIBUTIONS))
        return {key: names for key, names in found.items() if ours.isdisjoint(map(_plain, names))}

    def names(self) -> Collection[str]:
        return self._providers.keys()

    def has(self, names: Collection[str]) -> bool:
        return self._added.issuperset(names)

    def add(self, missed: Collection[str]) -> bool:
        """Returns False if that adds nothing. All that the imports look for is added at once, or each would cost a
        build."""
        if not (new := set(missed).intersection(self.names()) - self._added):
            return False
        self._added |= new | (self._python.looked_for_by(self._python.origins) & set(self.names()))
        return True

    def remember(self) -> None:
        environment_cache.remember(self._key, self._added)

    def applied_to(self, wanted: Requirements) -> Requirements:
        """Returns the user's versions of the imported and the added packages, if there are any of the latter."""
        if not self._added:
            return wanted
        names = [name for module in sorted(self._added) for name in self._providers.get(module, ())]
        lines = tuple(sorted({*self._lines, *self._python.pinned(names, with_editable=True)}))
        fallbacks = installed.without_builds(lines)
        return wanted._replace(
            file=None, project="", listed=lines, fallbacks=fallbacks, is_listed=False, is_optional=False
        )


def _plain(distribution: str) -> str:
    return re.sub(r"[-.]", "_", distribution.lower())
