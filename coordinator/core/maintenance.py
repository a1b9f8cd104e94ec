"""Records sweeps and scrubs, and whether an admin has accepted the latest restore.

Each class has the fields of its message in repair.proto.
"""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata

_FABRIC: Final = Metadata("fabric", "")


@quick_frozen
class ScrubResult:
    node_id: str = ""
    request: int = 0
    finished_at_ms: int = 0
    chunks: int = 0
    damaged: int = 0


@quick_frozen
class Maintenance:
    metadata: Metadata = _FABRIC
    revision: int = 0
    mark: int = 0
    marked_at_ms: int = 0
    garbage: bool = False
    sweep: int = 0
    scrub: int = 0
    resumed: int = 0
    dropped: int = 0
    corrected: int = 0
    scrubs: tuple[ScrubResult, ...] = ()

    def suspended(self, index: int) -> bool:
        """Returns whether collection is suspended at this log index, because no admin has resumed it since the last
        restore."""
        return restored_since(self.resumed, index)


MAINTENANCE: Final = Table(kind="maintenance", record=Maintenance, field="storage_maintenance", since=10)
_NO_MAINTENANCE: Final = Maintenance()


def maintenance_of(state: State) -> Maintenance:
    """Returns the maintenance record, or an empty default."""
    return state.table(Maintenance).get(MAINTENANCE.key(_NO_MAINTENANCE), _NO_MAINTENANCE)
