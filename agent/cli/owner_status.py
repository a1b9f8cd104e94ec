"""Formats `cloudless-agent owner status`: what runs on the device, for whom, and what it has contributed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from cloudless.agent.owner.contribution import Ledger
from cloudless.wording import counted


def document(ledger: Ledger, state: dict[str, object]) -> dict[str, object]:
    """`state`: the running agent's; empty if none runs. The replicas are then those that it last saw."""
    shares = ledger.namespaces.values()
    return {
        "agentRunning": bool(state),
        **{key: state.get(key, default) for key, default in (("accepting", False), ("reason", ""), ("message", ""))},
        "warnings": warnings(state),
        "fabric": ledger.fabric,
        "priority": ledger.priority,
        "replicas": msgspec.to_builtins(ledger.replicas),
        "contributed": {
            "sinceMs": ledger.since_ms,
            "cpuMs": sum(each.cpu_ms for each in shares),
            "jobsCompleted": sum(each.jobs_completed for each in shares),
            "itemsCompleted": sum(each.items_completed for each in shares),
            "namespaces": msgspec.to_builtins(ledger.namespaces),
        },
    }


def warnings(state: dict[str, Any]) -> list[str]:
    ignored = f"the agent keeps its last valid terms: {state['problem']}" if state.get("problem") else ""
    return [str(text) for text in (ignored, state.get("warning"), *state.get("shortcomings", ())) if text]


def total(ledger: Ledger) -> str:
    """The CPU time is sampled, so it lacks what each container used after its last sample."""
    shares = ledger.namespaces.values()
    jobs, items = sum(each.jobs_completed for each in shares), sum(each.items_completed for each in shares)
    cpu, batches = (
        _duration(sum(each.cpu_ms for each in shares)),
        f", {counted(items, 'item')} of batches" * bool(items),
    )
    return f"at least {cpu} of CPU time{batches} and {counted(jobs, 'completed job')}"


def tables(ledger: Ledger, *, now_ms: int, agent_running: bool) -> str:
    replicas = [
        (each.id, each.namespace, each.workload, each.type, each.state, _duration(max(0, now_ms - each.since_ms)))
        for each in ledger.replicas
    ]
    shares = [
        (name, _duration(s.cpu_ms), str(s.jobs_completed), str(s.items_completed))
        for name, s in sorted(ledger.namespaces.items())
    ]
    parts = [
        _table(("REPLICA", "NAMESPACE", "WORKLOAD", "TYPE", "STATE", "FOR"), replicas) or "No replica runs here.\n"
    ]
    if replicas and not agent_running:
        parts[0] = f"The agent last saw these replicas, which keep running without it until a reboot:\n{parts[0]}"
    parts.append(_table(("NAMESPACE", "CPU TIME", "JOBS COMPLETED", "BATCH ITEMS"), shares))
    return "".join(f"\n{part}" for part in parts if part)


def _table(header: tuple[str, ...], rows: Sequence[tuple[str, ...]]) -> str:
    widths = [max(map(len, column)) for column in zip(header, *rows, strict=True)]
    lines = ("  ".join(map(str.ljust, row, widths)).rstrip() + "\n" for row in (header, *rows))
    return "".join(lines) if rows else ""


def _duration(ms: int) -> str:
    return (
        f"{ms / 3_600_000:.1f} h" if ms >= 3_600_000 else f"{ms // 60_000} min" if ms >= 120_000 else f"{ms // 1000} s"
    )
