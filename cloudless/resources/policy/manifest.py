"""Defines the manifest of the Policy kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.policy import PolicySpec
from cloudless.core.rules.policy import validate_policy
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.policy.docs import POLICY_DOCS


@dataclass(frozen=True, slots=True)
class PolicyManifest(Document):
    """A policy without a namespace applies to the whole fabric."""

    spec: PolicySpec

    kind = registered("Policy")
    validate = validate_policy
    field_docs = {
        "metadata": "Names the policy; without a namespace it applies to the whole fabric.",
        "spec": "The workloads that the policy applies to, and its rules.",
    }
    spec_docs = POLICY_DOCS
    affects_placement = True
