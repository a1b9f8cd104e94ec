"""The object store in the simulator: a few seeds, the mutants, and a node that sleeps."""

import asyncio
from dataclasses import replace

import pytest

from cloudless.config.repair import RepairConfig
from cloudless.testing.sim_storage.clients import Clients
from cloudless.testing.sim_storage.mutants import MUTANTS, hunt
from cloudless.testing.sim_storage.oracle import Oracle
from cloudless.testing.sim_storage.profile import Profile
from cloudless.testing.sim_storage.scenario import run_seed
from cloudless.testing.soak import variations

REPAIR_TRAFFIC = "repair requests to other holders"


@pytest.mark.parametrize("seed", variations(range(8)))
def test_no_acknowledged_object_is_lost_and_histories_are_linearizable(seed):
    outcome = run_seed(seed)
    assert outcome.violation == ""
    assert dict(outcome.counts)["writes answered"] > 0


def test_same_seed_gives_the_same_run():
    assert run_seed(2) == run_seed(2)


@pytest.mark.parametrize("mutant", variations(MUTANTS, gate=2), ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_a_known_bug_is_caught(mutant):
    assert mutant.found in hunt(mutant, seeds_max=30).violation


@pytest.mark.parametrize(
    ("repair", "repaired"), [(RepairConfig(), False), (RepairConfig(delay_ms=60_000, urgent_delay_ms=60_000), True)]
)
def test_a_node_that_sleeps_for_an_hour_causes_no_repair_traffic_with_the_default_settings(repair, repaired):
    async def script(fabric):
        clients, (gateway, laptop, *_) = Clients(fabric, Oracle(fabric)), fabric.members
        for key in clients.keys:
            assert await clients.attempt(gateway, clients.put, key) == ""
        assert laptop.disk.files
        laptop.end(power_cut=True)
        await asyncio.sleep(120 if repaired else 3600)
        assert not gateway.view.holders[laptop.name].online
        for key in clients.keys:
            assert await clients.attempt(gateway, clients.read, key) == ""
        laptop.start()
        await asyncio.sleep(120)
        assert gateway.view.holders[laptop.name].online

    profile = replace(Profile(), coordinators=1, holders=4, keys=20, bodies=20, repair=repair, heartbeat_ms=1000)
    outcome = run_seed(0, profile=profile, script=script)
    assert outcome.violation == ""
    assert (REPAIR_TRAFFIC in dict(outcome.counts)) == repaired
