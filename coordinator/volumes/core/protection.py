"""The fabric's default protection, and the volumes that it covers."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.volume.model import NO_PROTECTION, PersistentVolume, is_external

SCHEMA: Final = 18
DISK_MARGIN_BYTES: Final = 2**30  # default copies give way when a disk can spare less


@quick_frozen
class FabricProtection:
    """A fabric that an earlier release created has no record, until an administrator decides."""

    metadata: Metadata = Metadata("fabric", "")
    revision: int = 0
    copies: bool | None = None  # whether volumes get a standby and snapshots by default; None: nobody has decided


PROTECTION: Final = Table(kind="fabric-protection", record=FabricProtection, field="fabric_protection", since=12)
_UNDECIDED: Final = FabricProtection()


def protection_of(state: State) -> FabricProtection:
    return state.table(FabricProtection).get(PROTECTION.key(_UNDECIDED), _UNDECIDED)


def takes_defaults(volume: PersistentVolume) -> bool:
    """Whether the fabric's defaults apply to the volume, if there are any."""
    return volume.spec.protection != NO_PROTECTION and not (volume.status.copy_of or volume.status.kept_from)


def is_covered(state: State, volume: PersistentVolume) -> bool:
    """Whether it gets default copies, where a node can keep them."""
    return bool(protection_of(state).copies) and takes_defaults(volume) and not is_external(volume.spec)


def has_default_standby(state: State, volume: PersistentVolume) -> bool:
    """Whether its standby, if a node can keep one, is one that nobody has asked for."""
    return volume.spec.standby is None and is_covered(state, volume)


def wants_standby(state: State, volume: PersistentVolume) -> bool:
    return volume.spec.standby is not None or is_covered(state, volume)
