"""Computes what decides the results of a batch, so that a repeat with other limits or nodes goes on with it."""

from __future__ import annotations

import hashlib
import os
import socket
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from cloudless.batch.items.inputs import relative_path
from cloudless.batch.model import MapOptions
from cloudless.batch.outputs.results import Results
from cloudless.batch.planning import digest


def name_of(work: str, place: object) -> str:
    """Returns the batch's name, derived from its work, this machine's host name and `place`."""
    return "map-" + digest(work, socket.gethostname(), place)[:10]


def _settings(options: MapOptions) -> tuple[object, ...]:
    return options.image, dict(options.env), sorted(options.secrets)


def _form(options: MapOptions) -> list[object]:
    return [options.form, options.columns] if options.form else []


def recipe_of(command: Sequence[str], options: MapOptions) -> str:
    """Identifies a merged command without its files, because what it writes becomes a part of those."""
    return digest(command, *_settings(options), *_form(options), os.getcwd())


@dataclass(frozen=True, kw_only=True)
class Work:
    """Holds what all items share. `packages` has the list of packages, and the digests of the files behind it. `world`
    stands for the time zone, the locale and the variables that the command reads."""

    command: Sequence[str]
    options: MapOptions
    files: Mapping[str, str]
    packages: tuple[bytes | None, Sequence[str]]
    world: str

    def _digest(self, files: Mapping[str, str], *more: str) -> str:
        whole = hashlib.sha256()
        for name, content in sorted((relative_path(path), content) for path, content in files.items()):
            whole.update(f"{name}\0{content}\0".encode(errors="surrogateescape"))
        listed, behind = self.packages
        return digest(
            self.command, whole.hexdigest(), *_settings(self.options), listed, *_form(self.options), *behind, *more
        )

    def key(self, results: Results | None, items_files: Collection[str], digest_of: Callable[[str], str]) -> str:
        """Returns the digest of the work. Results of release 0.4 keep theirs, which covers all files that it sent."""
        if results is not None and results.journal.batch and results.journal.is_of_0_4:
            sent = (path for path in results.journal.earlier_files if path not in items_files and os.path.isfile(path))
            earlier = self._digest({**self.files, **{path: digest_of(path) for path in sent}})
            if name_of(earlier, os.path.abspath(results.root)) == results.journal.batch:
                return earlier
        return self._digest(self.files, self.world)
