"""The installation of Airflow, and what a failed one tells the user."""

import errno
import shutil
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from cloudless.ctl.resources.dags import interpreter
from cloudless.ctl.resources.dags.interpreter import python_with
from cloudless.errors import FailedPrecondition


def failure(cache):
    with pytest.raises(FailedPrecondition) as raised:
        python_with(Mock(environment={"XDG_CACHE_HOME": str(cache)}), ["apache-airflow"])
    return raised.value


@pytest.mark.parametrize(
    ("free", "output", "remedy"),
    [
        (0, b"failed to copy a file", "free space in"),
        (2**40, b"No space left on device (os error 28)", "free space in"),
        (2**40, b"No matching distribution", "correct requirements.txt"),
    ],
)
def test_a_full_disk_is_not_blamed_on_the_requirements(tmp_path, monkeypatch, free, output, remedy):
    monkeypatch.setattr(subprocess, "run", Mock(return_value=subprocess.CompletedProcess([], 1, b"", output)))
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))
    assert remedy in failure(tmp_path).remedy
    assert not list((tmp_path / "cloudless/airflow").iterdir())


def test_a_cache_that_cannot_be_written_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "mkdtemp", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
    error = failure(tmp_path)
    assert str(tmp_path) in str(error)
    assert "XDG_CACHE_HOME" in error.remedy


def test_two_commands_install_once(tmp_path, monkeypatch):
    both = threading.Barrier(2)  # one notes that it installs, and the other that it waits
    app = Mock(environment={"XDG_CACHE_HOME": str(tmp_path)}, note=lambda _: both.wait(60))
    install = Mock(side_effect=lambda prefix, *_, **__: prefix.mkdir(exist_ok=True))
    monkeypatch.setattr(interpreter, "_install", install)
    with ThreadPoolExecutor(2) as pool:
        assert len(set(pool.map(lambda _: python_with(app, ["apache-airflow"]), range(2)))) == 1
    assert install.call_count == 1
