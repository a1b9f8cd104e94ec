"""Converts the `x-cloudless` of a named volume, or of the Volume that a local directory becomes."""

from __future__ import annotations

from cloudless.manifest.foreign.compose.values import put
from cloudless.manifest.foreign.reading import Reader, Writer


def describe(volume: Writer, own: Reader) -> None:
    for key in ("size", "node", "disk", "protection"):
        put(volume, f"spec.{key}", own.word(key), own.place(key))
    for key in ("snapshots", "standby", "failover"):
        volume.put(f"spec.{key}", own.take(key), own.place(key))
