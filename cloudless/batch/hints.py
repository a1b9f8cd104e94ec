"""The next step after failed items. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from cloudless.batch import packages
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.payload import Payload

_READ_ONLY: Final = re.compile(r"permission denied|read-only file system", re.IGNORECASE)


def after(failed: Sequence[MapResult], sent: Payload, options: MapOptions) -> str:
    if not failed:
        return ""
    codes, lines = {each.code for each in failed}, {line for each in failed[:100] for line in each.last_lines}
    refusals = [line for line in lines if _READ_ONLY.search(line)]
    if name := next((name for name in sent.files if any(name in line for line in refusals)), ""):
        return f"{name} went along with the command, and is read-only there; if items write it, move your own copy away"
    if name := next((name for name in sent.left_out if any(name.rstrip("/") in line for line in lines)), ""):
        return f"{name} did not go along with the command; --include {name} sends it"
    if hint := packages.hint(failed, options):
        return hint
    if codes & {"Interrupted", "Lost"}:
        return (
            "items that were stopped, as by a drain or for a service that needed the room, may have run in part; "
            "the same command starts them again"
        )
    if any("status 137" in each.error for each in failed):
        return "if items ran out of memory, state what one needs with --memory, and repeat the command"
    return "the same command runs the failed items again; add --keep if you change it or its script"
