"""`cloudlessctl network ping` and `doctor`: their calls, output and exit status."""

import json

import pytest

from cloudless.api.v1.session_pb2 import NetworkFinding

WEB = b"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {containers: [{name: web, image: nginx, ports: [{name: http, containerPort: 80}]}]}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: web}
spec: {workload: web, ports: [{port: 80}]}
"""


@pytest.fixture
def nodes(control):
    control.add_node("n1")
    control.add_node("n2")
    control.script.pongs = [("", 1_500), ("nothing came back", 0), ("", 2_500), ("", 500)]


def test_ping_prints_each_reply_and_a_summary(ctl, nodes):
    shown = ctl("network", "ping", "n1", "n2")
    assert shown.code == 0
    assert shown.out.splitlines() == [
        "n2: 1.5 ms, directly at 192.0.2.7:8445",
        "n2: nothing came back",
        "n2: 2.5 ms, directly at 192.0.2.7:8445",
        "n2: 0.5 ms, directly at 192.0.2.7:8445",
        "4 sent, 3 answered, 25 % lost; 0.5/1.5/2.5 ms (min/avg/max)",
    ]
    found = json.loads(ctl("network", "ping", "n1", "n2", "-c", "2", "-o", "json").out)
    assert (found["sent"], found["received"], found["lostPercent"]) == (2, 1, 50)
    assert found["rttUs"] == {"min": 1500, "mean": 1500, "max": 1500}
    assert found["pongs"][0]["path"]["kind"] == "direct"


def test_ping_exits_1_without_replies(ctl, nodes, control):
    control.script.pongs = [("no way: none of 192.0.2.7:8445 answers", 0)]
    shown = ctl("network", "ping", "n1", "n2")
    assert (shown.code, shown.out.splitlines()[-1]) == (1, "1 sent, 0 answered, 100 % lost")


@pytest.mark.parametrize(
    ("target", "kind", "name", "namespace"),
    [
        ("n2", "node", "n2", ""),
        ("node/n2", "node", "n2", ""),
        ("default/web", "name", "web", "default"),
        ("svc/web", "service", "web", "team"),
        ("service/default/web", "service", "web", "default"),
        ("replica/web-00000", "replica", "web-00000", "team"),
    ],
)
def test_ping_parses_targets(ctl, nodes, control, target, kind, name, namespace):
    assert ctl("apply", "-n", namespace or "team", "-f", "-", stdin=WEB).code == 0
    assert ctl("network", "ping", "n1", target, "-n", "team", "--interval", "100ms").code == 0
    request = control.proxy.calls[-1][1]
    assert (request.WhichOneof("target"), getattr(request, kind)) == (kind, name)
    assert (request.namespace, request.interval_ms) == (namespace, 100)


@pytest.mark.parametrize("target", ["a/b/c", "workload/web", "node/", "/web", "service/a/b/c", "node/default/n2", ""])
def test_ping_rejects_invalid_targets(ctl, target):
    assert ctl("network", "ping", "n1", target).code == 2


def test_doctor_shows_problems_of_all_nodes_and_every_check_of_one(ctl, nodes, control):
    assert ctl("network", "doctor").out == "n1: no problems\nn2: no problems\n"
    control.script.findings["n2"] = [
        NetworkFinding(level="problem", check="peers", text="no way to n1: silence", remedy="let UDP in"),
    ]
    shown = ctl("network", "doctor")
    assert shown.code == 1
    assert shown.out.splitlines()[1:] == ["n2:", "  problem:  peers: no way to n1: silence", "            let UDP in"]
    one = ctl("network", "doctor", "n1")
    assert (one.code, one.out) == (0, "n1:\n  ok:       nat: none\n  ok:       clock: in sync with the coordinators\n")
    found = json.loads(ctl("network", "doctor", "-o", "json").out)
    assert [(each["node"], each["level"]) for each in found] == [
        ("n1", "ok"),
        ("n1", "ok"),
        ("n2", "ok"),
        ("n2", "problem"),
        ("n2", "ok"),
    ]
