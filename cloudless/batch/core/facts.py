"""Defines what a node asks the client of a batch about the user's files, and what it is told. Pure.

Paths are absolute and have forward slashes. A name that is not Unicode has surrogates, which only the standard
library's JSON keeps.
"""

from __future__ import annotations

import json
import stat
import zlib
from typing import Final, NamedTuple

import msgspec

ENTRY, LISTING, CONTENT = "entry", "listing", "content"
WAY: Final = "way"  # the entries that the lookup of a path passes
TREE: Final = "tree"  # all listings of the project at once, for a node that cannot ask while an item runs
OWN_GROUP: Final = "own"  # of artifacts that only the user's own machines may read
# What a client has told its nodes so far, which it leaves for all of them and for the user's own when it detaches.
LEFT_BEHIND: Final = ("shared/told", f"{OWN_GROUP}/told")
FOR_ALL: Final = "shared/facts-"  # begins the name of the facts for all items; earlier releases stored an archive
ADDED: Final = "/.cloudless"  # the directory of a view that is not the user's
PROGRAMS: Final = f"{ADDED}/programs"  # last on an item's PATH, with a name for each program that the user has
# These have the `hidden` name of each module and each variable that the user has, and that an item may lack.
MODULES, VARIABLES = f"{ADDED}/modules", f"{ADDED}/variables"
EVERY_NAME: Final = "*"  # among the variables, for a program that goes through all
ON_PYTHONPATH: Final = "PYTHONPATH:"  # likewise, before each module that this variable leads to
IMPORTING: Final = (
    ".cloudless-import-"  # begins a name that Python looks up before it lists a directory for its modules
)
HAS_VARIABLES: Final = "CLOUDLESS_OWN"  # comes with the user's variables
OF_LOCALE: Final = f"{ADDED}/of-locale"  # first on the PATH of a phone, with what consults the locale that it lacks
SETLOCALE: Final = "setlocale"  # in there, for Python
LOCALES: Final = f"{ADDED}/locales"  # packed, for a node that lacks them
OF_NODE: Final = "/.node-"  # with `etc`, `usr`, `passwd` or `group`: the node's own, where a view has the user's
# The state of a path is one of these, the digest of a file that was read, or the stamp of an entry that was not.
ABSENT, DIRECTORY = "", "directory"
QUESTION_CHARS_MAX: Final = 8192
_BYTES_MAX: Final = 512 * 2**20


class Entry(NamedTuple):
    """Describes a file, directory or link. A size of -1 says that only its type is told, as in a long listing."""

    mode: int
    size: int = 0
    mtime_ns: int = 0
    target: str = ""

    @property
    def stamp(self) -> str:
        return DIRECTORY if stat.S_ISDIR(self.mode) else f"{self.size}:{self.mtime_ns}"


class Question(NamedTuple):
    kind: str
    path: str

    def encode(self) -> str:
        return json.dumps(self)

    @classmethod
    def decode(cls, text: str) -> Question:
        """Raises ValueError."""
        try:
            return msgspec.convert(json.loads(text), cls)
        except (msgspec.ValidationError, RecursionError) as error:
            raise ValueError(str(error)) from None


class Way(NamedTuple):
    """Holds the directories and links that a lookup passes, and its end. `lacking` counts the names that it did not
    get to."""

    entries: dict[str, Entry]
    lacking: int


class Refusal(NamedTuple):
    """Says why a question has no answer. Without a code, the user could not have read it either."""

    code: str = ""
    message: str = ""


class System(msgspec.Struct):
    """Describes the directories with the user's programs, and the links in the root that lead there. They need
    `variables`. A node whose `system_identity` is `identity` has those directories itself."""

    directories: list[str]
    links: dict[str, str]
    machine: str
    identity: str
    variables: dict[str, str]


class Layout(msgspec.Struct):
    """Says where a view has the user's files instead of the node's.

    `places` yield to a directory in which the image has files, and `required` ones do not. `links` are symbolic links
    in the root. `models` has the variables that name caches of models; what items write there stays on their node,
    as it does in the hidden directories of `home`. `watched` has the user's `hidden` names in some directories of the
    system, which matter unless `system` shows those. `runs_python`: items need a virtual environment.
    """

    directory: str = "/"
    home: str = ""
    umask: int = 0o022
    places: list[str] = []
    required: list[str] = []
    links: dict[str, str] = {}
    models: dict[str, str] = {}
    # A process on a node with the same value has the user's /usr and /etc, or their localhost. Empty: no node has.
    system_identity: str = ""
    network_identity: str = ""
    system: System | None = None
    watched: dict[str, list[str]] = {}
    user: str = "nobody"
    group: str = "nogroup"
    runs_python: bool = False

    @property
    def system_directories(self) -> list[str]:
        return self.system.directories if self.system else [path for path in self.watched if path.count("/") == 1]


class Facts(msgspec.Struct, omit_defaults=True):
    """Tells a node about files. A content is given as `data`, or as the span from which it can be fetched."""

    entries: dict[str, Entry | None] = {}
    listings: dict[str, dict[str, Entry]] = {}
    data: dict[str, bytes] = {}
    spans: dict[str, str] = {}
    ways: dict[str, Way] = {}
    refusal: Refusal | None = None
    layout: Layout | None = None
    more: str = ""  # the span of facts that are too long for an answer

    def update(self, other: Facts) -> None:
        """Adds the files that `other` tells about."""
        self.entries |= other.entries
        self.listings |= other.listings
        self.data |= other.data
        self.spans |= other.spans
        self.ways |= other.ways

    def encode(self) -> bytes:
        return zlib.compress(json.dumps(msgspec.to_builtins(self)).encode(), 1)

    @classmethod
    def decode(cls, data: bytes) -> Facts:
        """Raises ValueError."""
        try:
            return msgspec.convert(json.loads(zlib.decompressobj().decompress(data, _BYTES_MAX)), cls)
        except (zlib.error, msgspec.ValidationError, RecursionError) as error:
            raise ValueError(str(error)) from None


def hidden(name: str) -> str:
    """Returns a form of a name with which a node can test for it, but does not learn it."""
    return f"{zlib.crc32(name.encode(errors='surrogateescape')):08x}"


def is_below(path: str, directory: str) -> bool:
    """Returns whether the path is the directory, or in it."""
    return path == directory or path.startswith(directory.rstrip("/") + "/")
