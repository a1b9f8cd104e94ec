"""Implements AutoscalerService."""

from typing import Final

from cloudless.api.v1 import autoscaler_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.workloads.autoscalers.state import TABLE, DeleteAutoscaler, PutAutoscaler
from cloudless.coordinator.workloads.core.autoscaling.targets import why_inactive
from cloudless.core.replacing import replace
from cloudless.resources.autoscaler.model import Autoscaler, AutoscalerSpec, AutoscalerStatus, validate_autoscaler


class Autoscalers(KindHandlers[Autoscaler, AutoscalerSpec]):
    service = autoscaler_pb2.DESCRIPTOR.services_by_name["AutoscalerService"]
    table = TABLE
    noun = "autoscaler"
    spec_type = AutoscalerSpec
    validate = staticmethod(validate_autoscaler)
    put_command = PutAutoscaler
    delete_command = DeleteAutoscaler

    def with_status(self, state: State, record: Autoscaler) -> Autoscaler:
        """Returns the autoscaler, with the reason as its status if it is inactive."""
        why = why_inactive(state, record)  # the controller records nothing for an inactive autoscaler
        return replace(record, status=AutoscalerStatus(message=why)) if why else record


SERVICERS: Final = (Autoscalers.servicer(),)
