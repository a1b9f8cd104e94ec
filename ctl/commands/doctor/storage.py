"""Findings about the object store."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from cloudless.ctl.resources.bucket.health import counted, survival
from cloudless.findings import OK, PROBLEM, WARNING, Finding

FULL_SHARE: Final = 0.9
_CHECK: Final = "object store"
_STATUS: Final = "`cloudlessctl storage status`"


def of_storage(status: Any) -> list[Finding]:
    """`status` is a `GetStorageStatusResponse`. Nothing for a fabric without buckets."""
    if not status.buckets:
        return []
    findings = [*_of_buckets(status), *_of_holders(status)]
    if status.collection_suspended:
        remedy = "if no newer backup will be restored: `cloudlessctl storage resume`"
        findings.append(Finding(WARNING, _CHECK, "garbage collection is suspended after a restore", remedy))
    text = f"{counted(len(status.buckets), 'bucket')} on {counted(len(status.holders), 'holder')}; none is degraded"
    return findings or [Finding(OK, _CHECK, text)]


def _of_buckets(status: Any) -> Iterator[Finding]:
    for health in status.buckets:
        text = f"bucket {health.name}: {survival(health)}"
        if health.lost:
            remedy = "bring back a removed node or a replaced disk, or upload the affected objects again"
            yield Finding(PROBLEM, _CHECK, text, remedy)
        elif health.unavailable:
            yield Finding(PROBLEM, _CHECK, text, f"bring back the absent nodes that {_STATUS} lists")
        elif health.degraded:
            remedy = f"repair is working on it: {_STATUS}"
            if not health.pending:
                remedy = "bring back absent nodes, add one that lends disk space, or lower the replication factor"
            yield Finding(WARNING, _CHECK, f"{text}; {counted(health.degraded, 'chunk')} degraded", remedy)


def _of_holders(status: Any) -> Iterator[Finding]:
    if not status.holders:
        yield Finding(PROBLEM, _CHECK, "no node lends disk space", "run `cloudless-agent doctor` on a node that should")
    for holder in status.holders:
        name = holder.node_id
        if holder.refusing == "Unreachable":
            remedy = "check the firewall between the nodes, and `cloudlessctl network ping`"
            yield Finding(WARNING, _CHECK, f"other nodes cannot connect to the chunk server of {name}", remedy)
        elif holder.state == "Gone":
            remedy = f"if it will not return: `cloudlessctl node remove {name}`"
            yield Finding(WARNING, _CHECK, f"{name} has been absent for so long that its copies are replaced", remedy)
        elif holder.refusing == "DiskFull" or 0 < FULL_SHARE * holder.capacity_bytes <= holder.used_bytes:
            yield Finding(WARNING, _CHECK, f"{name} is full or nearly so", "delete objects, or lend more disk space")
        if holder.scrub.damaged:
            text = f"the last scrub of {name} found {counted(holder.scrub.damaged, 'damaged chunk')}"
            yield Finding(WARNING, _CHECK, text, "check its disk; repair replaces damaged copies")
