"""The search for a container that has a thin volume mounted."""

import os

from cloudless.agent.volumes import pool_usage


def test_a_process_that_exits_during_the_search_does_not_end_it(tmp_path, monkeypatch):
    real_stat = os.stat

    def stat(path, **options):
        # The kernel answers ESRCH for a process that exits during the lookup, and `Path.exists` passes that on.
        if str(path).startswith("/proc/1/"):
            raise ProcessLookupError
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    assert not pool_usage.is_in_use(tmp_path)
