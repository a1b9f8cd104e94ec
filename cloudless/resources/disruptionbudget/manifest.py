"""Defines DisruptionBudget manifests."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.disruptionbudget.model import DisruptionBudgetSpec, validate_disruption_budget
from cloudless.resources.document import Document


@dataclass(frozen=True, slots=True)
class DisruptionBudgetManifest(Document):
    spec: DisruptionBudgetSpec

    kind = registered("DisruptionBudget")
    validate = validate_disruption_budget
    field_docs = {
        "metadata": "Name, namespace and labels of the disruption budget.",
        "spec": "The covered replicas and how many must stay available.",
    }
    spec_docs = {
        DisruptionBudgetSpec: {
            "selector": "The replicas that the budget covers; all in its namespace when left out.",
            "min_available": "Replicas that must stay available: a number, or a percentage such as 50%.",
            "max_unavailable": "Replicas that may be unavailable: a number, or a percentage.",
        },
    }
