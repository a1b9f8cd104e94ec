"""The small wheel on the oldest Python of users' projects."""

import re
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

pytestmark = pytest.mark.timeout(600)

ROOT = Path(__file__).parents[2]
# These modules are loaded only for what an extra adds.
OF_EXTRAS = ("bpmn", "dask.", "discovery.mdns", "schema_validator")
IMPORT_ALL = """
import importlib, pathlib, sys, cloudless
root = pathlib.Path(cloudless.__file__).parents[1]
for path in (root / "cloudless").rglob("*.py"):
    compile(path.read_bytes(), path, "exec")
    name = ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")
    if not any(word in name for word in sys.argv[1:]):
        importlib.import_module(name)
        print(name)
"""
DASK = """
import sys
from cloudless.dask import Cluster

with Cluster(1, dashboard_port=None) as cluster, cluster.get_client() as client:
    print(sum(client.gather(client.map(lambda n: n * n, range(10)))), client.submit(lambda: sys.version[:4]).result())
"""


@pytest.fixture(scope="module")
def wheel(checkout, user):
    python = f"--python={user.python('3.11')}"
    user.run("uv", "venv", python, "venv")
    user.run("uv", "build", python, "--out-dir=dist", checkout / "sdk/python")  # by way of the source distribution
    (built,) = user.home.glob("dist/cloudless_client-*-py3-none-any.whl")
    user.run("uv", "pip", "install", "--python=venv", built)
    return built


def test_it_has_at_most_ten_dependencies_with_the_ranges_of_the_programs():
    small, whole = (
        tomllib.loads((ROOT / each / "pyproject.toml").read_text())["project"] for each in ("sdk/python", "")
    )
    assert len({Requirement(each).name for each in small["dependencies"]}) <= 10

    def ranges(project):
        listed = map(Requirement, sum(project["optional-dependencies"].values(), project["dependencies"]))
        return {(each.name, each.specifier) for each in listed}

    assert {name for name, _ in ranges(small) - ranges(whole)} == {"backports.zstd", "cloudless-client"}


def test_each_of_its_modules_loads_without_an_extra(wheel, user):
    loaded = user.run("venv/bin/python", "-", *OF_EXTRAS, stdin=IMPORT_ALL).split()
    assert {"cloudless.client", "cloudless.core.policy", "cloudless.resources.app.model"} <= set(loaded)
    assert [name for name in loaded if name.startswith(("cloudless.ctl", "cloudless.agent", "cloudless.release"))] == []


def test_reading_bpmn_names_the_extra(wheel, user):
    done = user.attempt("venv/bin/python", "-c", "import cloudless.manifest.bpmn_files")
    assert f"uv pip install --python={user.home}/venv/bin/python 'cloudless-client[expressions] @ file:" in done.stderr


def test_it_runs_the_examples_of_the_manual(wheel, fabric, user):
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs/python-client.md").read_text(), re.DOTALL)
    assert len(examples) >= 7
    for example in examples:
        lines = user.run("venv/bin/python", "-", stdin=example).splitlines()
        promised = re.findall(r"print\(.*\)  # (.*)", example)
        assert [line for line in lines if line in promised] == promised, lines


def test_it_runs_a_dask_job_whose_workers_get_its_python(wheel, fabric, user):
    user.run("uv", "pip", "install", "--python=venv", f"{wheel}[dask]")
    (user.home / "project").mkdir()
    (user.home / "project/main.py").write_text(DASK)
    assert user.run("sh", "-c", "cd project && ../venv/bin/python main.py") == "285 3.11\n"
