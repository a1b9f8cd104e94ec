"""The names of the resources that a Compose project becomes. They identify existing volumes, so they never change."""

from __future__ import annotations

import hashlib
import posixpath
import re
from typing import Final

from cloudless.core.syntax.labels import NAME_LENGTH_MAX

_ORDINAL_LENGTH: Final = len("--9999")


def digest(text: str, length: int = 6) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:length]


def dns_label(text: str, *, unique_by: str = "", length_max: int = NAME_LENGTH_MAX) -> str:
    """A valid resource name. It ends with a hash if `unique_by` is given, or if the text is too long or has no
    letters."""
    name = re.sub("[^a-z0-9-]+", "-", text.lower()).strip("-")
    if name and len(name) <= length_max and not unique_by:
        return name
    return f"{name[: max(0, length_max - 7)].rstrip('-')}-{digest(unique_by or text)}".lstrip("-")


def anonymous_volume_name(*, project: str, service: str, workload: str, path: str) -> str:
    """The name does not depend on whether the file or the image declares the path, so the data survives a switch."""
    length_max = NAME_LENGTH_MAX - _ORDINAL_LENGTH - len(workload)
    return dns_label(posixpath.basename(path), unique_by=f"{project} {service} {path}", length_max=length_max)
