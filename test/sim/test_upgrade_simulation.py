"""Upgrades under power cuts and failovers. `sim_upgrade.scenario` checks each installation as it begins."""

import os

import pytest

from cloudless.coordinator.releases.core import plan
from cloudless.coordinator.releases.core.upgrade import UpgradePhase
from cloudless.testing.sim_upgrade.machines import EXITS, ISOLATES
from cloudless.testing.sim_upgrade.scenario import run_seed

SEEDS = range(int(os.environ.get("SOAK_UPGRADE_SEEDS", "25")))


def check_good(seed, scratch, coordinators):
    upgrade = run_seed(seed, scratch, coordinators=coordinators)
    # Three power cuts in the trials of one machine look like a bad release.
    assert upgrade.phase is UpgradePhase.COMPLETE or upgrade.setback(upgrade.stop.machine).rollbacks == 2


def test_a_good_release_reaches_every_machine(tmp_path):
    assert run_seed(1, tmp_path).phase is UpgradePhase.COMPLETE


@pytest.mark.soak
@pytest.mark.parametrize("seed", SEEDS)
def test_good_releases(seed, tmp_path):
    check_good(seed, tmp_path, coordinators=(3, 1, 3, 2, 5)[seed % 5])


@pytest.mark.soak
@pytest.mark.parametrize("seed", SEEDS)
def test_a_bad_release_reaches_one_machine(seed, tmp_path):
    kind, quality = ("coordinator", "node")[seed % 2], (EXITS, ISOLATES)[seed // 2 % 2]
    upgrade = run_seed(seed, tmp_path, coordinators=(3, 3, 1)[seed % 3], **{f"on_{kind}s": quality})
    assert (upgrade.phase, upgrade.stop.machine.partition("/")[0]) == (UpgradePhase.STOPPED, kind)


@pytest.mark.soak
def test_the_checks_catch_a_planner_that_proves_nothing(tmp_path, monkeypatch):
    begin = plan._next_nodes

    def reckless(draft, waiting, nodes):
        draft.change(proven=("amd64",))
        begin(draft, waiting, nodes)

    monkeypatch.setattr(plan, "_next_nodes", reckless)
    with pytest.raises(AssertionError, match="a bad release reached"):
        run_seed(1, tmp_path, coordinators=1, on_nodes=ISOLATES)
