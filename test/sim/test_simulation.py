"""Seeded simulations of the control plane under faults; `make sim SEEDS=n` runs more. Injected bugs show that the
checks can fail."""

import dataclasses
import os
import subprocess
import sys
from collections import Counter
from dataclasses import replace

import pytest

from cloudless.coordinator.controllers import runner
from cloudless.coordinator.sessions import failure_detector
from cloudless.coordinator.sessions import session as agent_session
from cloudless.testing.sim import checks
from cloudless.testing.sim.mutants import DEFAULTS, EDITS, FAILOVERS, INDEXED, MOVES, RESTORES, RETURNING, STANDBYS
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import SimulationFailed, run_seed
from cloudless.testing.soak import repetitions, variations

SEEDS = int(os.environ.get("SIM_SEEDS", repetitions(20, at_least=6)))
FIRST_SEED = 4  # the gate's few seeds must include a preemption
CHUNK = min(SEEDS, 20)  # seeds per test, so that the workers can share them

# Events that must occur in each chunk of seeds, or the chunk proves nothing.
_HAPPENED = ("ApplyPlan", "ControlRollout", "StartRun", "UpdateNode", "preempted", "terms")


@pytest.mark.parametrize("first", range(0, SEEDS, CHUNK))
def test_invariants_hold_and_the_fabric_converges(first):
    counts: Counter[str] = Counter()
    for seed in range(first, min(first + CHUNK, SEEDS)):
        outcome = run_seed(FIRST_SEED + seed)
        counts.update(dict(outcome.counts))
        counts["faults"] += outcome.faults
    assert not [name for name in _HAPPENED if not counts[name]], counts
    assert counts["faults"] > 5 * CHUNK


def test_a_node_that_joins_again_keeps_no_replica_in_its_former_subnet():
    lines = []
    run_seed(196, trace=lines.append)
    assert [line for line in lines if "but the node was given" in line]


@pytest.mark.parametrize("seed", variations([1, 4]))
def test_volumes_have_one_writer_and_are_not_lost(seed):
    """Seed 1 once started an ordinal's successor while the evicted replica still had its grace period."""
    counts = dict(run_seed(seed, volumes=True).counts)
    assert counts["writers started"] > counts["volumes created"] > 0


@pytest.mark.parametrize("seed", variations(range(10)))
def test_each_index_of_a_job_counts_once_while_devices_pause_and_sleep(seed):
    run_seed(seed, profile=INDEXED)


@pytest.mark.parametrize("seed", variations(range(10)))
def test_batch_work_freezes_and_goes_on_while_owners_come_and_go(seed):
    run_seed(seed, profile=RETURNING)


def test_moves_lose_no_data_and_failovers_lose_only_writes_after_the_snapshot():
    counts = Counter(dict(run_seed(3, volumes=True).counts)) + Counter(dict(run_seed(1, profile=FAILOVERS).counts))
    happened = ("moves", "automatic failovers", "writes lost by failovers", "snapshots pruned", "transfers failed")
    assert not [name for name in happened if not counts[name]], counts


def test_default_copies_give_way_but_never_as_the_last_and_failed_file_systems_fail_over():
    counts = Counter(dict(run_seed(3, profile=DEFAULTS).counts))
    happened = ("default snapshots", "default standbys that gave way", "file systems failed", "failovers to a standby")
    assert not [name for name in happened if not counts[name]], counts


@pytest.mark.parametrize("laptops", [False, True])
def test_snapshots_are_taken_locally_and_uploaded_under_faults(laptops):
    assert dict(run_seed(3, profile=replace(DEFAULTS, uploads=True, laptops=laptops)).counts)["snapshots uploaded"]


def test_laptops_take_local_snapshots_and_no_failover_counts_on_an_absent_one():
    assert dict(run_seed(3, profile=replace(DEFAULTS, laptops=True)).counts)["local default snapshots"]


@pytest.mark.soak
def test_a_failover_to_a_standby_loses_no_more_than_was_reported():
    counts = dict(run_seed(1, profile=STANDBYS).counts)
    assert (counts["failovers to a standby"] > 0, counts["direct moves"] > 0) == (True, True)


def test_restore_checks_run_beside_moves_and_prunes_without_a_false_alarm():
    counts = dict(run_seed(1, profile=replace(MOVES, checks=True)).counts)
    assert (counts["snapshots checked"] > 0, counts["snapshots pruned"] > 0) == (True, True)


def test_the_restore_of_an_older_backup_destroys_nothing_and_finds_the_newest_copies():
    counts = dict(run_seed(1, profile=RESTORES).counts)
    assert counts["copies that a restored backup did not know"] > 0
    assert counts["snapshots that a restored backup did not know"] > 0


def test_an_edited_image_is_pulled_and_gets_a_snapshot_before_anything_stops():
    counts = dict(run_seed(2, profile=EDITS).counts)
    assert (counts["mistyped images"] > 0, counts["snapshots before another image"] > 0) == (True, True)


def test_updates_end_and_lose_no_write_under_faults():
    counts = Counter(dict(run_seed(9, apps=True).counts))
    happened = ("updates that restored", "updates: Succeeded", "updates: RolledBack", "scheduled updates")
    assert not [name for name in happened if not counts[name]], counts


def test_dependents_wait_and_finished_workloads_stay_finished():
    counts = dict(run_seed(6, volumes=True).counts)
    assert counts["dependents released"] > 0
    assert counts["workloads stopped"] > 0


def test_replicas_end_on_the_digest_of_their_generation_although_tags_move():
    profile = Profile(agents=4, safety_s=25.0, moving_tags=True)
    assert dict(run_seed(1, profile=profile).counts)["tags resolved"] > profile.services


def _history(seed: int, hash_seed: str) -> str:
    program = (
        "from cloudless.testing.sim.scenario import run_seed; "
        f"print(run_seed({seed}, coordinators=1), run_seed({seed}, coordinators=3))"
    )
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout


@pytest.mark.soak
def test_seed_is_deterministic_across_hash_seeds():
    assert _history(1001, "1") == _history(1001, "4242")


# Coordinators lag behind, and agents switch between them.
LAGGING = Profile(
    agents=6,
    safety_s=14.0,
    faults=(
        ("one_way_members", 2.0),
        ("isolate", 2.0),
        ("freeze", 2.0),
        ("cut_agent_from_some", 3.0),
        ("restart_agent", 3.0),
        ("slow_disk", 2.0),
    ),
    pause_s=0.5,
    heartbeat_ms=250,
    election_ms=1_000,
    think_s=0.3,
    snapshot_entries=400,
)


def _found(seeds, profile=None):
    """The failure message of the first seed that fails."""
    for seed in seeds:
        try:
            run_seed(seed, profile=profile, coordinators=3)
        except SimulationFailed as error:
            return str(error)
    return "nothing"


def test_plans_without_a_term_are_detected(monkeypatch):
    begin = runner._WorkQueue.__init__

    def forgetful(queue, owner):
        begin(queue, owner)
        queue._term = None

    monkeypatch.setattr(runner._WorkQueue, "__init__", forgetful)
    assert "without a term" in _found(range(3))


@pytest.mark.soak
def test_assignments_from_a_lagging_coordinator_are_detected(monkeypatch):
    async def at_once(session):
        session._current.set()
        session._write_due.set()

    monkeypatch.setattr(agent_session.AgentSession, "_catch_up", at_once)
    assert "went back from revision" in _found(range(6, 40), LAGGING)


@pytest.mark.soak
def test_premature_node_loss_is_detected(monkeypatch):
    terms = failure_detector.FailureDetector._terms

    def impatient(*arguments, **named):
        return dataclasses.replace(terms(*arguments, **named), break_grace_ms=0)

    monkeypatch.setattr(failure_detector.FailureDetector, "_terms", impatient)
    assert "was judged Unreachable (its connection broke)" in _found(range(100, 110))


class _Agent:
    def __init__(self, name, *, runs):
        self.name = self.certificate = name
        self.running = lambda: ["web-1"] if runs else []


def test_the_check_for_second_copies_can_fail():
    def world(*, second):
        agents = [_Agent("a", runs=True), _Agent("b", runs=second)]
        return type("W", (), {"devices": staticmethod(lambda: agents)})

    checks.no_second_copy(world(second=False))
    with pytest.raises(AssertionError, match="web-1 runs on a and on b"):
        checks.no_second_copy(world(second=True))
