"""Reads the facts for the leader's loop as `ListProblems` does for a viewer of every namespace."""

import asyncio
from dataclasses import replace
from typing import Any, Final

import structlog

from cloudless.aio import work_pool
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.notifications.core.observation import Observation, observe
from cloudless.coordinator.rpc.call import Call, Principal, enter
from cloudless.coordinator.rpc.services.problems import FactReader
from cloudless.core.model import Role, RoleBinding
from cloudless.errors import CloudlessError
from cloudless.identity.spiffe import USER
from cloudless.problems.find import find_problems
from cloudless.problems.model import SOURCES, Facts

_READ_S_MAX: Final = 60.0  # a list that hangs, as on a stalled disk, must not hold back the other problems
_VIEWER: Final = Principal(USER, "", "", 0, bindings=(RoleBinding(Role.VIEWER, EVERYWHERE),), actor="system/alerts")

# It looks every few seconds, which is too often to ask the nodes.
_SOURCES: Final = [replace(source, only="") if source.only == "ask_nodes" else source for source in SOURCES]

log = structlog.get_logger(__name__)


class Observer(FactReader):
    async def look(self) -> Observation:
        """Reads the facts, finds the problems, and returns them as an observation."""
        return await asyncio.create_task(self._look())  # the caller's identity ends with the task

    async def _look(self) -> Observation:
        """Reads all sources and returns the problems found; only a failure to read the nodes raises."""
        enter(Call("alerts", None, False, False, {}, principal=_VIEWER))
        coordinators = await self.statuses(None)
        found: dict[str, Any] = {}
        for source in _SOURCES:
            try:
                async with asyncio.timeout(_READ_S_MAX):
                    found[source.field] = await self._read(source, None, None)
            except (CloudlessError, TimeoutError) as error:
                if source.field == "nodes":  # without them, every effect of a sleeping node would be sent
                    raise
                log.warning("alerts.not_read", source=source.field, cause=repr(error))
        facts = Facts(self._backend.clock.now_ms(), coordinators, **found)
        problems = await work_pool.run(_VIEWER.share, find_problems, facts)
        return observe(self._backend.state, facts, problems, complete=len(found) == len(SOURCES))
