"""`offlineGrace: auto`: how long replicas wait, by the node's record and by what the other nodes do."""

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.health.liveness import ALONE, Contact, fell_silent_alone
from cloudless.coordinator.core.health.records import with_health
from cloudless.core.model import NodeState
from cloudless.core.rules import defaults
from cloudless.core.spec import AUTO, Disruption, WorkloadType
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

SECOND, DAY = 1000, 86_400_000
READY, UNREACHABLE, LOST = NodeState.READY, NodeState.UNREACHABLE, NodeState.LOST


def fabric_of(nodes, *, age_ms=600 * SECOND):
    """One replica on each node."""
    fabric = Fabric()
    for name in nodes:
        fabric.join(name)
    fabric.put("web", service(replicas=len(nodes), disruption=Disruption(offline_grace_ms=AUTO)))
    fabric.advance(age_ms)
    assert fabric.places("web") == list(nodes)
    return fabric


def report(fabric, name, state, reason="no heartbeat"):
    command = with_health(c.ReportNode(name, state, reason), fabric.state, now_ms=fabric.now_ms)
    assert fabric.apply(command).result.accepted


def absence(fabric, name, ms, reason="no heartbeat"):
    report(fabric, name, UNREACHABLE, reason)
    fabric.advance(ms)
    report(fabric, name, READY, "connected")
    fabric.advance(60 * SECOND)


def wait_ms(fabric, limit_ms=280 * SECOND):
    """Time until a replica is created; None: none is within the limit."""
    known, began_ms = set(fabric.state.replicas), fabric.now_ms
    while fabric.now_ms - began_ms < limit_ms:
        fabric.advance(500)
        if set(fabric.state.replicas) - known:
            return fabric.now_ms - began_ms
    return None


@pytest.mark.parametrize(
    ("kind", "expected"),
    [(None, AUTO), (WorkloadType.SERVICE, AUTO), *((WorkloadType(kind), 30_000) for kind in ("system", "job", "cron"))],
)
def test_auto_is_the_default_of_services_alone(kind, expected):
    assert defaults.spec_of(service(kind=kind, disruption=Disruption())).disruption.offline_grace_ms == expected


@pytest.mark.parametrize(
    ("absences_ms", "reason", "rest_ms", "expected_ms"),
    [
        pytest.param((), "", 0, 1500, id="stable"),
        pytest.param((5000,), "no heartbeat", 0, 1500, id="one short absence"),
        pytest.param((5000, 5000), "no heartbeat", 0, 30_000, id="two short absences"),
        pytest.param((5000, 50_000), "no heartbeat", 0, 100_000, id="twice the longest"),
        pytest.param((5000, 5000), "no heartbeat", DAY, 1500, id="a day later"),
        pytest.param((200_000, 200_000), "no heartbeat", 0, 1500, id="long absences"),
        pytest.param((5000, 5000), "left", 0, 1500, id="restarts of the agent"),
    ],
)
def test_grace_depends_on_the_absence_history_of_the_node(absences_ms, reason, rest_ms, expected_ms):
    fabric = fabric_of("abc")
    for ms in absences_ms:
        absence(fabric, "a", ms, reason)
    fabric.advance(rest_ms)
    assert fabric.places("web") == ["a", "b", "c"]
    report(fabric, "a", UNREACHABLE)
    assert wait_ms(fabric) == expected_ms


@pytest.mark.parametrize(("age_ms", "reason"), [(10 * SECOND, "no heartbeat"), (600 * SECOND, "left: stopping")])
def test_new_or_gracefully_disconnected_node_gets_the_full_grace(age_ms, reason):
    fabric = fabric_of("abc", age_ms=age_ms)
    report(fabric, "a", UNREACHABLE, reason)
    assert wait_ms(fabric) == 30 * SECOND


def disconnected(nodes, gone):
    fabric = fabric_of(nodes)
    for name in gone:
        report(fabric, name, UNREACHABLE)
        fabric.advance(700)
    return fabric


def test_nothing_is_replaced_during_a_mass_disconnect_until_nodes_are_lost():
    fabric = disconnected("abcde", "abc")
    assert wait_ms(fabric) is None
    assert len(fabric.replicas("web")) == 5
    for name in "abc":
        report(fabric, name, LOST)
    fabric.settle()
    assert len(fabric.ready("web")) == 5


def test_the_last_node_of_a_mass_disconnect_gets_time_to_return():
    fabric = disconnected("abcde", "abc")
    fabric.advance(100 * SECOND)
    report(fabric, "b", READY)
    report(fabric, "c", READY)
    assert wait_ms(fabric) == 30 * SECOND


def test_a_minority_that_fails_together_is_replaced():
    fabric = disconnected("abcde", "ab")
    fabric.advance(SECOND)
    assert len(fabric.ready("web")) == 5


def test_a_later_mass_disconnect_does_not_take_back_a_replacement():
    fabric = disconnected("abcde", "a")
    fabric.advance(60 * SECOND)
    before = fabric.replicas("web")
    for name in "bcd":
        report(fabric, name, UNREACHABLE)
    fabric.advance(60 * SECOND)
    assert fabric.replicas("web") == before
    assert len(before) == 6


def test_switching_to_auto_replaces_no_replica():
    fabric = Fabric()
    fabric.join("a")
    fabric.put("web", defaults.spec_of(service(disruption=Disruption(offline_grace_ms=30_000))))
    fabric.settle()
    before = fabric.replicas("web")
    fabric.put("web", defaults.spec_of(service(disruption=Disruption())))
    fabric.settle()
    assert fabric.state.workloads[NAMESPACE, "web"].spec.disruption.offline_grace_ms == AUTO
    assert fabric.replicas("web") == before


@pytest.mark.parametrize(
    ("contact", "heard_ms", "now_ms", "at_once"),
    [
        pytest.param(Contact(0), (1500, 2300), 2400, True, id="the others are heard"),
        pytest.param(Contact(0), (990, 2300), 2400, False, id="another may be cut off too"),
        pytest.param(Contact(0, broke_at_ms=900), (1500, 1800), 1900, False, id="the agent may be restarting"),
        pytest.param(Contact(0), (4000, 4300), 4400, False, id="a worse link"),
    ],
)
def test_there_is_no_wait_if_a_mass_disconnect_is_ruled_out(contact, heard_ms, now_ms, at_once):
    alone = fell_silent_alone(contact, [Contact(ms) for ms in heard_ms], interval_ms=SECOND, now_ms=now_ms)
    fabric = fabric_of("abc")
    report(fabric, "a", UNREACHABLE, "no heartbeat" + ALONE * alone)
    assert wait_ms(fabric) == (500 if at_once else 1500)  # it looks every 500 ms
