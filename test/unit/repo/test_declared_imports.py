"""Every package that the product imports is named in pyproject.toml, and not merely installed along with another."""

import re
import sys
import tomllib
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from cloudless.release.checkout import package_files

ROOT = Path(__file__).parents[3]
# The tools of `make release` are not installed here.
TOOLS = {
    "cyclonedx": "cyclonedx-python-lib",
    "elftools": "pyelftools",
    "packageurl": "packageurl-python",
    "rattler": "py-rattler",
}
UNINSTALLED = {"backports": "backports-zstd"} if sys.version_info >= (3, 14) else {}
STANDARD = {*sys.stdlib_module_names, "compression", "cloudless"}  # `compression` is new in Python 3.14


def imported(path: Path) -> set[str]:
    # Parsing only the import statements is ten times faster than parsing the files.
    statements = re.findall(
        r"^\s*(from [\w.]+ import |import [\w.]+(?: as \w+)?(?=\s*(?:#|$)))", path.read_text(), re.M
    )
    names = {statement.split()[1].partition(".")[0] for statement in statements}
    return {name for name in names - STANDARD if name and not path.with_name(f"{name}.py").exists()}


@pytest.mark.slow
def test_every_import_is_declared():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = [each for name, listed in project["optional-dependencies"].items() if name != "dev" for each in listed]
    declared = {canonicalize_name(Requirement(each).name) for each in (*project["dependencies"], *extras)}
    providers = {**metadata.packages_distributions(), **{name: [tool] for name, tool in (TOOLS | UNINSTALLED).items()}}
    # The runtime of DAG files runs in their image, with Airflow's packages.
    files = [file for file in package_files() if file.endswith(".py") and "/airflow_runtime/" not in file]
    found = {name: file for file in files for name in imported(ROOT / file)}
    assert {"grpc", "botocore", "josepy"} <= set(found)
    undeclared = {
        name: file
        for name, file in found.items()
        if not declared.intersection(map(canonicalize_name, providers.get(name, [name])))
    }
    assert undeclared == {}
