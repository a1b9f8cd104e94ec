"""The accrual failure detector, on links with different patterns of heartbeat loss."""

import random
import statistics

import pytest

from cloudless.coordinator.core.health.accrual_detector import Arrivals, CorrelatedDelays, ReadDelay
from cloudless.coordinator.core.health.liveness import Contact, Timeouts, judge
from cloudless.core.model import NodeState
from cloudless.testing.soak import repetitions

INTERVAL_MS = 1000
HALF_AN_HOUR = 1800
TERMS = Timeouts.of(heartbeat_interval_ms=INTERVAL_MS, heartbeat_misses=4, node_lease_ms=300_000)


def patience_ms(arrivals, **delays):
    return arrivals.patience_ms(interval_ms=INTERVAL_MS, misses_min=2, misses_max=30, **delays)


def dropped(rng, loss, count, jitter_ms=60):
    """Each heartbeat is lost independently, as on a link without retransmission."""
    for beat in range(1, count):
        if rng.random() >= loss:
            yield beat * INTERVAL_MS + int(rng.random() * jitter_ms)


def retransmitted(rng, loss, count):
    """Models TCP: a lost packet is resent after 200 ms, doubling with each further loss, and later packets wait. An
    agent reconnects after ten seconds of silence."""
    at_ms = 0
    for beat in range(1, count):
        delay_ms, timeout_ms = int(rng.random() * 20), 200
        while rng.random() < loss:
            delay_ms, timeout_ms = delay_ms + timeout_ms, 2 * timeout_ms
        before_ms, at_ms = at_ms, max(at_ms, beat * INTERVAL_MS + delay_ms)
        if at_ms > before_ms + 10_000:
            dialling_ms = 20
            while rng.random() < 1 - (1 - loss) ** 3:  # a handshake fails if any of its three packets is lost
                dialling_ms += 1000
            at_ms = before_ms + 10_000 + dialling_ms
        yield at_ms


def bursts(rng, _loss, count):
    """A link that sometimes fails for three seconds, and is otherwise clean."""
    gone_until = 0
    for beat in range(1, count):
        if rng.random() < 0.02:
            gone_until = beat + 3
        if beat >= gone_until:
            yield beat * INTERVAL_MS + int(rng.random() * 30)


def false_alarms(arrivals, times_ms):
    """How often `judge` declares the node unreachable although its next heartbeat arrives."""
    alarms, contact = 0, Contact(heard_at_ms=0)
    arrivals.arrived(at_ms=0, interval_ms=INTERVAL_MS)
    for at_ms in times_ms:
        verdict = judge(
            NodeState.READY, contact, TERMS, began_at_ms=0, now_ms=at_ms - 1, patience_ms=patience_ms(arrivals)
        )
        alarms += verdict.state is not None
        contact = Contact(heard_at_ms=at_ms)
        arrivals.arrived(at_ms=at_ms, interval_ms=INTERVAL_MS)
    return alarms


@pytest.mark.parametrize(
    ("link", "loss", "seeds"),
    [(dropped, 0.3, 120), (dropped, 0.5, 40), (dropped, 0.1, 40), (retransmitted, 0.3, 60), (dropped, 0.0, 10)],
)
def test_no_false_alarm_in_half_an_hour_from_the_first_heartbeat_on(link, loss, seeds):
    seeds = repetitions(seeds)
    alarms = [false_alarms(Arrivals(), link(random.Random(seed), loss, HALF_AN_HOUR)) for seed in range(seeds)]
    print(f"{link.__name__} {loss:.0%}: {sum(alarms)} false alarms in {seeds} times 30 min")
    assert sum(alarms) == 0


def test_short_outages_seldom_cause_false_alarms():
    alarms = [false_alarms(Arrivals(), bursts(random.Random(seed), 0, HALF_AN_HOUR)) for seed in range(40)]
    outages = 0.02 * HALF_AN_HOUR * len(alarms)
    print(f"gone for three seconds, once in 50: {sum(alarms)} false alarms in {outages:.0f} times")
    assert sum(alarms) <= outages / 10


def trusted(rng, minutes=3):
    arrivals = Arrivals()
    for at_ms in dropped(rng, 0.0, 60 * minutes):
        arrivals.arrived(at_ms=at_ms, interval_ms=INTERVAL_MS)
    return arrivals


def test_silence_on_a_stable_link_is_detected_within_the_latency_bounds():
    took_ms = []
    for seed in range(400):
        rng = random.Random(seed)
        arrivals = trusted(rng)
        died_ms = arrivals.at_ms + int(rng.random() * INTERVAL_MS)
        took_ms.append(arrivals.at_ms + patience_ms(arrivals) - died_ms)
    took_ms.sort()
    p50_ms, p95_ms = statistics.median(took_ms), took_ms[int(0.95 * len(took_ms))]
    print(f"silence of a steady node: P50 {p50_ms:.0f} ms, P95 {p95_ms} ms, most {took_ms[-1]} ms")
    assert p50_ms < 2_000
    assert p95_ms < 2_500


def test_timeout_shrinks_on_a_stable_link_and_grows_after_a_loss():
    arrivals, patience = Arrivals(), []
    for second in range(180):
        arrivals.arrived(at_ms=second * INTERVAL_MS, interval_ms=INTERVAL_MS)
        patience.append(patience_ms(arrivals))
    assert patience[0] >= 15_000
    assert patience == sorted(patience, reverse=True)
    assert (patience[45], patience[90], patience[-1]) == (4_400, 2_400, 2_400)
    arrivals.arrived(at_ms=181 * INTERVAL_MS, interval_ms=INTERVAL_MS)  # one heartbeat was lost
    assert patience_ms(arrivals) >= 9_000
    before_ms = patience_ms(arrivals)
    arrivals.arrived(at_ms=182_300, interval_ms=INTERVAL_MS)  # this heartbeat is late
    assert patience_ms(arrivals) > before_ms
    assert arrivals.phi(20) > arrivals.phi(2)


def test_burst_of_delayed_heartbeats_does_not_change_the_timeout():
    arrivals = trusted(random.Random(1))
    for _ in range(50):
        assert not arrivals.arrived(at_ms=arrivals.at_ms + 10, interval_ms=INTERVAL_MS)
    assert patience_ms(arrivals) == 2_400


def test_gap_between_sessions_does_not_change_the_timeout():
    arrivals = trusted(random.Random(1))
    arrivals.pause()
    assert not arrivals.arrived(at_ms=arrivals.at_ms or 10**6, interval_ms=INTERVAL_MS)
    assert patience_ms(arrivals) == 2_400


@pytest.mark.parametrize("learned_ms", [2_400, 5_400, 9_400, 15_400])
def test_timeout_learned_by_another_coordinator_is_adopted(learned_ms):
    taken = Arrivals.presumed(learned_ms, interval_ms=INTERVAL_MS)
    assert abs(patience_ms(taken) - learned_ms) <= INTERVAL_MS


@pytest.mark.parametrize("interval_ms", [100, 1000, 10_000])
def test_the_bounds_hold_for_every_interval(interval_ms):
    arrivals = Arrivals()
    rng = random.Random(3)
    at_ms = 0
    for _ in range(2000):
        at_ms += int(rng.choice((0, 0.5, 1, 1, 1, 1.3, 2, 7, 60)) * interval_ms)
        arrivals.arrived(at_ms=at_ms, interval_ms=interval_ms)
        patience = arrivals.patience_ms(interval_ms=interval_ms, misses_min=2, misses_max=30)
        assert 2 * interval_ms < patience <= 31 * interval_ms + 400


def test_late_heartbeats_on_several_nodes_extend_the_timeout_of_stable_links():
    delays, steady = CorrelatedDelays(), trusted(random.Random(1))
    bad = {"nodes": 6, "interval_ms": INTERVAL_MS}
    assert not delays.are_present(**bad, now_ms=1_000)
    delays.late("n1", at_ms=1_000)
    delays.late("n1", at_ms=1_500)
    assert not delays.are_present(**bad, now_ms=2_000)  # one node's loss affects only that node
    delays.late("n2", at_ms=2_000)
    assert delays.are_present(**bad, now_ms=2_000)
    assert not delays.are_present(nodes=1000, interval_ms=INTERVAL_MS, now_ms=2_000)
    assert delays.are_present(**bad, now_ms=6_500)
    assert not delays.are_present(**bad, now_ms=7_000)
    assert patience_ms(steady) == 2_400
    assert patience_ms(steady, correlated=True) >= 8_000


def test_shared_loss_signal_reduces_false_alarms_when_a_link_degrades():
    """Six nodes on a clean link, until it begins to lose a third of all packets."""
    alone = together = 0
    for seed in range(60):
        rng = random.Random(seed)
        for with_weather in (False, True):
            alarms = _turning_bad(random.Random(rng.random()), with_weather=with_weather)
            alone, together = alone + alarms * (not with_weather), together + alarms * with_weather
    print(f"a clean link turns bad, six nodes, 60 times: {alone} false alarms alone, {together} with the weather")
    assert together <= alone // 4
    assert together <= 4


def _turning_bad(rng, *, with_weather):
    arrivals, delays = [trusted(rng) for _ in range(6)], CorrelatedDelays()
    start_ms = 181_000
    events = []
    for node in range(6):
        arrivals[node].pause()
        arrivals[node].arrived(at_ms=start_ms, interval_ms=INTERVAL_MS)
        events += [(start_ms + at_ms, node) for at_ms in retransmitted(rng, 0.3, 60)]
    heard, alarms, queue = [start_ms] * 6, 0, sorted(events)
    given_up = set()
    for at_ms, node in queue:
        bad = with_weather and delays.are_present(nodes=6, interval_ms=INTERVAL_MS, now_ms=at_ms)
        for other in range(6):
            if other not in given_up and at_ms - heard[other] > patience_ms(arrivals[other], correlated=bad):
                given_up.add(other)
                alarms += 1
        heard[node] = at_ms
        given_up.discard(node)
        if arrivals[node].arrived(at_ms=at_ms, interval_ms=INTERVAL_MS):
            delays.late(f"n{node}", at_ms=at_ms)
    return alarms


def test_backlog_estimate_follows_the_majority_of_read_delays():
    backlog = ReadDelay()
    for at_ms in range(0, 2_000, 100):
        backlog.read(3_000 if at_ms % 300 else 5, at_ms=at_ms)
    assert backlog.behind_ms(now_ms=2_000) == 3_000


def test_a_single_slow_link_does_not_look_like_a_busy_coordinator():
    backlog = ReadDelay()
    for at_ms in range(0, 2_000, 100):
        backlog.read(5 if at_ms % 300 else 3_000, at_ms=at_ms)
    assert backlog.behind_ms(now_ms=2_000) == 5


def test_backlog_estimate_resets_when_no_heartbeats_arrive():
    backlog = ReadDelay()
    for at_ms in range(0, 1_000, 100):
        backlog.read(3_000, at_ms=at_ms)
    assert backlog.behind_ms(now_ms=1_000) == 3_000
    assert backlog.behind_ms(now_ms=1_600) == 0
