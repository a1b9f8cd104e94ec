"""Compacts the etcd revisions that snapshots have replaced.

Compaction affects the whole etcd cluster, and a client whose watch was briefly interrupted must still be able to
resume. It is therefore delayed, unless snapshots follow each other so fast that etcd could fill up.
"""

import asyncio
from collections import deque
from typing import Final

import structlog

from cloudless.aio.waiting import wait_for_event
from cloudless.coordinator.etcd.client import EtcdClient
from cloudless.errors import CloudlessError, Compacted, PermissionDenied

log = structlog.get_logger(__name__)

HISTORY_S: Final = 300.0
SNAPSHOTS_MAX: Final = 3  # maximum snapshots kept in etcd's history


class Compactor:
    """Compacts etcd's history. Event loop only. `tasks` holds the pending compactions, for the owner to cancel."""

    def __init__(self, client: EtcdClient) -> None:
        self._client = client
        self._due: deque[asyncio.Event] = deque()
        self.tasks: set[asyncio.Task[None]] = set()

    def replaced(self, revision: int) -> None:
        """Schedules a delayed compaction up to the revision at which a snapshot was stored."""
        due = asyncio.Event()
        self._due.append(due)
        if len(self._due) > SNAPSHOTS_MAX:
            self._due[0].set()
        task = asyncio.get_running_loop().create_task(self._compact(revision, due))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def _compact(self, revision: int, due: asyncio.Event) -> None:
        """Compacts once it is due. A failure is harmless: the next snapshot's compaction covers this revision too."""
        await wait_for_event(due, HISTORY_S)
        self._due.remove(due)
        try:
            await self._client.compact(revision)
        except Compacted:
            log.debug("etcd.compacted_by_others", revision=revision)
        except PermissionDenied as error:
            log.warning(
                "etcd.may_not_compact",
                cause=error.message,
                remedy="this etcd allows only its root user to compact, and will grow until it is full: start it "
                "with --auto-compaction-retention=1, and set store.etcd.compact to false",
            )
        except CloudlessError as error:
            log.info("etcd.not_compacted", revision=revision, cause=error.message)
