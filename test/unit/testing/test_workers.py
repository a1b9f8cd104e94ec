"""A simulation ends when a worker dies, and when its caller has seen enough."""

import multiprocessing
import signal
import time
from concurrent.futures.process import BrokenProcessPool

import pytest

from cloudless.testing.workers import mapped


def test_results_come_in_order():
    with mapped(abs, range(-5, 0), 2) as results:
        assert list(results) == [5, 4, 3, 2, 1]


def test_a_killed_worker_is_an_error():
    with pytest.raises(BrokenProcessPool), mapped(signal.raise_signal, [signal.SIGKILL], 1) as results:
        list(results)


def test_leaving_early_ends_the_work_that_remains():
    others = set(multiprocessing.active_children())
    with mapped(time.sleep, [0, 3600, 3600, 3600, 3600, 3600], 2) as results:
        next(results)
    assert set(multiprocessing.active_children()) <= others
