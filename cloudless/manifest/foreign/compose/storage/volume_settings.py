"""Converts the `x-cloudless` of a named volume, or of the Volume that a local directory becomes."""

from __future__ import annotations

from cloudless.core.syntax.labels import WRITERS
from cloudless.manifest.foreign.compose.values import put, set_entry
from cloudless.manifest.foreign.reading import Reader, Writer


def describe(volume: Writer, own: Reader) -> None:
    """Copies the settings in `x-cloudless`, such as size, node and snapshots, into the Volume."""
    for key in ("size", "node", "disk", "protection"):
        put(volume, f"spec.{key}", own.word(key), own.place(key))
    if (writers := own.word("writers")) == "many":
        set_entry(volume, "metadata.annotations", WRITERS, writers, own.place("writers"))
    elif writers not in ("", "one"):
        own.refuse("writers", f"{writers[:40]!r} is not known", "write one or many")
    for key in ("snapshots", "standby", "failover"):
        volume.put(f"spec.{key}", own.take(key), own.place(key))
