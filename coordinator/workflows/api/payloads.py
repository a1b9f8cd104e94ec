"""Reads the JSON values of requests: inputs, outputs, variables and messages."""

from __future__ import annotations

from cloudless.aio import work_pool
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.workflow.engine.values import json_values


async def canonical(namespace: str, text: str, what: str) -> str:
    """As `json_values.canonical`; a large value is read in the work pool."""
    share = namespace_or_default(namespace)
    return await work_pool.compute(share, json_values.canonical, text, what, size_bytes=len(text))
