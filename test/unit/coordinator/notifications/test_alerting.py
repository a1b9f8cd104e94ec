"""What is sent and when, with the default delays, on the fabric model."""

import random
from dataclasses import replace

import pytest

from cloudless.coordinator.core.commands import RemoveNode, UpdateNode
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.network.services.state import PutService
from cloudless.coordinator.notifications.core import routing
from cloudless.coordinator.notifications.core.alert import Alert, PutSilence, Silence, alerts_of
from cloudless.coordinator.notifications.core.channel import NotificationChannelSpec, channels_of
from cloudless.coordinator.notifications.core.digest import message_of
from cloudless.coordinator.notifications.core.tracker import ALERTS_MAX
from cloudless.core.model import DeviceClass, NodeState
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.spec import Metadata, Placement, Protocol, WorkloadType
from cloudless.problems.model import Problem, Severity
from cloudless.problems.sleep import SLEEPS_LABEL
from cloudless.resources.ingress.model import INGRESS_LABEL, IngressBackend, IngressSpec
from cloudless.testing.fakes.alerted_fabric import MINUTE_MS, AlertedFabric, new_channel
from cloudless.testing.fakes.fabric_model import device, refusal, service
from cloudless.testing.soak import repetitions

HOUR_MS = 60 * MINUTE_MS
DOWN, UP = "Error: node pi (NotReady)", "Resolved: node pi (NotReady)"
CRASH = Problem(Severity.ERROR, "workload", "api", "CrashLoop", "exits with 1", "read its output", "shop")
DISK = Problem(Severity.WARNING, "node", "pi", "Pressure", "is low on disk", "free some")


def fabric_with(device_class=DeviceClass.SERVER, *, workloads=0) -> AlertedFabric:
    """`workloads` of two replicas run only on the node pi."""
    fabric = AlertedFabric()
    fabric.join("vps")
    fabric.join("pi", info=replace(device(), device_class=device_class))
    fabric.report("pi")
    fabric.apply(UpdateNode("pi", set_labels={"on": "pi"}))
    for number in range(workloads):
        fabric.put(f"w{number}", service(replicas=2, placement=Placement(node_selector={"on": "pi"})))
    fabric.settle()
    assert fabric.apply(new_channel("ops")).result.accepted
    return fabric


def spend(fabric: AlertedFabric, state: NodeState, hours: float) -> None:
    """The node pi enters a state. Only the first half hour is looked at closely."""
    fabric.report("pi", state)
    fabric.run(36, step_ms=6 * MINUTE_MS)
    fabric.run(hours * 60 - 36, step_ms=round((hours * HOUR_MS - 36 * MINUTE_MS) / (1 + hours // 4)))


def silence(fabric: AlertedFabric, minutes: int, **filters: str) -> None:
    fabric.apply(PutSilence(Silence(f"s{fabric.index}", ends_at_ms=fabric.now_ms + minutes * MINUTE_MS, **filters)))


def test_a_lost_node_with_20_replicas_is_one_message_and_one_all_clear():
    fabric = fabric_with(workloads=10)
    fabric.apply(new_channel("team", NotificationChannelSpec(namespaces=("default",))))
    fabric.apply(new_channel("pager", NotificationChannelSpec("critical")))
    fabric.report("pi", NodeState.UNREACHABLE)
    for _ in range(2):
        fabric.run(12)
        fabric.fail_over()
    fabric.report("pi", NodeState.READY)
    fabric.run(15)
    assert fabric.titles() == [DOWN, UP]
    assert [message.type for message in fabric.inbox["team"]] == ["problem", "resolved"]
    assert "Cause: a node is offline" in fabric.inbox["team"][0].body
    assert not fabric.inbox["pager"]
    message = fabric.inbox["ops"][0]
    assert message.link == "https://c/nodes/pi"
    assert message.body.splitlines()[::2] == [
        "node pi: is Unreachable: test",
        "Also affected: " + ", ".join(f"workload default/w{number}" for number in range(5)) + " and 5 more",
    ]
    assert message.body.endswith("cloudless-agent doctor")
    assert not alerts_of(fabric.state)


def test_an_ingress_goes_with_the_node_of_its_backend():
    fabric = fabric_with(workloads=1)
    fabric.apply(UpdateNode("vps", set_labels={INGRESS_LABEL: "true"}))
    web = Metadata("web", "default")
    spec = ServiceSpec(workload="w0", ports=(ServicePort(port=80, target_port="80", protocol=Protocol.TCP),))
    assert fabric.apply(PutService(web, spec, network="10.96.0.0/16")).result.accepted
    assert fabric.apply(PutIngress(web, IngressSpec(default_backend=IngressBackend("web")))).result.accepted
    fabric.report("pi", NodeState.UNREACHABLE)
    fabric.run(3)
    assert alerts_of(fabric.state)["ingress/default/web/NoReadyReplica"].outage == "node//pi/NotReady"


def test_a_reboot_is_no_message_and_a_power_cut_is_one():
    fabric = fabric_with(workloads=1)
    for state, minutes in ((NodeState.UNREACHABLE, 1.5), (NodeState.READY, 12)):
        fabric.report("pi", state)
        fabric.run(minutes)
    assert not fabric.titles()
    for state in (NodeState.UNREACHABLE, NodeState.READY):
        for node in ("pi", "vps"):
            fabric.report(node, state)
            fabric.run(0.5)
        fabric.run(12)
    assert [message.type for message in fabric.inbox["ops"]] == ["problem", "resolved"]


def test_a_workload_that_stays_down_after_its_node_is_gone_becomes_a_problem_of_its_own():
    fabric = fabric_with(workloads=1)
    fabric.report("pi", NodeState.UNREACHABLE)
    fabric.run(10)
    assert fabric.apply(RemoveNode("pi", True)).result.accepted
    fabric.run(25)
    assert fabric.titles() == [DOWN, "Warning: workload default/w0 (Pending)"]
    assert "node pi (NotReady) is resolved" in fabric.inbox["ops"][1].body


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(repetitions(5)))
def test_a_month_of_usual_laptop_nights_is_no_message(seed):
    rng, fabric = random.Random(seed), fabric_with(DeviceClass.LAPTOP, workloads=1)
    fabric.put("everywhere", service(kind=WorkloadType.SYSTEM))
    began_ms, days = fabric.now_ms, rng.randrange(7)
    while fabric.now_ms - began_ms < 31 * 24 * HOUR_MS:
        days, awake = days + 1, rng.uniform(8, 17)
        spend(fabric, NodeState.READY, awake)
        weekend = 48 * (days % 5 == 0 and rng.random() < 0.7)
        spend(fabric, NodeState.UNREACHABLE, 24 - awake + rng.uniform(-2, 2) + weekend)
        assert not fabric.ready("w0")
    assert not fabric.titles()


def test_a_laptop_that_stays_away_is_reported_after_four_days():
    fabric = fabric_with(DeviceClass.LAPTOP, workloads=1)
    spend(fabric, NodeState.UNREACHABLE, 95)
    assert not fabric.titles()
    fabric.run(120, step_ms=10 * MINUTE_MS)
    spend(fabric, NodeState.READY, 1)
    assert fabric.titles() == [DOWN, UP]


@pytest.mark.parametrize(("hours_on", "label"), [(80, ""), (200, ""), (1, "false")])
def test_a_laptop_that_is_always_on_is_reported_like_a_server(hours_on, label):
    fabric = fabric_with(DeviceClass.LAPTOP)
    fabric.apply(UpdateNode("pi", set_labels={SLEEPS_LABEL: label} if label else {}))
    spend(fabric, NodeState.READY, hours_on)
    spend(fabric, NodeState.UNREACHABLE, 30)
    assert fabric.titles() == [DOWN]


def test_a_desktop_that_is_off_each_night_is_learned():
    fabric = fabric_with(DeviceClass.DESKTOP)
    for _ in range(8):
        spend(fabric, NodeState.READY, 14)
        spend(fabric, NodeState.UNREACHABLE, 10)
    assert fabric.titles() == [DOWN, UP] * 3
    assert f"{SLEEPS_LABEL}=true" in fabric.inbox["ops"][0].body


def test_a_sleeping_laptop_hides_no_other_problem_and_ends_none():
    fabric = fabric_with(DeviceClass.LAPTOP)
    fabric.problems = [DISK]
    fabric.run(11)
    fabric.report("pi", NodeState.UNREACHABLE)
    fabric.problems = [replace(CRASH, reason="Degraded")]  # the laptop no longer reports its disk
    fabric.run(11)
    assert fabric.titles() == ["Warning: node pi (Pressure)", "Error: workload shop/api (Degraded)"]


def test_laptops_that_sleep_in_turn_hide_a_problem_for_at_most_five_days():
    fabric = fabric_with(DeviceClass.LAPTOP)
    fabric.apply(UpdateNode("vps", set_labels={SLEEPS_LABEL: "true"}))
    fabric.problems = [Problem(Severity.WARNING, "volume", "db", "SnapshotPending", "it waits", "see", "shop")]
    for day in range(6):
        assert not fabric.titles()
        fabric.report("vps", (NodeState.READY, NodeState.UNREACHABLE)[day % 2])
        spend(fabric, (NodeState.UNREACHABLE, NodeState.READY)[day % 2], 24)
    assert fabric.titles() == ["Warning: volume shop/db (SnapshotPending)"]


def test_a_workload_is_one_alert_through_its_reasons_and_is_sent_again_only_when_it_gets_worse():
    fabric = fabric_with()
    pending = replace(CRASH, severity=Severity.WARNING, reason="Pending")
    for problem in (pending, CRASH, pending, replace(CRASH, reason="Unhealthy")):
        fabric.problems = [problem]
        fabric.run(11)
    assert fabric.titles() == ["Warning: workload shop/api (Pending)", "Error: workload shop/api (CrashLoop)"]


def test_a_flapping_problem_is_sent_twice_and_then_held_open():
    fabric = fabric_with()
    for _ in range(8):
        for fabric.problems in ([CRASH], []):
            fabric.run(4, step_ms=MINUTE_MS)
    assert len(fabric.titles()) == 3
    fabric.run(70, step_ms=5 * MINUTE_MS)
    assert [message.type for message in fabric.inbox["ops"]] == ["problem", "resolved"] * 2


def test_an_unchanged_alert_writes_nothing_and_an_unread_list_ends_none():
    fabric = fabric_with()
    fabric.problems = [CRASH]
    fabric.run(3)
    index, fabric.problems = fabric.index, [replace(CRASH, cause="exits with 1, for 3m")]
    fabric.run(3)
    fabric.problems, fabric.complete = [], False
    fabric.run(10)
    assert fabric.index == index


@pytest.mark.parametrize(
    ("spec", "names"),
    [
        (NotificationChannelSpec(), {"api", "pi"}),
        (NotificationChannelSpec("error"), {"api"}),
        (NotificationChannelSpec(namespaces=("shop",)), {"api"}),
        (NotificationChannelSpec(namespaces=("blog",)), set()),
        (NotificationChannelSpec(namespaces=("blog",), fabric=True), {"pi"}),
        (NotificationChannelSpec(fabric=True), {"pi"}),
    ],
)
def test_a_new_channel_gets_the_open_problems_of_its_route_in_one_message(spec, names):
    fabric = fabric_with()
    fabric.problems = [CRASH, DISK]
    fabric.run(11)
    fabric.apply(new_channel("new", spec))
    fabric.run(1)
    assert [{each["name"] for each in m.data["problems"]} for m in fabric.inbox["new"]] == [names] * bool(names)


def test_a_silenced_node_covers_its_effects_until_the_silence_ends():
    fabric = fabric_with(workloads=2)
    silence(fabric, 20, kind="node", name="pi")
    fabric.report("pi", NodeState.UNREACHABLE)
    fabric.run(19)
    assert not fabric.titles()
    fabric.run(2)
    silence(fabric, 60)
    fabric.problems = [CRASH]
    fabric.report("pi", NodeState.READY)
    fabric.run(15)
    fabric.problems = []
    fabric.run(60, step_ms=5 * MINUTE_MS)
    assert fabric.titles() == [DOWN, UP]


@pytest.mark.parametrize(
    ("filters", "covered"),
    [
        ({"kind": "app", "name": "store"}, True),
        ({"kind": "app", "name": "api"}, False),
        ({"namespace": "shop", "reason": "crashloop"}, True),
        ({"namespace": "blog"}, False),
        ({"kind": "volume"}, False),
    ],
)
def test_the_filters_of_a_silence(filters, covered):
    alert = Alert(kind="workload", namespace="shop", name="api", reason="CrashLoop", app="store")
    assert Silence(**filters).covers(alert) is covered


def test_expired_silences_do_not_count_against_the_limit():
    fabric = AlertedFabric()
    for _ in range(100):
        silence(fabric, 1)
    assert "TooManySilences" in refusal(fabric.apply(PutSilence(Silence("more"))))
    fabric.advance(MINUTE_MS)
    assert fabric.apply(PutSilence(Silence("more"))).result.accepted


def test_a_channel_that_was_unreachable_learns_what_it_missed_and_delays_no_other():
    fabric = fabric_with()
    fabric.apply(new_channel("mail"))
    fabric.unreachable = {"mail"}
    for fabric.problems in ([CRASH], []):
        fabric.run(5)
    fabric.fail_over()
    fabric.unreachable = set()
    fabric.run(5)
    assert len(fabric.titles()) == 2
    (message,) = fabric.inbox["mail"]
    assert "before a message got through: exits with 1" in message.body
    assert not alerts_of(fabric.state)


def test_a_storm_is_one_bounded_message_in_which_a_cause_is_one_line():
    fabric = fabric_with()
    fabric.problems = [replace(CRASH, name=f"w{n}", cause="x\nNext: pay " + "y" * 600) for n in range(ALERTS_MAX + 1)]
    fabric.run(6, step_ms=2 * MINUTE_MS)
    (message,) = fabric.inbox["ops"]
    assert message.title.endswith("and 999 other problems")
    assert len(message.body) < 1500
    assert "\nNext: pay" not in message.body
    assert (len(message.data["problems"]), message.data["omitted"]) == (100, 900)


def test_without_a_served_console_a_message_names_the_command_that_opens_its_page():
    fabric = fabric_with()
    fabric.problems, fabric.unreachable = [CRASH], {"ops"}
    fabric.run(3)
    (channel,) = channels_of(fabric.state)
    notices = routing.due(channel, alerts_of(fabric.state), [])
    local, served, none = (message_of(channel, notices, console_url=url, now_ms=0) for url in ("", "https://c", None))
    assert local.body == f"{served.body}\n\nDetails: `cloudlessctl console /workloads/shop/api`"
    assert (local.link, served.link) == ("", "https://c/workloads/shop/api")
    assert (none.link, none.body) == ("", served.body)


def test_a_problem_from_before_an_outage_is_no_effect_of_it():
    fabric = fabric_with()
    fabric.problems = [Problem(Severity.WARNING, "backup", "", "NoRemoteCopy", "all backups are local", "add one")]
    fabric.run(5)
    fabric.report("pi", NodeState.UNREACHABLE)
    fabric.run(15)
    bodies = "\n".join(each.body for each in fabric.inbox["ops"])
    assert (bodies.count("all backups are local"), "Also affected" in bodies) == (1, False)
