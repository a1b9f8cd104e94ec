"""Batches in the simulator: one result for each item, through faults of devices and coordinators."""

import asyncio
import random
from dataclasses import replace

import pytest

from cloudless.api.v1.batch_pb2 import ListBatchNodesRequest
from cloudless.batch.core import batches
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.workflows.batches.api import survey
from cloudless.testing.sim_raft import mutants
from cloudless.testing.sim_workflow.batches import FLAKY_S, WORKFLOW, Batch, BatchProfile, draw
from cloudless.testing.sim_workflow.fabric import NAMESPACE
from cloudless.testing.sim_workflow.profile import FAULTS, Profile
from cloudless.testing.sim_workflow.scenario import run_seed
from cloudless.testing.soak import variations
from cloudless.testing.waiting import eventually

CALM = Profile(coordinators=1, faults=(), stalls=0.0, fault_phase_s=10.0)
STEADY = BatchProfile(items=60, item_s=1.0, slowness=(1.0, 1.0), device_faults=())


def simulate(batch_profile, profile=CALM, seed=0):
    """The violation, the counts and the batch."""
    made = []

    async def script(fabric):
        made.append(Batch(fabric, batch_profile))
        await made[0].run()

    outcome = run_seed(seed, profile=profile, script=script)
    return outcome.violation, dict(outcome.counts), made[0]


@pytest.mark.parametrize("seed", variations(range(40)))
def test_a_thousand_items_have_one_result_each_under_all_faults(seed):
    rng = random.Random(seed)
    chosen = draw(rng)
    violation, counts, _ = simulate(chosen, Profile(faults=tuple(rng.sample(FAULTS, 5)), fault_phase_s=30.0), seed)
    assert violation == ""
    assert counts["items"] + counts["items failed"] == 1000
    assert counts["items failed"] <= 20 * chosen.at_most_once  # those that a power cut met


def test_the_only_device_goes_on_after_sleep_and_pauses_and_starts_nothing_again():
    sleepy = replace(STEADY, slowness=(1.0,), device_faults=("sleep", "pause", "restart_agent"), item_s=4.0)
    violation, counts, _ = simulate(sleepy, replace(CALM, fault_phase_s=150.0))
    assert violation == ""
    assert counts["attempts adopted after sleep"]
    assert counts["items started again"] == 0


def test_a_slow_device_does_less_and_its_last_items_also_run_elsewhere():
    _, _, without = simulate(STEADY)
    violation, counts, beside = simulate(replace(STEADY, slowness=(1.0, 1.0, 100.0)))
    assert violation == ""
    assert 2 <= counts["speculative copies"] <= 4
    assert beside.done_by["n2"] == 0
    assert beside.took_s < without.took_s + 2


@pytest.mark.parametrize("seed", variations(range(10)))
def test_copies_of_hung_items_give_way_to_a_retry(seed):
    profile = replace(STEADY, items=16, slowness=(1.0, 1.0, 1.0), hung=("13", "14"), flaky="15")
    violation, counts, batch = simulate(profile, seed=seed)
    assert violation == ""
    assert counts["speculative copies"] >= 3
    assert batch.started_s["15", 2] - batch.started_s["15", 1] < FLAKY_S + 3


def test_items_that_were_fetched_ahead_do_not_stay_behind_hung_ones():
    async def script(fabric):
        running = asyncio.create_task(
            Batch(fabric, replace(STEADY, item_s=0.05, slowness=(1.0,), hung=("20", "21"))).run()
        )
        await asyncio.sleep(30)
        assert sorted(token.index for _, token, _ in fabric.tokens() if token.holder) == [20, 21]
        await running

    assert run_seed(0, profile=CALM, script=script).violation == ""


@pytest.mark.parametrize("item_s", [0.01, 0.2])
def test_an_idle_slot_starts_a_late_item_at_once_however_far_its_node_fetches_ahead(item_s):
    async def script(fabric):
        # The hung item keeps the batch's container, as a client with --halt does by sending items one by one.
        batch = Batch(fabric, replace(STEADY, items=20, item_s=item_s, slowness=(1.0,), hung=("0",)))
        running = asyncio.create_task(batch.run())
        await eventually(lambda: len(batch.starts) == 20, timeout_s=600)
        for text in map(str, range(20, 25)):
            await asyncio.sleep(0.7)
            await batch.start_page([text])
            await asyncio.sleep(0.3)
            assert text in batch.starts
        await running

    assert run_seed(0, profile=CALM, script=script).violation == ""


def test_a_node_with_many_slots_holds_no_more_items_than_it_can_renew(monkeypatch):
    monkeypatch.setattr(batches, "HELD_MAX", 100)  # so that a short batch reaches the limit
    violation, counts, _ = simulate(replace(STEADY, items=600, item_s=0.1, slowness=(1.0,), slots=16))
    assert violation == ""
    assert counts["items"] == 600


def test_a_device_that_fails_what_others_complete_gets_no_more_items():
    violation, _, batch = simulate(replace(STEADY, items=100, broken=0, item_s=0.5))
    assert violation == ""
    tried = [nodes for nodes in batch.starts.values() if "n0" in nodes]
    assert all(nodes.count("n0") == 1 for nodes in tried)
    assert 3 <= len(tried) <= 20


def test_an_item_goes_to_the_one_device_that_can_show_it_its_files_however_many_cannot():
    violation, counts, batch = simulate(replace(STEADY, items=20, slowness=(1.0,) * 5, without_view=(0, 1, 2, 3)))
    assert (violation, counts["items"], counts.get("items failed", 0)) == ("", 20, 0)
    assert batch.done_by["n4"] >= 10
    assert any(len(nodes) > 3 for nodes in batch.starts.values())  # more than its retries


def test_a_cordoned_node_finishes_its_items_and_gets_no_more():
    async def script(fabric):
        batch = Batch(fabric, STEADY)
        running = asyncio.create_task(batch.run())
        await eventually(lambda: len(batch.starts) >= 8, timeout_s=600)
        await fabric.world.write(UpdateNode("n1", cordoned=True))
        await running
        assert 2 <= batch.done_by["n1"] <= 8

    assert run_seed(0, profile=CALM, script=script).violation == ""


def test_a_node_whose_container_is_not_planned_yet_is_starting_beside_one_that_refuses():
    async def script(fabric):
        batch = Batch(fabric, STEADY)
        await batch.submit()
        await fabric.world.write(UpdateNode("n1", cordoned=True))
        request = ListBatchNodesRequest(namespace=NAMESPACE, workflow=WORKFLOW)
        nodes = (await fabric.call(lambda engine: survey(engine, request))).nodes
        assert {each.node: each.reason for each in nodes} == {"n0": "Starting", "n1": "NotEligible"}

    assert run_seed(0, profile=CALM, script=script).violation == ""


def test_a_drain_stops_the_container_of_items_that_run_only_once_when_they_have_ended():
    async def script(fabric):
        batch = Batch(fabric, replace(STEADY, items=24, item_s=10.0, at_most_once=True))
        running = asyncio.create_task(batch.run())
        await eventually(lambda: len(batch.starts) >= 4, timeout_s=600)
        await fabric.world.write(UpdateNode("n1", cordoned=True, draining=True))

        def stopped():
            return {each.node_id: each.stop_reason for each in fabric.ledger.state.replicas.values() if each.stopping}

        await eventually(stopped, timeout_s=60)
        assert stopped() == {"n1": "NodeDraining"}
        assert not [token for _, token, _ in fabric.tokens() if token.holder == batch.devices[1].replica_id]
        await running
        assert batch.done_by.total() == 24

    assert run_seed(0, profile=CALM, script=script).violation == ""


FEEDER = "agent.steps.batches.feeder:Feeder."
DISPATCH = "coordinator.workflows.batches.dispatch:_Exchange."
ONCE = BatchProfile(items=260, item_s=0.05, at_most_once=True, device_faults=("sleep",))
MUTANTS = {
    "results that end during an exchange are dropped": (
        (FEEDER + "_exchange_once", "del self._results[: len(sent)]", "self._results.clear()"),
        "an item has no result",
    ),
    "a lease takes an item back into the list": (
        (
            "workflow.engine.tokens.repetition:refill",
            "stage=Stage.REPEAT",
            "stage=Stage.REPEAT, count=body.count - 1",
        ),
        "an item has two results",
    ),
    "a lost response is not made up for": (
        (DISPATCH + "decide", "self._deliver_again()", "pass"),
        "an item has no result",
    ),
    "the lease of an item that runs at most once ends": (
        (DISPATCH + "__init__", "ENDLESS_LEASE_MS if", "LEASE_MS if"),
        "an item started twice",
    ),
}


@pytest.mark.parametrize("name", variations(list(MUTANTS), gate=2), ids=lambda name: name.replace(" ", "-"))
def test_a_known_bug_is_caught(name):
    (function, old, new), found = MUTANTS[name]
    profile = replace(CALM, stalls=0.1, stall_s=0.1)
    with mutants.applied(mutants.Mutant(name, function, ((old, new),))):
        assert any(found in simulate(ONCE, profile, seed)[0] for seed in range(10))
