"""Suggests the next step after failed items. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from cloudless.batch.core import batch_files, batches
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.outputs import merge
from cloudless.batch.software import packages

_DENIED: Final = re.compile(r"permission denied|read-only file system", re.IGNORECASE)
_IN_ENVIRONMENT: Final = re.compile(r"/(packages|programs)/")
_BY_CODE: Final = {
    merge.EXISTS: "--overwrite lets items replace or delete files that you have; "
    "with --keep those stay, and an item still fails if it would lose its input",
    **dict.fromkeys(
        merge.BETWEEN_ITEMS,
        "these items depend on each other; after `cloudlessctl map --undo`, the same command runs them one by one",
    ),
    merge.CONFLICT: "the same command runs the failed items on what is here now",
    merge.UNSEEN: "move your file away, or show it to items with --include",
    merge.OUTSIDE: "if the command may write there, name the directory with --include",
    batch_files.FILE_NOT_SENT: "--exclude hides a file from items, and `cloudlessctl node own` makes a node your own",
    batches.SYSTEM_MISSING: "your own Linux machines with containers can show that file, if --include names it; "
    "`--with none` runs items without your system",
    batches.MODULE_MISSING: "`--with none` runs items without the packages that they only look for",
    batch_files.NO_TRUE_VIEW: "your own machines with containers give items your variables and your paths",
}


def after(failed: Sequence[MapResult], options: MapOptions) -> str:
    """Returns a hint on how to fix the failed items, or an empty string if there are none."""
    if not failed:
        return ""
    codes, lines = {result.code for result in failed}, {line for result in failed[:100] for line in result.last_lines}
    if hint := next((hint for code, hint in _BY_CODE.items() if code in codes), ""):
        return hint
    if hint := packages.hint(failed, options):
        return hint
    if any(_IN_ENVIRONMENT.search(line) and _DENIED.search(line) for line in lines):
        return "installed packages are read-only; write to $TMPDIR, or to $XDG_CACHE_HOME for downloads"
    if codes & {"Interrupted", "Lost"}:
        return (
            "items that were stopped, as by a drain or for a service that needed the room, may have run in part; "
            "the same command starts them again"
        )
    if any("status 137" in result.error for result in failed):
        return "if items ran out of memory, state what one needs with --memory, and repeat the command"
    return "the same command runs the failed items again; add --keep if you change it or its script"
