"""Generates replica ids: the workload's name plus five characters derived from a seed."""

import base64
import hashlib
from collections.abc import Container, Iterator
from typing import Final

_SUFFIX: Final = 5
_NAME_MAX: Final = 63 - 1 - _SUFFIX  # an id is a DNS label, too


def id_prefix(name: str) -> str:
    """Returns the text before the last hyphen in the ids of the workload's replicas."""
    return name[:_NAME_MAX].rstrip("-")


def new_ids(taken: Container[str], *, namespace: str, name: str, seed: int) -> Iterator[str]:
    """Yields an endless sequence of distinct, unused ids such as `web-x7k2p`.

    The same arguments give the same ids. `taken` is every replica id of the state: ids are unique over all
    namespaces.
    """
    prefix = id_prefix(name)
    given: set[str] = set()
    counter = 0
    while True:
        digest = hashlib.sha256(f"{seed}/{namespace}/{name}/{counter}".encode()).digest()
        counter += 1
        candidate = f"{prefix}-{base64.b32encode(digest[:5])[:_SUFFIX].decode().lower()}"
        if candidate not in taken and candidate not in given:
            given.add(candidate)
            yield candidate
