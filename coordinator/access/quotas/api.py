"""Serves QuotaService."""

from typing import Final

from cloudless.api.v1 import quota_pb2
from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.access.quotas.state import TABLE, DeleteQuota, PutQuota
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.core.replacing import replace
from cloudless.resources.quota.model import RUNS, Quota, QuotaSpec, QuotaStatus, format_amount, validate_quota


class Quotas(KindHandlers[Quota, QuotaSpec]):
    service = quota_pb2.DESCRIPTOR.services_by_name["QuotaService"]
    table = TABLE
    noun = "quota"
    spec_type = QuotaSpec
    validate = staticmethod(validate_quota)
    put_command = PutQuota
    delete_command = DeleteQuota
    write_access = CLUSTER_ADMIN

    def with_status(self, state: State, record: Quota) -> Quota:
        """Returns the quota with the namespace's current use of each limited resource as its status."""
        namespace, hard = record.metadata.namespace, record.spec.hard
        use = namespace_use(state, namespace, hard)
        if RUNS in hard:
            versions = state.table(WorkflowVersion).values()
            use[RUNS] = sum(version.live_runs for version in versions if version.namespace == namespace)
        return replace(record, status=QuotaStatus({name: format_amount(name, use[name]) for name in hard}))


SERVICERS: Final = (Quotas.servicer(),)
