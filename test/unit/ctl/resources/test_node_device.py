"""The description of a device: its owner's terms, online hours, resource pressure and identity conflicts."""

from __future__ import annotations

import pytest

from cloudless.api.v1 import types_pb2 as t
from cloudless.coordinator.core.commands import ReportNetwork, ReportNode
from cloudless.core.model import NodeReliability
from cloudless.ctl.resources.node import device
from cloudless.testing.control import NOW_MS, Control
from cloudless.testing.ctl import Ctl

WEB = b"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {replicas: 1, containers: [{name: main, image: nginx}]}
"""


def week(*spans: tuple[range, range], rest: int = 0) -> t.Node:
    """A node that is online at these days and hours."""
    hours = [rest] * 168
    for days, of_day in spans:
        for day in days:
            for hour in of_day:
                hours[day * 24 + hour] = 900
    return t.Node(presence=t.NodePresence(online_permille=hours, updated_at_ms=NOW_MS))


WORK, WEEKEND, ALL_DAYS = range(5), range(5, 7), range(7)


@pytest.mark.parametrize(
    ("node", "words"),
    [
        (t.Node(), "no data yet"),
        (t.Node(presence=t.NodePresence(online_permille=[-1] * 168)), "no data yet"),
        (week((ALL_DAYS, range(24))), "always"),
        (week((ALL_DAYS, range(8, 23))), "Mon-Sun 08-23 (UTC)"),
        (week((WORK, range(8, 23)), (WEEKEND, range(24))), "Mon-Fri 08-23, Sat-Sun all day (UTC)"),
        (week((WORK, range(2)), (WORK, range(22, 24))), "Mon-Fri 00-02 22-24 (UTC)"),
        (week((range(2, 3), range(9, 10))), "Wed 09-10 (UTC)"),
        (week((range(2, 3), range(9, 10)), rest=-1), "Wed 09-10 (UTC); 1 of 168 hours seen so far"),
        (week(), "rarely online"),
        (week(rest=400), "rarely online"),
        (week(*((range(d, d + 1), range(d, d + 5)) for d in ALL_DAYS)), "irregular hours, 18.7% of the time"),
    ],
)
def test_presence_summarises_online_hours(node: t.Node, words: str) -> None:
    assert device.presence(node) == words


def test_describe_node_whose_owner_accepts_no_work(ctl: Ctl, control: Control) -> None:
    control.add_node("n1", skew_ms=-65_000)
    with control.node("n1") as agent:
        agent.usage.pressure.append("memory")
        owner = agent.device.owner
        owner.share_percent, owner.battery_floor_percent, owner.battery_resume_percent = 40, 20, 50
        owner.hours.extend(["Mon-Fri 22:00-06:00", "Sat 00:00-24:00"])
        owner.namespaces.append("shop")
        owner.not_accepting_reason, owner.evicting = "OutsideHours", True
    history = NodeReliability(
        updated_at_ms=NOW_MS,
        available_permille=985,
        losses_milli=300,
        failed_starts_milli=1200,
        first_ready_at_ms=NOW_MS - 3 * 86_400_000,
    )
    control.propose(ReportNode("n1", reliability=history))
    assert ctl("get", "nodes").out.splitlines()[1].split()[1] == "Ready,NotAccepting"
    wide = ctl("get", "nodes", "-o", "wide").out.splitlines()
    assert wide[1][wide[0].index("RELIABILITY") :].split()[0] == "98.5%"
    out = ctl("describe", "node", "n1").out
    for line in (
        "Status:          Ready,NotAccepting (connected)",
        "Clock skew:      -1m5s",
        "Pressure:        memory",
        "Reliability:     98.5% available, 0.3 losses, 1.2 failed starts (halved weekly); first ready 3d ago",
        "Usually online:  no data yet",
        "Owner:",
        "  accepting:       no: OutsideHours; its replicas are evicted",
        "  share:           40 % of CPU and memory",
        "  hours:           Mon-Fri 22:00-06:00, Sat 00:00-24:00 (its local time)",
        "  battery:         stops below 20 %, resumes at 50 %",
        "  metered link:    no new work",
        "  namespaces:      shop",
    ):
        assert line in out.splitlines(), out


def test_describe_node_without_owner_terms(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    assert ctl("get", "nodes").out.splitlines()[1].split()[1] == "Ready"
    assert "  accepting:       yes; its agent reports no terms" in ctl("describe", "node", "n1").out
    with control.node("n1") as agent:
        agent.device.owner.accepting = True
    assert ctl("cordon", "n1").code == 0
    assert ctl("get", "nodes").out.splitlines()[1].split()[1] == "Ready,Cordoned"
    out = ctl("describe", "node", "n1").out
    assert "  accepting:       yes\n" in out
    assert "  hours:           always\n" in out
    assert "Pressure:        none\n" in out


def test_describe_node_reports_an_identity_conflict(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    told = "a second agent with the identity of n1 was refused: it came from 192.0.2.2"
    control.emit("security.identity_conflict", "node/n1", told, namespace="")
    out = ctl("describe", "node", "n1").out
    (line,) = [line for line in out.splitlines() if line.startswith("Identity:")]
    assert told in line


def test_describe_replica_shows_the_next_start_after_a_backoff(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    assert ctl("apply", "-f", "-", stdin=WEB).code == 0
    with control.replica("web-00000") as replica:
        status = replica.containers[0]
        status.state, status.reason, status.ready = "waiting", "CrashLoopBackOff", False
        status.message, status.retry_at_ms = "ended 5 times with exit code 1", NOW_MS + 83_000
    out = ctl("describe", "replica", "web-00000").out
    assert "    state:         waiting (CrashLoopBackOff)\n" in out
    assert "    message:       ended 5 times with exit code 1\n" in out
    assert "    next start:    in 1m23s\n" in out
    control.advance(83_005)
    assert "    next start:    now\n" in ctl("describe", "replica", "web-00000").out


def test_describe_node_network_and_path_to_a_peer(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    control.add_node("n2")
    for name in ("n2", "n1"):
        control.propose(ReportNetwork(name, replicas="10.160.0.0/12", subnet="10.88.0.0/24"))
    out = ctl("describe", "node", "n1").out
    assert "  subnets:         10.160.0.0/24" in out
    assert "  refused:         10.88.0.0/24 overlaps with the subnet of node n2" in out
    shown = ctl("network", "path", "n1", "n2")
    assert shown.out == "n1 reaches n2 directly at 192.0.2.7:8445, 1.5 ms round trip (session opened by n1)\n"
    assert '"rttUs"' in ctl("network", "path", "n1", "n2", "-o", "json").out
    assert ctl("network", "path", "n1", "n9").code == 3
