"""The files of batches in the simulator: they take the short way, move once, and outlast the client and the nodes."""

import random
from dataclasses import replace

import pytest

from cloudless.testing.sim_raft import mutants
from cloudless.testing.sim_workflow.batches import BatchProfile
from cloudless.testing.sim_workflow.profile import FAULTS, Profile
from cloudless.testing.sim_workflow.scenario import run_seed
from cloudless.testing.sim_workflow.transfers import Links, TransferBatch
from cloudless.testing.soak import variations

CALM = Profile(coordinators=1, faults=(), stalls=0.0, fault_phase_s=10.0)
STEADY = BatchProfile(items=30, item_s=0.2, slowness=(1.0, 1.0, 1.0), device_faults=())
LARGE = Links(model_parts=0, input_parts=10, result_parts=10)


def simulate(batch_profile, links, profile=CALM, seed=0):
    made = []

    async def script(fabric):
        made.append(TransferBatch(fabric, batch_profile, links))
        await made[0].run()

    outcome = run_seed(seed, profile=profile, script=script)
    assert outcome.violation == ""
    assert made[0].done_by.total() == batch_profile.items
    return dict(outcome.counts), made[0]


@pytest.mark.parametrize("seed", variations(range(60)))
def test_every_item_gets_its_result_although_the_client_nodes_and_coordinators_vanish(seed):
    rng = random.Random(seed)
    links = Links(remote=rng.choice(((), (2,), (1, 2), (0, 1, 2))), client_faults=("sleep", "kill"))
    faults = Profile(faults=tuple(rng.sample(FAULTS, 3)), fault_phase_s=30.0)
    counts, _ = simulate(BatchProfile(items=120, item_s=0.5), links, faults, seed)
    assert counts.get("client: sleep", 0) + counts.get("client: kill", 0)


def test_items_end_while_the_client_is_away_and_the_same_command_finishes_them():
    lasting = replace(CALM, fault_phase_s=100.0)
    counts, _ = simulate(replace(STEADY, items=300, item_s=1.0), Links(client_faults=("kill",)), lasting)
    assert counts["items sent again"] == counts["items without a client"] > 0


@pytest.mark.parametrize("seed", variations(range(20)))
def test_on_one_network_nothing_passes_the_coordinator_and_little_moves_twice(seed):
    _, batch = simulate(STEADY, LARGE, seed=seed)
    assert batch.moved["uplink"] == 0
    assert 600 <= batch.moved.total() <= 660


@pytest.mark.parametrize("seed", variations(range(20)))
def test_a_slow_link_makes_no_item_look_slow(seed):
    _, batch = simulate(STEADY, replace(LARGE, remote=(0, 1, 2)), seed=seed)
    assert 900 <= batch.moved["uplink"] <= 990  # each input up and down, and each result up


def test_copies_that_leave_out_the_transfer_are_noticed():
    patch = (("2 * idle.transfer_ms", "0"),)
    with mutants.applied(mutants.Mutant("no transfer", "coordinator.workflows.batches.dispatch:patience_ms", patch)):
        assert simulate(STEADY, replace(LARGE, remote=(0, 1, 2)))[1].moved["uplink"] > 990


@pytest.mark.parametrize("seed", variations(range(10)))
def test_nodes_that_are_far_from_the_client_fetch_a_model_once_and_pass_it_on(seed):
    links = Links(model_parts=90, input_parts=0, result_parts=0, remote=(0, 1, 2))
    _, batch = simulate(STEADY, links, seed=seed)
    assert 180 <= batch.moved["uplink"] <= 190  # up and down
