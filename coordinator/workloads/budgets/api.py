"""Implements DisruptionBudgetService."""

from typing import Final

from cloudless.api.v1 import disruptionbudget_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.workloads.budgets.state import TABLE, DeleteDisruptionBudget, PutDisruptionBudget
from cloudless.coordinator.workloads.core.disruption_budgets import budget_status
from cloudless.core.replacing import replace
from cloudless.resources.disruptionbudget.model import (
    DisruptionBudget,
    DisruptionBudgetSpec,
    validate_disruption_budget,
)


class DisruptionBudgets(KindHandlers[DisruptionBudget, DisruptionBudgetSpec]):
    service = disruptionbudget_pb2.DESCRIPTOR.services_by_name["DisruptionBudgetService"]
    table = TABLE
    noun = "disruption budget"
    spec_type = DisruptionBudgetSpec
    validate = staticmethod(validate_disruption_budget)
    put_command = PutDisruptionBudget
    delete_command = DeleteDisruptionBudget

    def with_status(self, state: State, record: DisruptionBudget) -> DisruptionBudget:
        return replace(record, status=budget_status(state, record))


SERVICERS: Final = (DisruptionBudgets.servicer(),)
