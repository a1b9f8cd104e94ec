"""Defines the names of artifacts, and how writers and readers cut them into parts. Pure.

An artifact is written once, and holds one or more contents in a row. A `Span` names one of them.

An artifact that is named after the digest of its only content is *supplied*: the client of a batch has it, and sends it
only to a node that lacks it. A coordinator's copy of such a part is deflated if it is shorter than the part.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from cloudless.errors import InvalidArgument, NotFound

PART_BYTES: Final = 2**20
PARTS_MAX: Final = 2**20
MISSING: Final = "ArtifactMissing"
SHARED_GROUP: Final = "shared"  # of the files that all items of a batch get
ANSWER_GROUP: Final = "answers"  # to nodes' questions; a name is random, so that only its asker can read it
NO_ROOM: Final = "ArtifactsFull"
NODE_GROUP_PREFIX: Final = "run-"  # nodes write only to these groups, so that none can replace a script or an input
GROUP: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,63}")
NAME: Final = re.compile(rf"{GROUP.pattern}/{GROUP.pattern}")
STEP_GROUP: Final = re.compile(rf"{NODE_GROUP_PREFIX}step-([0-9]+)-([0-9]+)-[0-9a-f]+")  # its run and token
DIGEST: Final = re.compile(r"[0-9a-f]{32}")
_SPAN: Final = re.compile(rf"({NAME.pattern}):([0-9]{{1,15}}):([0-9]{{1,15}}):({DIGEST.pattern})")


def group_of(run_uid: str) -> str:
    """Returns the artifact group of a run's results and checkpoints."""
    return NODE_GROUP_PREFIX + run_uid


def step_group(run_id: int, token: int, step_key: str) -> str:
    """Returns the artifact group of a job step's checkpoints, which is the same for all attempts of one visit."""
    return f"{NODE_GROUP_PREFIX}step-{run_id}-{token}-{hashlib.sha256(step_key.encode()).hexdigest()[:12]}"


class Digest:
    """Computes the first 128 bits of SHA-256."""

    def __init__(self) -> None:
        self._hash = hashlib.sha256()

    def update(self, data: bytes) -> None:
        self._hash.update(data)

    def __str__(self) -> str:
        return self._hash.hexdigest()[:32]


class Span(NamedTuple):
    name: str
    offset: int
    size: int
    digest: str

    @classmethod
    def parse(cls, text: str) -> Span:
        if (found := _SPAN.fullmatch(text)) is None:
            raise InvalidArgument(f"{text[:80]!r} names no artifact", reason="BadArtifact")
        return cls(found[1], int(found[2]), int(found[3]), found[4])

    @classmethod
    def supplied(cls, group: str, size: int, digest: str) -> Span:
        """Returns the span of a supplied artifact, which is named after the digest of its only content."""
        return cls(f"{group}/{digest}", 0, size, digest)

    @property
    def is_supplied(self) -> bool:
        return self.offset == 0 and self.name.partition("/")[2] == self.digest

    def __str__(self) -> str:
        return ":".join(map(str, self))

    @property
    def group(self) -> str:
        return self.name.partition("/")[0]

    def ranges(self) -> Iterator[tuple[int, int, int]]:
        """Yields the part, the offset in it and the length of each read that the span needs."""
        position, end = self.offset, self.offset + self.size
        while position < end:
            part, offset = divmod(position, PART_BYTES)
            length = min(PART_BYTES - offset, end - position)
            yield part, offset, length
            position += length

    def check(self, read: Digest) -> None:
        """Raises NotFound if what was read has another digest: a damaged artifact is as good as none."""
        if str(read) != self.digest:
            raise NotFound(f"artifact {self.name} is damaged", reason=MISSING)


class Packer:
    """Cuts contents into the parts of one artifact. Store each (number, data) that `add` and `rest` return."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.size = 0
        self._start, self._parts = 0, 0
        self._pending, self._digest = bytearray(), Digest()

    def add(self, data: bytes) -> list[tuple[int, bytes]]:
        """Appends data, and returns the parts that are now full."""
        self._pending += data
        self._digest.update(data)
        self.size += len(data)
        return [self._cut() for _ in range(len(self._pending) // PART_BYTES)]

    def end_content(self) -> Span:
        """Returns the span of the content that was just added, and starts the next content."""
        span = Span(self.name, self._start, self.size - self._start, str(self._digest))
        self._start, self._digest = self.size, Digest()
        return span

    def rest(self) -> list[tuple[int, bytes]]:
        """Returns the last, incomplete part, if there is one."""
        return [self._cut()] if self._pending else []

    def _cut(self) -> tuple[int, bytes]:
        """Removes one part from the pending bytes, and returns its number and data."""
        data = bytes(self._pending[:PART_BYTES])
        del self._pending[:PART_BYTES]
        self._parts += 1
        return self._parts - 1, data
