"""Implements BackupStatusService, which serves `cloudless.backups.protection` from the same facts as the problems."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from cloudless.api.v1 import backup_status_pb2 as pb
from cloudless.backups.protection.report import backup_status
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc.access import in_filter, namespace_or_default, view_visible
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.rpc.services.problems import FactReader
from cloudless.core.model import Role
from cloudless.problems.model import SOURCES

_FIELDS: Final = ("nodes", "volumes", "snapshots", "buckets", "storage", "unmanaged", "offsite")
_SOURCES: Final = [source for source in SOURCES if source.field in _FIELDS]


class BackupStatus(FactReader):
    async def GetBackupStatus(self, request: pb.GetBackupStatusRequest, context: Any) -> pb.GetBackupStatusResponse:
        caller = current().caller
        # The fate of a namespace's data depends on the coordinators, even for a caller who may not see them.
        response: pb.GetBackupStatusResponse = await self.judge(
            lambda facts: backup_status(facts, lambda namespace: caller.may(Role.VIEWER, namespace or EVERYWHERE)),
            _SOURCES,
            None if request.all_namespaces else namespace_or_default(request.namespace),
            await self.statuses(context),
            context,
        )
        return response


def servicer(servicers: Callable[[], Sequence[Servicer]]) -> Servicer:
    """Declares the BackupStatusService. `servicers` returns all servicers, including this one."""
    return Servicer(
        pb.DESCRIPTOR.services_by_name["BackupStatusService"],
        lambda backend: BackupStatus(backend, servicers()),
        (Method("GetBackupStatus", view_visible(in_filter), READ, "GET /v1/backup-status"),),
    )
