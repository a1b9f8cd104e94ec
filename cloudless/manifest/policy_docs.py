"""Compatibility alias of `cloudless.resources.policy.docs`."""

from cloudless.resources.policy.docs import POLICY_DOCS

__all__ = ["POLICY_DOCS"]
