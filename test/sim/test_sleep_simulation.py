"""Sleep and waking in the simulator, and the mutants that it must catch."""

import os

import pytest

from cloudless.agent.network.sleep.gate import Gate
from cloudless.coordinator.workloads.sleep.controller import SleepLoop
from cloudless.core.sleep import SleepPhase
from cloudless.testing.sim.sleeping import simulate

SEEDS = int(os.environ.get("SOAK_SLEEP_SEEDS", "50")) if os.environ.get("SOAK") else 1


@pytest.mark.parametrize("seed", range(SEEDS))
def test_every_request_is_answered_and_the_app_sleeps_again(seed, tmp_path):
    run = simulate(seed, tmp_path)
    assert seed or {SleepPhase.CLOSING, SleepPhase.ASLEEP} < set(run.arrivals)


def test_a_node_that_asks_only_once_loses_a_wake_up(monkeypatch, tmp_path):
    request = Gate._request
    monkeypatch.setattr(Gate, "_request", lambda gate, key, now_s: key in gate._asked_s or request(gate, key, now_s))
    with pytest.raises(AssertionError, match="a wake-up was lost"):
        simulate(0, tmp_path)


def test_a_leader_that_does_not_ask_again_cuts_a_connection(monkeypatch, tmp_path):
    async def is_still_idle(*_):
        return True

    monkeypatch.setattr(SleepLoop, "_is_still_idle", is_still_idle)
    with pytest.raises(AssertionError, match="sleep cut a connection"):
        simulate(0, tmp_path)
