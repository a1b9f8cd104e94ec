"""Formats `cloudless-agent owner status`: what runs on the device, for whom, and what it has contributed."""

from collections.abc import Sequence
from typing import Any

import msgspec

from cloudless.agent.owner.contribution import Ledger
from cloudless.wording import counted


def document(ledger: Ledger, state: dict[str, object]) -> dict[str, object]:
    """Returns the status as a JSON document. `state` is the running agent's, and empty if none runs; the replicas are
    then those that it last saw."""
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
            "cpuMs": sum(share.cpu_ms for share in shares),
            "jobsCompleted": sum(share.jobs_completed for share in shares),
            "itemsCompleted": sum(share.items_completed for share in shares),
            "namespaces": msgspec.to_builtins(ledger.namespaces),
        },
    }


def warnings(state: dict[str, Any]) -> list[str]:
    """Returns the warnings in the agent's state: invalid terms, its own warning and its shortcomings."""
    ignored = f"the agent keeps its last valid terms: {state['problem']}" if state.get("problem") else ""
    return [str(text) for text in (ignored, state.get("warning"), *state.get("shortcomings", ())) if text]


def total(ledger: Ledger) -> str:
    """Describes the total contribution. The sampled CPU time lacks what each container used after its last sample."""
    shares = ledger.namespaces.values()
    jobs, items = sum(share.jobs_completed for share in shares), sum(share.items_completed for share in shares)
    cpu = _duration(sum(share.cpu_ms for share in shares))
    batches = f", {counted(items, 'item')} of batches" if items else ""
    return f"at least {cpu} of CPU time{batches} and {counted(jobs, 'completed job')}"


def tables(ledger: Ledger, *, now_ms: int, agent_running: bool) -> str:
    """Formats the tables of the replicas and of each namespace's contribution."""
    replicas = [
        (
            replica.id,
            replica.namespace,
            replica.workload,
            replica.type,
            replica.state,
            _duration(max(0, now_ms - replica.since_ms)),
        )
        for replica in ledger.replicas
    ]
    shares = [
        (name, _duration(share.cpu_ms), str(share.jobs_completed), str(share.items_completed))
        for name, share in sorted(ledger.namespaces.items())
    ]
    parts = [
        _table(("REPLICA", "NAMESPACE", "WORKLOAD", "TYPE", "STATE", "FOR"), replicas) or "No replica runs here.\n"
    ]
    if replicas and not agent_running:
        parts[0] = f"The agent last saw these replicas, which keep running without it until a reboot:\n{parts[0]}"
    parts.append(_table(("NAMESPACE", "CPU TIME", "JOBS COMPLETED", "BATCH ITEMS"), shares))
    return "".join(f"\n{part}" for part in parts if part)


def _table(header: tuple[str, ...], rows: Sequence[tuple[str, ...]]) -> str:
    """Returns the header and rows as aligned text, or "" if there are no rows."""
    widths = [max(map(len, column)) for column in zip(header, *rows, strict=True)]
    lines = ("  ".join(map(str.ljust, row, widths)).rstrip() + "\n" for row in (header, *rows))
    return "".join(lines) if rows else ""


def _duration(ms: int) -> str:
    """Formats milliseconds in one unit: seconds, minutes from two minutes on, or decimal hours."""
    return (
        f"{ms / 3_600_000:.1f} h" if ms >= 3_600_000 else f"{ms // 60_000} min" if ms >= 120_000 else f"{ms // 1000} s"
    )
