"""Results depend on the files behind a list of packages."""

from pathlib import Path

import pytest

from cloudless.batch.model import MapOptions
from cloudless.batch.software import packages, requirement_files


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("lists/inner.txt", "lib/setup.py", "lib/code.py", "lib/data.csv", "own-1-py3-none-any.whl"):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text("")
    Path("lists/base.txt").write_text("-c inner.txt\n-r base.txt\n")


def digests(name):
    return requirement_files.digests(packages.requirements_of(None, MapOptions(requirements=Path(name))))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("line", "changed", "counts"),
    [
        ("-r lists/base.txt", "lists/inner.txt", True),
        ("./own-1-py3-none-any.whl", "own-1-py3-none-any.whl", True),
        ("own-1-py3-none-any.whl ; os_name == 'posix'", "own-1-py3-none-any.whl", True),
        ("own @ {here}/own-1-py3-none-any.whl", "own-1-py3-none-any.whl", True),
        ("-e ./lib[extra]", "lib/code.py", True),
        ("./lib", "lib/data.csv", False),
    ],
)
def test_a_change_behind_the_list_counts(line, changed, counts, encoding):
    Path("requirements.txt").write_text(line.format(here=Path.cwd().as_uri()) + "\r\n", encoding=encoding)
    before = digests("requirements.txt")
    Path(changed).write_text("# other")
    assert (digests("requirements.txt") != before) == counts


def test_a_source_of_a_project_counts():
    Path("pyproject.toml").write_text('[project]\ndependencies = ["lib"]\n[tool.uv.sources]\nlib = {path = "lib"}\n')
    assert len(digests("pyproject.toml")) == 2


def test_a_plain_list_has_nothing_behind_it_so_results_of_earlier_releases_stay_current():
    Path("requirements.txt").write_text("six==1.16.0\nzope.interface\nlib\n# ./lib\nx @ https://example.org/x.whl\n")
    assert digests("requirements.txt") == []
