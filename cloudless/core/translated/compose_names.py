"""Names the resources that a Compose project becomes. The names identify existing volumes, so they never change."""

from __future__ import annotations

import hashlib
import posixpath
import re
from typing import Final

from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_label_value

_ORDINAL_LENGTH: Final = len("--9999")


def digest(text: str, length: int = 6) -> str:
    """Returns the first `length` hex digits of the text's SHA-256."""
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:length]


def dns_label(text: str, *, unique_by: str = "", length_max: int = NAME_LENGTH_MAX) -> str:
    """Converts text to a valid resource name. It ends with a hash if `unique_by` is given, or if the text is too long
    or has no letters."""
    name = re.sub("[^a-z0-9-]+", "-", text.lower()).strip("-")
    if name and len(name) <= length_max and not unique_by:
        return name
    return f"{name[: max(0, length_max - 7)].rstrip('-')}-{digest(unique_by or text)}".lstrip("-")


def label_value(text: str) -> str:
    """Returns the text if it is a valid label value, and otherwise a unique DNS label made from it."""
    return text if is_label_value(text) else dns_label(text, unique_by=text)


def short_names(services: list[str]) -> dict[str, str]:
    """Returns a distinct DNS label for each service. A service whose name is valid keeps it."""
    taken = {name for name in services if dns_label(name) == name}
    labels = {}
    for name in services:
        label = dns_label(name)
        labels[name] = dns_label(name, unique_by=name) if label != name and label in taken else label
        taken.add(labels[name])
    return labels


def anonymous_volume_name(*, project: str, service: str, workload: str, path: str) -> str:
    """Names an anonymous volume. The name is the same whether the file or the image declares the path, so the data
    survives a switch."""
    length_max = NAME_LENGTH_MAX - _ORDINAL_LENGTH - len(workload)
    return dns_label(posixpath.basename(path), unique_by=f"{project} {service} {path}", length_max=length_max)


def repository(image: str) -> str:
    """Returns the last part of an image's name, without tag or digest, which a new version or a mirror keeps."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]
