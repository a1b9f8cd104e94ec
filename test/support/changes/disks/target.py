"""An off-site bucket in memory, with the part of `S3Directory` that the catalog uses."""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Callable
from typing import Final

from cloudless.backups.repository import about
from cloudless.backups.repository.repository import Repository
from cloudless.testing.fakes.s3 import MemoryObjects

# scrypt is slow on purpose.
external_key: Final = functools.lru_cache(maxsize=1000)(about.external_key)


class Target:
    url = "https://s3.example.com/backups/"

    def __init__(self, new_repository: Callable[[], MemoryObjects] = MemoryObjects) -> None:
        self.repositories: defaultdict[str, MemoryObjects] = defaultdict(new_repository)

    def repository(self, name: str, password: str) -> Repository:
        return Repository(self.repositories[name], external_key(password.encode(), name))

    def sizes(self, prefix: str = "") -> dict[str, int]:
        stored = (
            (f"{name}/{key}", data) for name, each in self.repositories.items() for key, data in each.stored.items()
        )
        return {name: len(data) for name, data in sorted(stored) if name.startswith(prefix)}

    def times(self, prefix: str = "") -> dict[str, int]:
        return dict.fromkeys(self.sizes(prefix), 0)

    def directories(self, prefix: str = "") -> list[str]:
        below = (name.removeprefix(prefix).partition("/") for name in self.sizes(prefix))
        return sorted({f"{prefix}{first}/" for first, slash, _ in below if slash})

    def get(self, name: str, *, bytes_max: int, offset: int | None = None) -> bytes:
        repository, _, key = name.partition("/")
        return self.repositories[repository].get(key, bytes_max=bytes_max, offset=offset)
