"""Keeps what a list of packages or programs has resolved to, so that a later batch gets the same bytes at once.

An entry is `KEY.json` in the user's cache directory. It names its files, and counts only while they exist.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import secrets
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from cloudless.batch.core import artifacts
from cloudless.batch.files.contents import Content, Extent
from cloudless.batch.software import requirement_files
from cloudless.core.syntax import saved_text
from cloudless.host import caches

_FORMAT: Final = 1
_UNUSED_S_MAX: Final = 30 * 86_400
_BYTES_MAX: Final = 10 * 2**30  # beyond it, archives that were not used today are deleted
_LINKS: Final = re.compile(r"(?m)^\s*(?:-f|--find-links)[\s=]*(\S+)")
_COMPUTED: Final = re.compile(r"""dynamic\s*=[^]]*["']dependencies""")
_DISTRIBUTIONS: Final = (".whl", ".gz", ".zip")
_VARIABLE: Final = re.compile(r"\$\{(\w+)\}")


class Entry(msgspec.Struct):
    """Describes a cached archive: the extents, then `end`. `python` and `distributions` are as in `Programs`."""

    digest: str
    extents: tuple[Extent, ...]
    end: bytes = b""
    python: str = ""
    distributions: frozenset[str] = frozenset()
    notes: tuple[str, ...] = ()

    @property
    def content(self) -> Content:
        return Content((*self.extents, self.end), self.digest)


def key_of(*parts: object) -> str:
    """Returns the cache key for these values and for the variables that choose a package index or a channel."""
    settings = {name: value for name, value in os.environ.items() if name.startswith(("PIP_", "UV_", "CONDA_CHANNEL"))}
    return hashlib.sha256(repr((_FORMAT, parts, sorted(settings.items()))).encode()).hexdigest()[:32]


def lists_in(listed: Path, home: Path) -> list[object] | None:
    """Returns the content of a list, of those that it includes, and of the variables and the directories of wheels that
    they name. Returns None if that cannot be known, as for a list behind a URL, or one that a build computes."""
    found: list[object] = []
    todo, places = (
        [listed],
        " ".join(os.environ.get(variable, "") for variable in ("PIP_FIND_LINKS", "UV_FIND_LINKS")).split(),
    )
    while todo:
        try:
            data = (path := todo.pop()).read_bytes()
        except (OSError, ValueError):
            return None
        text = saved_text.decode(data, "replace")
        found.append((data, [os.environ.get(name) for name in _VARIABLE.findall(text)]))
        todo += requirement_files.included_by(text, path.parent)
        places += _LINKS.findall(text)
        if len(found) > requirement_files.LISTS_MAX or (path.name == "pyproject.toml" and _COMPUTED.search(text)):
            return None
    for place in (home / link.removeprefix("file://") for link in places):
        with contextlib.suppress(OSError, ValueError):
            found.append(
                sorted(
                    (file.name, file.stat().st_mtime_ns) for file in place.iterdir() if file.suffix in _DISTRIBUTIONS
                )
            )
    return found


def load(key: str) -> Entry | None:
    """Returns the cached entry and marks its files as used, or None if any of them is incomplete."""
    with contextlib.suppress(OSError, msgspec.DecodeError):
        entry = msgspec.json.decode((path := _directory() / f"{key}.json").read_bytes(), type=Entry)
        if all(os.path.getsize(extent.path) >= extent.offset + extent.size for extent in entry.extents):
            for used in (str(path), *(extent.path for extent in entry.extents)):
                os.utime(used)
            return entry
    return None


def save(key: str, entry: Entry) -> None:
    """Atomically writes the entry to the cache under the key, and then prunes the cache."""
    _write([msgspec.json.encode(entry)]).replace(_directory() / f"{key}.json")
    _prune()


def remembered(key: str) -> list[str] | None:
    """Returns the names that `remember` has stored under a key, or None."""
    entry = load(key)
    return None if entry is None else list(entry.notes)


def remember(key: str, names: Iterable[str]) -> None:
    save(key, Entry("", (), notes=tuple(sorted(names))))


def keep(archive: Iterable[bytes]) -> Entry:
    """Stores an archive under its digest. Raises OSError."""
    digest = artifacts.Digest()

    def pieces() -> Iterator[bytes]:
        """Yields the archive's pieces, and adds each to the digest."""
        for piece in archive:
            digest.update(piece)
            yield piece

    written = _write(pieces())
    path = written.replace(written.with_name(str(digest)))
    return Entry(str(digest), (Extent(str(path), 0, path.stat().st_size),))


def _directory() -> Path:
    return caches.cache_directory("environments").absolute()


def _write(pieces: Iterable[bytes]) -> Path:
    """Writes the pieces to a new temporary file in the cache, syncs it, and returns its path."""
    _directory().mkdir(mode=0o700, parents=True, exist_ok=True)
    path = _directory() / f"new-{secrets.token_hex(8)}"
    try:
        with path.open("xb") as file:
            file.writelines(pieces)
            file.flush()
            os.fsync(file.fileno())
    except BaseException:
        path.unlink(missing_ok=True)
        raise
    return path


def _prune() -> None:
    """Deletes cache files that were unused for 30 days, or for a day if the cache is too large."""
    size_bytes = 0
    with contextlib.suppress(OSError):  # another batch may prune too
        for status, path in sorted(((file.stat(), file) for file in _directory().iterdir()), key=_newest_first):
            size_bytes += status.st_size
            if time.time() - status.st_mtime > (_UNUSED_S_MAX if size_bytes <= _BYTES_MAX else 86_400):
                path.unlink()


def _newest_first(found: tuple[os.stat_result, Path]) -> float:
    return -found[0].st_mtime
