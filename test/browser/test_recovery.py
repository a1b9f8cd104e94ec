"""Open pages go on by themselves when the leader is killed."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition
from cloudless.testing.browser.console_fabric import IMAGE

COUNTING = "i=0; while :; do i=$((i+1)); echo line-$i.; sleep 0.2; done"
COUNTER = {
    "apiVersion": "cloudless.dev/v1",
    "kind": "Workload",
    "metadata": {"name": "counter"},
    "spec": {
        "containers": [{"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", COUNTING]}],
        "disruption": {"offlineGrace": "10m"},
        "termination": {"gracePeriod": "1s"},
    },
}


@pytest.mark.soak
def test_lists_events_logs_and_writes_survive_a_leader_kill(fabric: LocalFabric, visit: Callable[..., Page]) -> None:
    def ctl(*arguments: str, stdin: str | None = None) -> str:
        done = fabric.wait_for(
            lambda: fabric.ctl(*arguments, stdin=stdin), what=arguments[0], timeout_s=120, retry=(FailedPrecondition,)
        )
        return str(done.stdout)

    ctl("apply", "-f", "-", stdin=json.dumps(COUNTER))
    listing = visit("/workloads?q=counter")
    events = visit("/workloads/default/counter?tab=events")
    merged = visit("/workloads/default/counter?tab=logs")
    expect(listing.get_by_role("row").filter(has_text="counter")).to_contain_text("1/1")
    expect(events.get_by_text("replica.ready").first).to_be_visible()
    listed = json.loads(ctl("get", "replicas", "-o", "json"))["items"]
    replica = next(each["id"] for each in listed if each["workload"] == "counter")
    logs = visit(f"/replicas/default/{replica}?tab=logs")
    log = logs.get_by_role("log")
    expect(log).to_contain_text("line-1.")
    events.get_by_role("button", name="Scale").click()
    events.get_by_role("spinbutton").fill("2")

    leader = fabric.leader()
    fabric.kill_coordinator(leader)
    try:
        dialog = events.get_by_role("dialog")
        dialog.get_by_role("button", name="Scale").click()
        expect(dialog).to_have_count(0)
        expect(listing.get_by_role("row").filter(has_text="counter")).to_contain_text("2/2")
        expect(events.get_by_text("workload.scaled")).to_have_count(1)

        newest = int(ctl("logs", replica, "--tail", "1").strip().removeprefix("line-").rstrip("."))
        expect(log).to_contain_text(f"line-{newest + 2}.")
        lines = (log.text_content() or "").split()[: newest + 2]
        assert lines == [f"line-{number}." for number in range(1, newest + 3)], "none is lost or repeated"
        expect(merged.get_by_role("log")).to_contain_text(f"line-{newest + 2}.")
        for page in (listing, events, logs, merged):
            expect(page.get_by_text("Disconnected.")).to_have_count(0)
    finally:
        fabric.start_coordinator(leader)
        fabric.wait_coordinator(leader)
        fabric.ctl("delete", "workload", "counter", check=False)
        nodes = json.loads(ctl("get", "nodes", "-o", "json"))["items"]
        ctl("wait", "node", *(each["node"]["id"] for each in nodes), "--for", "ready")
