"""Derives the name of the workflow for a BPMN process."""

from __future__ import annotations

import hashlib
import re
from typing import Final

_NAME_MAX: Final = 63


def workflow_name(process_id: str) -> str:
    """Returns the workflow's name: `Order_Process` gives `order-process`, and a valid name gives itself. Stored call
    activities depend on this mapping, so it can never change."""
    name = re.sub(r"[^a-z0-9-]", "-", process_id.lower()).strip("-")
    if name and len(name) <= _NAME_MAX and process_id.isascii():
        return name
    digest = hashlib.sha256(process_id.encode(errors="replace")).hexdigest()[:8]
    return f"{name[: _NAME_MAX - 9].strip('-') or 'process'}-{digest}"
