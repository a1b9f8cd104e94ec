"""Keeps the administrators' names in the data directory, for `user restore-access`, which has no other access."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from cloudless import admin_context
from cloudless.coordinator.access.core import rbac
from cloudless.coordinator.core.state import State
from cloudless.host.files import write_private

INTERVAL_S: Final = 0.5

log = structlog.get_logger(__name__)


def administrators(state: State) -> list[str]:
    """Returns the cluster admins' names by preference: the first admin, then those who were not invited, then the
    oldest."""
    users = [user for user in state.users.values() if rbac.is_cluster_admin(user)]
    users.sort(key=lambda u: (u.name != admin_context.FIRST_ADMIN, bool(u.invited_by), u.created_at_ms, u.name))
    return [user.name for user in users]


class AdministratorsFile:
    def __init__(self, data_dir: Path, state: Callable[[], State]) -> None:
        self._path, self._state = data_dir / admin_context.ADMINISTRATORS_FILE, state
        self._users: object = None
        self._written: list[str] = []

    async def run(self) -> None:
        """Updates the administrators file at a fixed interval, forever."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            await self.update()

    async def update(self) -> None:
        """Rewrites the file if the names have changed. A failed write is retried at the next change of a user, or the
        next start."""
        state = self._state()
        if state.users is self._users:
            return
        self._users, names = state.users, administrators(state)
        if names and names != self._written:  # a member that has not replayed its log knows nobody
            try:
                await asyncio.to_thread(write_private, self._path, json.dumps(names).encode())
                self._written = names
            except OSError as error:
                log.warning("coordinator.administrators_not_noted", file=str(self._path), cause=str(error))
