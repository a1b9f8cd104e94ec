"""Defines the fabric's default protection, and decides which volumes it covers."""

from typing import Annotated, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.resources.snapshotschedule.model import EXEMPT
from cloudless.resources.volume.model import NO_PROTECTION, PersistentVolume, is_external
from cloudless.resources.volume.policy import SnapshotDestination

SCHEMA: Final = 18
COVER_SCHEMA: Final = 19
OFFSITE_RECENT: Final = 6  # default snapshots that the off-site target keeps of the last hours
KEEP_DAYS, KEEP_DAYS_MAX = 14, 180
DISK_MARGIN_BYTES: Final = 2**30  # default copies give way when a disk can spare less


@quick_frozen
class OffsiteTarget:
    destination: SnapshotDestination = SnapshotDestination()
    schedule: str = ""  # of the volumes that have none; empty: hourly
    keep_days: int = 0  # of which that schedule keeps the first snapshot; 0: KEEP_DAYS
    since_ms: int = 0  # when the destination or the password last changed
    covers_all: Annotated[bool, Since(19)] = False  # also buckets, built and imported images, and the control plane


@quick_frozen
class SavedCopy:
    """Records the copy of an image or of the control plane at the off-site target."""

    kind: str = ""
    name: str = ""
    digest: str = ""
    saved_at_ms: int = 0  # 0: it has none with this digest
    failure: str = ""  # of the latest attempt

    @property
    def wanted(self) -> SavedCopy:
        """Returns the record without its results."""
        return SavedCopy(self.kind, self.name, self.digest)


@quick_frozen
class SavedApp:
    """Records the latest copy of an app at the off-site target."""

    namespace: str = ""
    name: str = ""
    created_at_ms: int = 0
    saved_at_ms: int = 0  # 0: it has none
    revision: int = 0
    digest: str = ""
    failure: str = ""  # of the latest attempt

    @property
    def key(self) -> tuple[str, str, int]:
        return self.namespace, self.name, self.created_at_ms


@quick_frozen
class FabricProtection:
    """Holds the fabric's settings for default copies and its off-site target. A fabric that an earlier release created
    has no record, until an administrator decides."""

    metadata: Metadata = Metadata("fabric", "")
    revision: int = 0
    copies: bool | None = None  # whether volumes get a standby and snapshots by default; None: nobody has decided
    offsite: OffsiteTarget | None = None
    earlier_passwords: tuple[str, ...] = ()  # the sealed credentials of earlier targets that have another password
    saved_apps: tuple[SavedApp, ...] = ()
    saved_copies: Annotated[tuple[SavedCopy, ...], Since(19)] = ()
    # The target from which the fabric was restored, and the time of the control plane's copy. None and 0 once a target
    # is set or removed.
    suspended: Annotated[OffsiteTarget | None, Since(19)] = None
    restored_from_ms: Annotated[int, Since(19)] = 0


PROTECTION: Final = Table(kind="fabric-protection", record=FabricProtection, field="fabric_protection", since=12)
_UNDECIDED: Final = FabricProtection()


def protection_of(state: State) -> FabricProtection:
    """Returns the fabric's stored default protection, or an undecided one if none is stored."""
    return state.table(FabricProtection).get(PROTECTION.key(_UNDECIDED), _UNDECIDED)


def takes_defaults(volume: PersistentVolume) -> bool:
    """Returns whether the fabric's defaults apply to the volume, if there are any."""
    return volume.spec.protection != NO_PROTECTION and not (volume.status.copy_of or volume.status.kept_from)


def is_covered(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume gets default copies, where a node can keep them."""
    return bool(protection_of(state).copies) and takes_defaults(volume) and not is_external(volume.spec)


def offsite_for(state: State, volume: PersistentVolume) -> OffsiteTarget | None:
    """Returns the fabric's off-site target, or None if there is none or the volume has opted out."""
    is_exempt = not takes_defaults(volume) or volume.metadata.labels.get(EXEMPT) == "true"
    return None if is_exempt else protection_of(state).offsite


def has_default_standby(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's standby, if a node can keep one, is one that nobody has asked for."""
    return volume.spec.standby is None and is_covered(state, volume)


def wants_standby(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's spec asks for a standby, or the default protection covers it."""
    return volume.spec.standby is not None or is_covered(state, volume)
