"""Records new restore points on the leader. It never calls the off-site target, so no outage delays a point."""

from typing import Final

import structlog

from cloudless.aio import work_pool
from cloudless.coordinator.apps.restore_points import plan
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App
from cloudless.resources.volumesnapshot.model import VolumeSnapshot

log = structlog.get_logger(__name__)

ACTOR: Final = "system/restore-points"
PERIOD_S: Final = 1.0


class PointRecording(LeaderLoop):
    def __init__(self, store: Store[State]) -> None:
        super().__init__(store, "restore-points", period_s=PERIOD_S)
        self._store = store
        self._seen: tuple[object, object] = (None, None)  # the snapshots and the apps of its last pass

    async def lead(self, term: int) -> None:
        state = self._store.snapshot.state
        snapshots, apps = state.table(VolumeSnapshot), state.table(App)
        if not (len(snapshots) and len(apps)) or (snapshots is self._seen[0] and apps is self._seen[1]):
            return
        for command in await work_pool.run(ACTOR, lambda: list(plan.additions(state))):
            await self._store.propose(command, actor=ACTOR, term=term)
        self._seen = snapshots, apps

    def on_error(self, error: CloudlessError) -> None:
        log.warning("restore_points.not_recorded", cause=error.message)
