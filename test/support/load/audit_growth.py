"""Fills the audit log of a real coordinator, then takes it through kill -9, catching up by snapshot, and a restore.

No RPC writes audit records in bulk. The first coordinator is therefore started through this module, which runs the
ordinary program and proposes `RecordAudit` entries in it when a request file appears.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cloudless.coordinator import main as coordinator_main
from cloudless.coordinator.access.core.audit import RecordAudit
from cloudless.coordinator.assembly import Coordinator
from cloudless.core.access.audit import OK, AuditRecord
from cloudless.testing.fabric import InProcessCtlFabric

ENTRY_RECORDS: Final = 100
_REQUEST: Final = "feed.json"


@dataclass(slots=True)
class Figures:
    """`growth_mib`: how far a process's peak memory rose above that of a coordinator with an empty audit log."""

    file_mib: float = 0.0
    seconds: dict[str, float] = field(default_factory=dict)
    growth_mib: dict[str, float] = field(default_factory=dict)

    @contextmanager
    def timed(self, step: str) -> Iterator[None]:
        began = time.monotonic()
        yield
        self.seconds[step] = time.monotonic() - began


class _Fabric(InProcessCtlFabric):
    def spawn(self, name: str, argv: Sequence[str], *, environment: dict[str, str] | None = None) -> int:
        if name == "coordinator":
            argv = [sys.executable, "-m", __name__, *argv[1:]]
        return super().spawn(name, argv, environment=environment)

    def peak_mib(self, coordinator_id: str) -> float:
        status = Path(f"/proc/{self.pid(self.coordinator_process(coordinator_id))}/status").read_text()
        return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) / 1024

    def verified(self, coordinator_id: str) -> int:
        """The number of records in this coordinator's copy. Raises FailedPrecondition if `audit verify` fails."""
        self.wait_coordinator(coordinator_id, timeout_s=120)
        self.refresh_context()
        result = json.loads(self.ctl("audit", "verify", "-o", "json").stdout)
        return int(result["records"])


def run(directory: Path, *, records: int, timeout_s: float) -> Figures:
    """Raises AssertionError if a record is lost. `timeout_s` is for each step."""
    entries = records // ENTRY_RECORDS
    settings = {
        "store-snapshot-entries": str(max(2, entries // 5)),  # so that a new member needs a snapshot
        "store-segment": f"{min(16 * 2**10, max(4, entries))}Ki",
        "backup-interval": "0",
    }
    fabric = _Fabric(directory, tag="cltables", subnet_prefix="10.241", coordinator_settings=settings)
    figures, backup = Figures(), directory / "fabric.backup"
    try:
        fabric.start_coordinators(1)
        fabric.verified("c1")
        empty_mib = fabric.peak_mib("c1")

        request = directory / _REQUEST
        with figures.timed("write"):
            request.with_suffix(".tmp").write_text(str(entries))
            request.with_suffix(".tmp").rename(request)
            fabric.wait_for(lambda: not request.exists(), what="the records", timeout_s=timeout_s, poll_s=0.01)
        figures.growth_mib["write"] = fabric.peak_mib("c1") - empty_mib
        fabric.kill_coordinator()

        with figures.timed("restart after kill -9"):
            fabric.start_coordinator(timeout_s=timeout_s)
        with figures.timed("verify"):
            assert fabric.verified("c1") >= records
        figures.file_mib = (fabric.coordinator_data() / "log/tables/tables.db").stat().st_size / 2**20
        with figures.timed("catch up by snapshot"):
            fabric.add_coordinator("c2")
            fabric.wait_voters(["c1", "c2"], timeout_s=timeout_s)
        assert "tables.installed" in fabric.log_file("coordinator-c2").read_text()
        figures.growth_mib["restart, verify and send"] = fabric.peak_mib("c1") - empty_mib

        fabric.refresh_context()
        fabric.ctl("cluster", "remove", "c1")
        fabric.stop_coordinator("c1")
        assert fabric.verified("c2") >= records
        with figures.timed("backup"):
            fabric.ctl("cluster", "backup", str(backup))
        figures.growth_mib["receive, verify and back up"] = fabric.peak_mib("c2") - empty_mib
        fabric.kill_coordinator("c2")

        with figures.timed("restore"):
            fabric.ctl("cluster", "restore", str(backup), "--data-dir", str(fabric.coordinator_data("c3")))
            fabric.start_coordinator("c3", timeout_s=timeout_s)
        assert fabric.verified("c3") >= records
        figures.growth_mib["restore and verify"] = fabric.peak_mib("c3") - empty_mib
    finally:
        fabric.stop_together([fabric.coordinator_process(each) for each in fabric.coordinators()])
    return figures


def _record(number: int, time_ms: int) -> AuditRecord:
    return AuditRecord(
        time_ms=time_ms,
        actor=f"user/developer-{number % 50}",
        action="PutWorkload",
        namespace="default",
        resource=f"workload/service-{number % 1000}",
        source="192.0.2.10",
        coordinator="c1",
        outcome=OK,
        request_id=f"{number * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}",
        count=1,
    )


async def _feed(coordinator: Coordinator) -> None:
    store, request = coordinator.store, coordinator.config.data_dir.parent / _REQUEST
    while not request.exists():  # noqa: ASYNC110 - another process writes it
        await asyncio.sleep(0.02)
    for entry in range(int(request.read_text())):
        numbers, now_ms = range(entry * ENTRY_RECORDS, (entry + 1) * ENTRY_RECORDS), store.now_ms()
        await store.propose(RecordAudit(tuple(_record(number, now_ms) for number in numbers)), actor="system/load")
    request.unlink()


def _serve() -> Any:
    wait = Coordinator.wait

    async def feeding(self: Coordinator, stop: asyncio.Event) -> None:
        task = asyncio.create_task(_feed(self))
        try:
            await wait(self, stop)
        finally:
            task.cancel()

    Coordinator.wait = feeding  # type: ignore[method-assign]
    return coordinator_main.main()


if __name__ == "__main__":
    sys.exit(_serve())
