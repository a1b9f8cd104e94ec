"""The files, packages and Python that a Dask cluster takes from its caller."""

import json
import subprocess
import sys
import warnings
from importlib import metadata
from pathlib import Path

import numpy as np
import pytest

from cloudless.batch.model import MapOptions
from cloudless.batch.software.packages import Requirements
from cloudless.batch.software.targets import Target
from cloudless.core.nodes.own_machines import OWN_SELECTOR
from cloudless.dask import deployment, requirements
from cloudless.host.python_packages.interpreter import Interpreter

REPORT = """
def report(**options):
    import json, os
    from cloudless.batch.model import MapOptions
    from cloudless.dask import project, requirements
    from cloudless.batch.files.view import Visibility
    found = project.of_caller(Visibility((options := MapOptions(**options)).exclude))
    files = map(os.path.relpath, found.files)
    lines = requirements.requirements_of(found, options).listed
    print(json.dumps([sorted(files), lines]))
"""


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def taken(code, files=(), *, is_script=True, options=""):
    for name, text in dict(files).items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    code = f"{code}\n{REPORT}\nreport({options})"
    if is_script:
        Path("main.py").write_text(code)
    arguments = ["main.py"] if is_script else ["-c", code]
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    files, lines = json.loads(done.stdout)
    return files, set(lines)


def pins(*names):
    return {f"{name}=={metadata.version(name)}" for name in names}


def test_a_script_without_a_list_brings_what_it_imports_at_the_installed_versions():
    files = {"helper.py": "def load():\n    import rich\n    open('model.bin')", "model.bin": "", "diary.txt": ""}
    sent, lines = taken("import helper, numpy", files)
    assert sent == ["helper.py", "main.py"]
    assert lines >= pins("distributed", "dask", "cloudpickle", "numpy", "rich", "pygments")
    assert not [line for line in lines if line.startswith(("cloudless", "grpcio", "pytest", "helper"))]


def test_a_notebook_brings_what_it_has_imported_and_no_credential_of_a_package():
    files = {"tools/__init__.py": "", "tools/later.py": "import segno", "tools/id_rsa": "", "other.py": ""}
    sent, lines = taken("import tools\nfrom numpy import linspace", files, is_script=False)
    assert sent == ["tools/__init__.py", "tools/later.py"]
    assert lines >= pins("numpy", "segno")


@pytest.mark.parametrize("is_script", [True, False])
@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "segno>=1 \\\n  --hash=sha256:00\nonly-there==2  # a comment\ncloudless[dask]\n"},
        {"pyproject.toml": "[project]\ndependencies = ['segno>=1', 'only-there==2', 'cloudless[dask]']"},
    ],
)
def test_the_list_of_a_project_adds_to_its_imports(files, is_script):
    _, lines = taken("", files, is_script=is_script)
    assert lines >= pins("segno") | {"only-there==2"}
    assert not [line for line in lines if "cloudless" in line]


def test_packages_can_be_left_out():
    _, lines = taken("import numpy", options="requirements=False")
    assert lines & pins("numpy", "distributed") == pins("distributed")


@pytest.mark.parametrize(
    ("nodes", "goes_along"),
    [
        ([(requirements.SERIES, "gnu")], False),
        ([(requirements.SERIES, "gnu"), ("3.99", "gnu")], True),
        ([(requirements.SERIES, "gnu"), ("3.99", "android")], False),
    ],
)
def test_python_goes_along_if_a_node_needs_it_and_can_run_it(nodes, goes_along):
    platforms = [Target("", Interpreter(f"{series}.1", "x86_64", library)) for series, library in nodes]
    wanted = requirements.with_python(Requirements(None, None), platforms)
    assert wanted.programs == (f"python={requirements.SERIES}",) * goes_along


@pytest.mark.parametrize(
    ("selector", "lent_nodes", "is_own_only"),
    [({}, False, True), ({"gpu": "yes"}, False, True), ({"restricted/owner": "me"}, False, False), ({}, True, False)],
)
def test_only_own_machines_run_workers_unless_the_caller_trusts_others(selector, lent_nodes, is_own_only):
    options = deployment.with_trusted_nodes(MapOptions(node_selector=selector), lent_nodes=lent_nodes)
    assert options.node_selector == selector | (OWN_SELECTOR if is_own_only else {})


def test_without_dask_the_import_names_the_extra():
    code = "import sys; sys.modules['distributed'] = None; from cloudless.dask import Cluster"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "install Cloudless with its extra `dask`" in done.stderr


def test_scikit_learn_gets_no_warning_filter_that_a_worker_could_not_unpickle():
    kept, dropped = np.exceptions.ComplexWarning, pytest.PytestWarning
    with warnings.catch_warnings():
        warnings.resetwarnings()
        for category in (kept, dropped, UserWarning):
            warnings.simplefilter("ignore", category, append=True)
        requirements.drop_foreign_warning_filters(Requirements(None, None, listed=("numpy==2",)))
        assert len(warnings.filters) == 3
        requirements.drop_foreign_warning_filters(Requirements(None, None, listed=("numpy==2", "scikit-learn==1")))
        assert [each[2] for each in warnings.filters] == [kept, UserWarning]


def test_the_providers_of_modules_are_those_that_python_finds():
    wanted = {name: set(owners) for name, owners in metadata.packages_distributions().items() if name.isidentifier()}
    assert {name: set(owners) for name, owners in requirements.Installation().providers(wanted).items()} == wanted
