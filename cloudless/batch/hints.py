"""Suggests the next step after failed items. Pure."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from typing import Final

from cloudless.batch.core import batch_files
from cloudless.batch.files.payload import Payload
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.outputs import merge
from cloudless.batch.outputs.collection import NOT_COLLECTED
from cloudless.batch.software import packages

_NEEDED: Final = re.compile(r"it needs (.+?)(?:, | and )")
_NO_FILE: Final = re.compile(r"no such file|not found|does not exist|cannot open|can't open", re.IGNORECASE)
_DENIED: Final = re.compile(r"permission denied|read-only file system", re.IGNORECASE)
_ABSOLUTE: Final = re.compile(r"""(^|[\s'"‘])/\w""")  # noqa: RUF001 - GNU's tools quote so
_IN_ENVIRONMENT: Final = re.compile(r"/(packages|programs)/")
_AS_ARGUMENT: Final = "an absolute path in a script means the node; pass it as an argument, or make it relative"
_BY_CODE: Final = {
    merge.EXISTS: "--overwrite lets items replace or delete files that you have; "
    "with --keep those stay, and an item still fails if it would lose its input",
    merge.CONFLICT: "items do not see each other's files; "
    "let each write its own, print and collect with -k, or give one item all inputs with -N",
    merge.UNSEEN: "move your file away, or show it to items with --include; --keep leaves it as it is",
    merge.OUTSIDE: "if the command may write there, name the directory with --include",
    NOT_COLLECTED: f"{_AS_ARGUMENT}; temporary files belong in $TMPDIR",
}


def after(failed: Sequence[MapResult], sent: Payload, options: MapOptions, *, has_results: bool = False) -> str:
    """Returns a hint on how to fix the failed items, or an empty string if there are none."""
    if not failed:
        return ""
    codes, lines = {result.code for result in failed}, {line for result in failed[:100] for line in result.last_lines}
    needed = (_NEEDED.match(result.error) for result in failed if result.code == batch_files.FILE_NOT_SENT)
    if found := next(filter(None, needed), None):
        name = shlex.quote(found[1])
        kept = "; with --keep, the items that are done stay done" if has_results else ""
        return f"--include {name} sends it, and so does its directory; --exclude {name} hides it from items{kept}"
    if hint := next((hint for code, hint in _BY_CODE.items() if code in codes), ""):
        return hint
    if hint := packages.hint(failed, options):
        return hint
    about_files = [line for line in lines if _NO_FILE.search(line) or _DENIED.search(line)]
    if name := next((name for name in sent.left_out if any(name.rstrip("/") in line for line in about_files)), ""):
        return f"{name} did not go along with the command; --include {name} sends it"
    if any(_IN_ENVIRONMENT.search(line) and _DENIED.search(line) for line in about_files):
        return "installed packages are read-only; write to $TMPDIR, or to $XDG_CACHE_HOME for downloads"
    if any(map(_ABSOLUTE.search, about_files)):
        return _AS_ARGUMENT
    if about_files:
        return "an item has its own input and the files that the command names; --include sends more"
    if codes & {"Interrupted", "Lost"}:
        return (
            "items that were stopped, as by a drain or for a service that needed the room, may have run in part; "
            "the same command starts them again"
        )
    if any("status 137" in result.error for result in failed):
        return "if items ran out of memory, state what one needs with --memory, and repeat the command"
    return "the same command runs the failed items again; add --keep if you change it or its script"
