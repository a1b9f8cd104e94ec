"""Names the files in which a volume differs from the source that is copied into it. Its node finds them."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any, Final

from cloudless.core.syntax.labels import COMPOSE_CONTENT

FILES_DIFFER: Final = "FilesDiffer"  # the reason of the problem, and the outcome of a commit that is not in effect
SETTLE: Final = "cloudlessctl volume settle"
REPORTED_MAX: Final = 50  # files of each kind in a volume's status
_NAMED_MAX: Final = 10
_IN_COMMAND_MAX: Final = 3


def differing(volume: Any) -> tuple[Sequence[str], Sequence[str]]:
    """Returns the files whose edits have not arrived, and those that have left the source and are still there. Imported
    data has no source any more. Takes a PersistentVolume or its message."""
    status = volume.status
    is_data = volume.metadata.annotations.get(COMPOSE_CONTENT) == "data"
    return ((), ()) if is_data or status.copy_of or status.kept_from else (status.unapplied_files, status.left_files)


def described(unapplied: Sequence[str], left: Sequence[str]) -> str:
    """Describes both kinds of difference in a sentence that lacks its subject, the volume; "" if there are none."""
    parts = []
    if unapplied:
        parts.append(f"does not get your version of {_format_paths(unapplied)}, which the app has changed")
    if left:
        parts.append(f"still has {_format_paths(left)}, which your files no longer have")
    return ", and ".join(parts)


def how_to_settle(namespace: str, name: str, paths: Sequence[str]) -> str:
    """Returns advice on running `volume settle`. The command names the files if they are few, so that it changes no
    others that differ by the time it runs."""
    is_short = len(paths) <= _IN_COMMAND_MAX and all(path.isprintable() and not path.startswith("-") for path in paths)
    command = f"{SETTLE} {shlex.join([name, *(paths if is_short else ())])} -n {namespace}"
    return f"run `{command} --use source` to follow your files, or `--use volume` to keep what is there"


def _format_paths(paths: Sequence[str]) -> str:
    """Joins the first few paths with commas, replacing unprintable characters with "?"."""
    text = ", ".join(paths[:_NAMED_MAX]) + (" and more" if len(paths) > _NAMED_MAX else "")
    return "".join(character if character.isprintable() else "?" for character in text)
