"""The README's installations, and what a client can do on a Python for which CEL has no build."""

import json
import shlex
import sys
import zipfile
from pathlib import Path

import pytest

from cloudless import __version__

pytestmark = pytest.mark.timeout(600)

WORKFLOW = """
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: sum}
spec:
  steps:
    - name: add
      set: {total: "${{ input.a + 2 }}", word: "${{ 'ab'.upperAscii() }}", fits: "${{ 'ab'.matches('^a') }}"}
  output: "${{ [vars.total, vars.word, vars.fits] }}"
"""
STUBS = "{input: {a: 5}, expect: {output: [7, AB, true]}}"
BUILDER = """
from cloudless.client import WorkflowBuilder, WorkflowTest

flow = WorkflowBuilder("orders")
load = flow.job("load", "etl:4", ["load"])
flow.job("report", "etl:4", ["report"], when=load.output.rows > 0)
assert "needs" in flow.to_yaml()
print(WorkflowTest(flow).run(stubs={"load": lambda _: {"rows": 0}, "report": {"output": 1}}).steps["report"]["state"])
"""


@pytest.fixture(scope="module")
def wheel(checkout, user):
    """Built where there is a compiler, which must not tie it to this Python."""
    user.run("env", "-u", "CC", "uv", "build", "--wheel", f"--python={sys.executable}", "--out-dir=dist", checkout)
    (built,) = user.home.glob("dist/*.whl")
    return built


@pytest.fixture(scope="module")
def installed(wheel, user):
    """The programs of the environment that uv makes for the wheel on Python 3.15."""
    user.run("uv", "tool", "install", f"--python={user.python('3.15')}", wheel)
    (user.home / "sum.yaml").write_text(WORKFLOW)
    (user.home / "typo.yaml").write_text(WORKFLOW.replace("input.a + 2", "input.a +"))
    (user.home / "sum.test.yaml").write_text(STUBS)
    return user.home / ".local/share/uv/tools/cloudless/bin"


def test_one_wheel_serves_every_python_and_has_no_tools_of_development(wheel):
    assert wheel.name == f"cloudless-{__version__}-py3-none-any.whl"
    names = zipfile.ZipFile(wheel).namelist()
    assert [name for name in names if name.endswith(("_reference.py", "bench.py", ".so")) and "/dev/" in name] == []


def test_pipx_installs_a_checkout_on_3_15(new_user, checkout):
    new_user.run("pipx", "install", f"--python={new_user.python('3.15')}", checkout)
    assert "start" in new_user.run("cloudlessctl", "--help")


def test_uv_installs_a_git_url_on_3_14(new_user, checkout):
    new_user.run("uv", "tool", "install", f"--python={sys.executable}", f"git+file://{checkout}")
    assert "start" in new_user.run("cloudlessctl", "--help")


def test_a_batch_runs_from_3_15(installed, fabric, user):
    assert user.run("cloudlessctl", "map", "--", "factor", "{}", stdin="12\n") == "12: 2 2 3\n"


def test_the_coordinator_checks_and_runs_the_expressions_of_a_client_on_3_15(installed, fabric, user):
    refused = user.attempt("cloudlessctl", "apply", "-f", "typo.yaml")
    assert refused.returncode
    assert "column 10 of the expression" in refused.stderr
    user.run("cloudlessctl", "apply", "-f", "sum.yaml")
    said = user.run("cloudlessctl", "run", "workflow/sum", "--set", "a=5", "--wait")
    assert json.loads(said.partition("\n")[2]) == [7, "AB", True]


def test_the_release_on_this_computer_checks_expressions_without_a_fabric(installed, user):
    (release := user.home / ".local/lib/cloudless-agent/current/bin").mkdir(parents=True)
    (release / "python").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n')
    (release / "python").chmod(0o755)
    without_uv = ("env", "UV_PYTHON_PREFERENCE=only-managed", "cloudlessctl", "workflow")
    try:
        assert user.run(*without_uv, "validate", "sum.yaml") == "workflow/sum is valid: 1 step\n"
        assert user.run(*without_uv, "test", "sum.yaml", "--stubs", "sum.test.yaml").startswith("PASS")
        refused = user.attempt(*without_uv, "validate", "typo.yaml")
        assert (refused.returncode, "column 10 of the expression" in refused.stderr) == (2, True)
        assert user.run(*without_uv[:2], installed / "python", "-", stdin=BUILDER) == "skipped\n"
    finally:
        (release / "python").unlink()
    lacking = user.attempt(*without_uv, "validate", "sum.yaml")
    assert (lacking.returncode, "could not be fetched" in lacking.stderr) == (1, True)


def test_the_builder_and_its_tests_take_cel_from_a_python_that_uv_finds(installed, user):
    path = f"PATH={Path(user.python('3.14')).parent}:{user.environment['PATH']}"
    assert user.run("env", path, installed / "python", "-", stdin=BUILDER) == "skipped\n"
    offline = ("unshare", "--net", "--map-root-user", "env", path)
    assert user.run(*offline, installed / "python", "-", stdin=BUILDER) == "skipped\n"


def test_the_printed_command_adds_an_extra_on_3_15(installed, user):
    missing = user.attempt("cloudless-coordinator", "--help")
    assert "the extra [coordinator] is not installed" in missing.stderr
    user.run("sh", "-c", missing.stderr.partition("run: ")[2])
    assert user.run(installed / "python", "-V").startswith("Python 3.15")
    assert "--data-dir" in user.run("cloudless-coordinator", "--help")
    without_3_14 = ("env", "-u", "CLOUDLESS_CONFIG", "UV_PYTHON_PREFERENCE=only-managed")
    refused = user.attempt(*without_3_14, "cloudless-coordinator", "--data-dir", user.home / "data")
    assert refused.returncode
    assert "cel-expr-python" in refused.stdout
    assert not (user.home / "data").exists()
