"""Recodes an encrypted chunk into six shards, any four of which restore it.

A shard's header names the library's version, so another release may produce other bytes, and another name, for the
same position. Shards of different versions decode together.
"""

import functools
from collections.abc import Sequence
from typing import Final

from pyeclib.ec_iface import ECDriver, ECDriverError

from cloudless.backups.repository.cipher import name_of
from cloudless.errors import Corrupt

DATA_SHARDS: Final = 4
SHARDS: Final = 6


def encode(chunk: bytes) -> list[bytes]:
    """Returns the chunk's six shards, by position."""
    return list(_driver().encode(chunk))


def decode(name: bytes, shards: Sequence[bytes]) -> bytes:
    """Restores a chunk from shards of at least four positions, and verifies it against its name. Raises Corrupt."""
    try:
        chunk: bytes = _driver().decode(list(shards), force_metadata_checks=True)
    except ECDriverError as error:
        raise Corrupt(f"the shards of chunk {name.hex()} cannot be decoded: {error}", reason="ChunkDamaged") from None
    if name_of(chunk) != name:
        raise Corrupt(f"the shards of chunk {name.hex()} decode to wrong data", reason="ChunkDamaged")
    return chunk


@functools.cache
def _driver() -> ECDriver:
    return ECDriver(k=DATA_SHARDS, m=SHARDS - DATA_SHARDS, ec_type="isa_l_rs_cauchy")
