"""Defines what clients and agents agree on about the files of a batch's items. Pure.

A result names each entry relative to the working directory.
"""

from __future__ import annotations

import contextlib
import json
import posixpath
import re
from typing import Final

import msgspec

from cloudless.archive import tarstream
from cloudless.batch.core.batches import FILES

# It begins an absolute path of the user's machine, for which a node puts the root of the view. It is a valid path too.
VIEW_ROOT: Final = "/././"
NOTES: Final = "notes"  # the entry of a result with its `Notes`
NOTES_BYTES_MAX: Final = 32 * 2**20
FAILURE_TAIL_BYTES: Final = 64 * 2**10  # of each output of a failed item
FILE_NOT_SENT: Final = "FileNotSent"  # a lent node may not have it
NO_TRUE_VIEW: Final = "NoTrueView"
_ABOVE: Final = re.compile(r"up([1-9][0-9]?)")


class Notes(msgspec.Struct, omit_defaults=True):
    """Lists what an item has done besides writing files."""

    deleted: list[str] = []
    dated: dict[str, int] = {}  # files of which only the time has changed, with that time in nanoseconds
    strays: list[str] = []  # hidden files in the home directory, which do not come back
    seen: dict[str, str] = {}  # the state, as in `facts`, of each absolute path that it has read or tested for
    listed: list[str] = []  # absolute paths of directories; one with "/." may have been looked into unnoticed
    is_networked: bool = False  # it may have opened a connection
    closed_ports: list[str] = []  # of its localhost, to which it may have tried to connect
    incomplete: list[str] = []  # files with an attribute or a hard link, which does not come back

    def encode(self) -> bytes:
        """Returns the notes as JSON, from the standard library's encoder, because a file's name need not be Unicode."""
        return json.dumps({name: getattr(self, name) for name in self.__struct_fields__}).encode()


def notes_of(data: bytes) -> Notes:
    """Parses the notes of a result, and ignores the fields of a newer node. Raises BadArchive."""
    with contextlib.suppress(ValueError, TypeError, AttributeError, RecursionError):
        fields = {name: value for name, value in json.loads(data).items() if name in Notes.__struct_fields__}
        notes = Notes(**fields)
        is_shaped = all(isinstance(value, type(getattr(Notes(), name))) for name, value in fields.items())
        paths = (path for value in fields.values() if not isinstance(value, bool) for path in value)
        has_paths = all(isinstance(path, str) and "\0" not in path for path in paths)
        has_times = all(isinstance(time_ns, int) and abs(time_ns) < 2**63 for time_ns in notes.dated.values())
        if is_shaped and has_paths and has_times and all(isinstance(state, str) for state in notes.seen.values()):
            return notes
    raise tarstream.BadArchive("the notes of the result are not valid")


def entry_name(path: str, directory: str) -> str:
    """Returns the name in a result for a path of the view. No name in an archive may contain `..`, so the first
    component counts the steps up from the working directory."""
    parts = posixpath.relpath(f"/{path}", f"/{directory}").split("/")
    steps = parts.count("..")
    return "/".join((f"up{steps}" if steps else FILES, *parts[steps:]))


def relative_parts(name: str) -> tuple[str, ...]:
    """Returns the path that `entry_name` has encoded, which may begin with `..`. Raises BadArchive."""
    top, *inner = tarstream.parts(name) or ("",)
    if top == FILES:
        return tuple(inner)
    if (above := _ABOVE.fullmatch(top)) is None:
        raise tarstream.BadArchive(f"a result has no entry {name[:200]!r}")
    return (*[".."] * int(above[1]), *inner)
