"""Tests that send signals pass however the run was started, also with `nohup make test &`."""

import signal
import subprocess
import sys

import pytest


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGINT, signal.SIGQUIT], ids=lambda number: number.name)
def test_child_process_does_not_ignore_signals(number):
    script = f"ulimit -c 0; kill -{int(number)} $$"
    assert subprocess.run(["sh", "-c", script], check=False).returncode == -number


@pytest.mark.slow
def test_signals_are_reset_in_a_run_that_inherited_them_ignored():
    run = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", __file__, "-k", "does_not_ignore"]
    ignoring = ["sh", "-c", "trap '' HUP INT QUIT; exec \"$@\"", "sh"]
    done = subprocess.run([*ignoring, *run], capture_output=True, text=True, check=False)
    assert "3 passed" in done.stdout, done.stdout
