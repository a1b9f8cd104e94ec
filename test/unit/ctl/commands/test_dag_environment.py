"""What a failed installation of Airflow tells the user."""

import errno
import shutil
import subprocess
import tempfile
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from cloudless.ctl.resources.dags.interpreter import python_with
from cloudless.errors import FailedPrecondition


def failure(cache):
    with pytest.raises(FailedPrecondition) as raised:
        python_with(Mock(environment={"XDG_CACHE_HOME": str(cache)}), ["apache-airflow"])
    return raised.value


@pytest.mark.parametrize(
    ("free", "output", "remedy"),
    [
        (0, b"ensurepip returned non-zero exit status 1", "free space in"),
        (2**40, b"[Errno 28] No space left on device", "free space in"),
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
