"""Maps the current objects of a bucket's snapshot to files."""

import hashlib
import stat
from collections.abc import Sequence
from typing import Final
from urllib.parse import quote

from cloudless.backups.repository import manifest, object_list
from cloudless.backups.repository.manifest import Entry
from cloudless.backups.repository.object_list import Listed

OTHER_KEYS: Final = b"_other_keys"  # the directory of the objects whose keys are no paths


def current(listed: Sequence[Listed], prefix: str) -> list[Listed]:
    """Returns the newest version of each object below the prefix, unless that is a delete marker."""
    newest = (history[0] for history in object_list.histories(listed))
    return [item for item in newest if item.version.data_id and item.version.key.startswith(prefix)]


def entries(objects: Sequence[Listed], *, directory_time_ms: int) -> list[Entry]:
    """Returns the objects as file entries, each directory directly before its contents. No readable object is left out,
    and none leaves the top directory."""
    paths = [(_path(listed), listed) for listed in objects if not listed.version.unreadable]
    directories = {path[:depth] for path, _ in paths for depth in range(1, len(path))}
    found: dict[tuple[bytes, ...], Entry] = {}
    for path, (version, pieces) in paths:
        if path in directories:
            path = _other(version.key)
            directories.add(path[:-1])
        if path[-1]:
            time_ns = version.modified_at_ms * 10**6
            found[path] = Entry(
                path[:-1], path[-1], stat.S_IFREG | 0o644, 0, 0, time_ns, time_ns, {}, version.size, pieces
            )
    for path in directories | {(manifest.ROOT,)}:
        time_ns = directory_time_ms * 10**6
        found[path] = Entry(path[:-1], path[-1], stat.S_IFDIR | (0o755 if path[1:] else 0o700), 0, 0, time_ns, time_ns)
    return [found[path] for path in sorted(found)]


def _path(listed: Listed) -> tuple[bytes, ...]:
    """Returns an object's path as a file. Its last name is empty for a directory marker, as S3 consoles make it."""
    names = listed.version.key.encode().split(b"/")
    checked = names[:-1] if not names[-1] and not listed.version.size else names
    valid = all(name not in (b"", b".", b"..") and len(name) <= 255 and b"\0" not in name for name in checked)
    if valid and names[0] != OTHER_KEYS and len(names) < manifest.DEPTH_MAX:
        return (manifest.ROOT, *names)
    return _other(listed.version.key)


def _other(key: str) -> tuple[bytes, ...]:
    """Returns the path below OTHER_KEYS for an object whose key cannot be its path."""
    name = f"{hashlib.sha256(key.encode()).hexdigest()[:16]}-{quote(key, safe='')[-200:]}"
    return manifest.ROOT, OTHER_KEYS, name.encode()
