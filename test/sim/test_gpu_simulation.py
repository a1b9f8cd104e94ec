"""GPUs stay exclusive through agent restarts, lost nodes, rollouts and preemption."""

from collections import Counter

from cloudless.testing.sim.mutants import GPUS
from cloudless.testing.sim.scenario import run_seed
from cloudless.testing.soak import repetitions


def test_no_gpu_is_given_to_two_replicas_that_do_not_share():
    counts = Counter()
    for seed in range(repetitions(20)):
        counts.update(dict(run_seed(seed, profile=GPUS).counts))
    assert counts["starts with GPUs"]
    assert counts["preempted"]
