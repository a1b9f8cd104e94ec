"""Keeps the text of the files that were last copied into a volume, which a later merge needs as its base.

The texts are in the volume's ledger, so that snapshots, standbys and moves take them along. Each of those stores the
whole ledger, so the texts have a budget, and the files nearest to the top of the directory come first.
"""

import base64
import binascii
import contextlib
import zlib
from collections.abc import Callable, Iterable
from typing import Final

from cloudless.archive.digests import MERGED_BYTES_MAX, content_digests, is_mergeable

BUDGET_BYTES: Final = 2**20  # compressed
_FILES_MAX: Final = 2_000


def remember(bases: dict[str, str], names: Iterable[str], read: Callable[[str], bytes | None]) -> None:
    """Stores the text of these files as far as the budget allows. `read` returns it, or None if it is unknown."""
    new, kept, left_bytes = set(names), {}, BUDGET_BYTES
    for name in sorted(bases.keys() | new, key=lambda name: (name.count("/"), name))[:_FILES_MAX]:
        packed = _packed(read(name)) if name in new else bases[name]
        if packed and len(packed) <= left_bytes:
            kept[name] = packed
            left_bytes -= len(packed)
    bases.clear()
    bases.update(kept)


def _packed(text: bytes | None) -> str:
    return base64.b64encode(zlib.compress(text)).decode() if text is not None and is_mergeable(text) else ""


def recall(bases: dict[str, str], name: str, digest: str) -> bytes | None:
    """Returns the file's text if it is stored, and is the version with this digest."""
    with contextlib.suppress(KeyError, binascii.Error, zlib.error):  # the ledger may come from any snapshot
        text = zlib.decompressobj().decompress(base64.b64decode(bases[name]), MERGED_BYTES_MAX)
        return text if digest in content_digests(text) else None
    return None
