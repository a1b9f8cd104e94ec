"""Airflow does not run on the newest Python that cloudlessctl supports."""

import sys
from types import SimpleNamespace

import pytest

from cloudless.ctl.resources.dags import interpreter, reading

IMAGE = SimpleNamespace(links=(), python="", requirements=("apache-airflow",))


@pytest.fixture
def app(monkeypatch):
    """On Python 3.15, and without another."""
    monkeypatch.setattr(reading, "sys", SimpleNamespace(version_info=(3, 15, 0), executable=sys.executable))
    monkeypatch.setattr(interpreter, "find_python", lambda _: None)
    monkeypatch.setattr(interpreter, "fetch_python", lambda version: f"/fetched/{version}")
    monkeypatch.setattr(interpreter, "python_with", lambda _app, _requirements, base: f"environment of {base}")
    monkeypatch.setattr(reading, "installed", lambda _app, image, install: install(image))
    return SimpleNamespace(environment={}, note=lambda _: None)


def test_a_job_imports_the_files(app):
    assert reading._local_python(app, IMAGE, "3.14", offline=False) is None


def test_a_command_that_starts_no_job_fetches_a_python(app):
    assert reading._local_python(app, IMAGE, "3.14", offline=True) == "environment of /fetched/3.14"
