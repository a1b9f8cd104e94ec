"""The alert loop in the simulator, with real coordinators, agents and reconciler."""

import os

import pytest

from cloudless.testing.sim.alerting import lose_a_node, lose_the_majority, simulate

SEEDS = int(os.environ.get("SOAK_ALERT_SEEDS", "50")) if os.environ.get("SOAK") else 1


@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_lost_node_is_one_message_and_one_all_clear_while_leaders_die(seed, tmp_path):
    run = simulate(lose_a_node, seed, tmp_path)
    # A leader that dies between a message and its record causes a repeat, with the same id.
    begin, end = {message.id: message for message in run.accepted}.values()
    assert (begin.title, end.title) == ("Error: node n00 (NotReady)", "Resolved: node n00 (NotReady)")
    assert "workload shop/w0" in begin.body
    assert "and 5 more" in begin.body
    assert {message.id for message in run.refused} == {begin.id}
    assert seed or len(run.accepted) == 2


def test_a_coordinator_without_a_majority_reports_it(tmp_path):
    titles = [message.title for message in simulate(lose_the_majority, 0, tmp_path).accepted]
    assert titles == ["Critical: coordinator c1 (NoLeader)", "Resolved: coordinator c1 (NoLeader)"]
