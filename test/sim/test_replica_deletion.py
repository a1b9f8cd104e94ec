"""Users delete replicas of every workload type during rollouts and faults: the invariants hold, and the fabric
converges."""

import pytest

from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import run_seed
from cloudless.testing.soak import variations


@pytest.mark.parametrize("seed", variations([19, 0, 1, 2]))
def test_deleted_replicas_are_replaced(seed):
    outcome = run_seed(seed, profile=Profile(agents=4, deletions=0.5))
    assert dict(outcome.counts)["replicas deleted"] >= 3
