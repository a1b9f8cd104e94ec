"""A batch's packages and programs, from the user's files to an item's shell. They come from local directories."""

import asyncio
import base64
import functools
import hashlib
import http.server
import json
import os
import stat
import subprocess
import sys
import threading
import time
import venv
import zipfile
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from cloudless.agent.cache.contents import Allowance, ContentCache
from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts
from cloudless.agent.steps.batches.environment import Environment
from cloudless.api.v1 import artifact_pb2, control_pb2
from cloudless.batch import definition
from cloudless.batch.core import relocation
from cloudless.batch.core.artifacts import Packer
from cloudless.batch.core.facts import Facts
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.software import packages, targets, variables
from cloudless.batch.software.environments import Environments
from cloudless.batch.software.hosts import Hosts
from cloudless.batch.software.optional import OptionalPackages
from cloudless.batch.submission import Submitter
from cloudless.core.spec import BatchCommand
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import package_tools
from cloudless.host.files import opened
from cloudless.host.python_packages import installation
from cloudless.host.python_packages.pip_settings import PipSettings
from cloudless.release import checkout
from cloudless.testing.package_files import PLACEHOLDER, conda_package, source_distribution, wheel
from cloudless.testing.waiting import until

OLD, NEW, TERMUX, PI = "3.11-x86_64-gnu", "3.13-aarch64-gnu", "3.12-aarch64-android", "3.11-armv7l-gnu"
LIKE_USERS = f"3.{sys.version_info.minor}-x86_64-gnu"
WHEELS, CHANNEL = Path("wheels"), Path("channel")


@functools.cache
def pip_settings_with(variables):
    """Starting pip takes longer than most builds, so it is asked once for each set of its variables."""
    return PipSettings()


def pip_settings():
    return pip_settings_with(frozenset(item for item in os.environ.items() if item[0].startswith("PIP_")))


@pytest.fixture(autouse=True)
def _project(tmp_path, tmp_path_factory, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(installation, "PipSettings", pip_settings)
    # The link keeps pip's variables the same from test to test.
    (project := tmp_path_factory.getbasetemp() / "batch-project").unlink(missing_ok=True)
    project.symlink_to(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("UV_CACHE_DIR", raising=False)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", f"{project}/wheels {project}/absent")
    Path("work.py").write_text("import tool\n")
    WHEELS.mkdir()


class Batch:
    """Builds the environment as the client does, and installs it as a node does."""

    def __init__(self, *platforms, versions="", command=(), hosts=None, **options):
        self.notes, self._parts, options = [], {}, MapOptions(**options)
        wanted = packages.requirements_of(None if command else Path("work.py"), options, command)
        built = Environments(options, store=self._store, note=self.notes.append)
        nodes = [{"batch.python": each, "batch.versions": versions} for each in platforms]
        built.build(wanted, targets.targets_of(nodes, options), hosts or Hosts())
        self.uses_system, self.archives = built.uses_system, built.archives
        env = {**wanted.variables, **options.env}
        self.each = BatchCommand(packages=built.packages, programs=built.programs, env=env)

    def _store(self, content):
        packer = Packer(f"shared/{len(self._parts)}")
        self._parts |= {
            (packer.name, at): data for at, data in [*packer.add(b"".join(content.parts())), *packer.rest()]
        }
        return str(packer.end_content())

    async def _use(self, request):
        data = self._parts[request.get.name, request.get.part][request.get.offset :][: request.get.length]
        return artifact_pb2.UseReplicaArtifactResponse(data=data)

    def run(self, platform, script):
        (root := Path("nodes", platform).absolute()).mkdir(parents=True, exist_ok=True)
        environment = Environment(self.each, platform=platform, own_python=True, seen_at=str(root))
        descriptor = os.open(root, os.O_RDONLY)
        try:
            asyncio.run(environment.install(descriptor, Artifacts("r", self._use)))
        finally:
            os.close(descriptor)
        variables = {"PATH": "/usr/bin:/bin", batch_shell.DIRECTORY_VARIABLE: str(root), **self.each.env}
        command = ["sh", "-c", "\n".join([*environment.shell_lines(), script])]
        return subprocess.run(command, env=variables, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def modules(self, platform):
        return self.run(platform, 'cd "$CLOUDLESS_BATCH/packages"; echo *.py').replace(".py", "").split()


def inline(*, python="", dependencies=()):
    fields = f"# requires-python = '{python}'\n# dependencies = {json.dumps(dependencies)}\n"
    Path("work.py").write_text(f"# /// script\n{fields}# ///\n")


def user_has(monkeypatch, *wheels):
    """Makes `python` that of a new virtual environment with these wheels."""
    venv.create("mine", symlinks=True)
    install = [package_tools.uv(), "pip", "install", "-p", "mine", "--no-index", "--no-deps", "-q"]
    subprocess.run([*install, *(f"-f{path.parent}" for path in wheels), *map(pin_of, wheels)], check=True)
    monkeypatch.setenv("PATH", f"{Path('mine/bin').absolute()}:{os.environ['PATH']}")


def pin_of(path):
    return "==".join(path.name.split("-")[:2])


def conda_file(*dependencies, **more):
    channels = [CHANNEL.absolute().as_uri(), "nodefaults"]
    Path("environment.yml").write_text(json.dumps({"channels": channels, "dependencies": dependencies, **more}))


def test_markers_are_those_of_the_node_and_not_of_the_client():
    needs = [
        "cgi313; python_version >= '3.13'",
        "arm; platform_machine == 'aarch64'",
        "pi; 'armv7' in platform_machine",
    ]
    wheel(WHEELS, "tool", requires=[*needs, "linux; sys_platform == 'linux'", "mac; sys_platform == 'darwin'"])
    for name in ("cgi313", "arm", "pi", "linux", "mac"):
        wheel(WHEELS, name)
    Path("requirements.txt").write_text("tool\r\n", encoding="utf-16")
    batch = Batch(OLD, NEW, PI)
    assert batch.modules(OLD) == ["linux", "tool"]
    assert batch.modules(NEW) == ["arm", "cgi313", "linux", "tool"]
    assert batch.modules(PI) == ["linux", "pi", "tool"]


def test_a_mac_installs_the_dependencies_of_linux(tmp_path, monkeypatch):
    """uv learns about its machine by running a script in the interpreter."""
    Path("mac").mkdir()
    Path("mac/python").write_text(
        f'#!/bin/sh\n{sys.executable} "$@" | sed \'s/"sys_platform": "linux"/"sys_platform": "darwin"/\'\n'
    )
    Path("mac/python").chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "mac/python"))
    wheel(WHEELS, "tool", requires=["linux; sys_platform == 'linux'", "mac; sys_platform == 'darwin'"])
    wheel(WHEELS, "linux"), wheel(WHEELS, "mac")
    Path("requirements.txt").write_text("tool\n")
    own = [package_tools.uv(), "pip", "install", "-p", sys.executable, "--no-index", "-f", WHEELS, "-t", "own", "tool"]
    subprocess.run(own, check=True)
    assert Path("own/mac.py").exists()
    batch = Batch(OLD, TERMUX)
    monkeypatch.setattr(batch_shell, "interpreter", lambda: sys._base_executable)
    assert batch.modules(OLD) == batch.modules(TERMUX) == ["linux", "tool"]


def test_each_platform_gets_its_own_wheel_with_its_program_and_termux_only_pure_python():
    tags = {
        OLD: "cp311-cp311-manylinux_2_34_x86_64",
        PI: "cp311-cp311-manylinux2014_armv7l",
        "3.12-x86_64-musl": "cp312-cp312-musllinux_1_2_x86_64",
        TERMUX: "py3-none-any",
    }
    for tag in (*tags.values(), "cp312-cp312-manylinux2014_aarch64", "cp312-cp312-android_24_arm64_v8a"):
        wheel(WHEELS, "tool", tag=tag)
    inline(dependencies=["tool"])
    batch = Batch(*tags, versions="Python 3.11.2, glibc 2.36")
    assert {platform: batch.run(platform, "tool") for platform in tags} == {k: f"1 {v}" for k, v in tags.items()}


def test_packages_are_in_a_virtual_environment_behind_the_standard_library():
    with zipfile.ZipFile(wheel(WHEELS, "tool"), "a") as archive:
        archive.writestr("argparse.py", "raise SystemExit('an outdated backport')")
        archive.writestr("tool.pth", "import os; os.environ['FROM_PTH'] = 'read'")
    Path("requirements.txt").write_text("tool\n")
    code = "import argparse, os, sys, tool; print(sys.prefix == os.environ['VIRTUAL_ENV'], os.environ['FROM_PTH'])"
    batch = Batch(OLD)
    assert batch.run(OLD, f'python -I -c "{code}"') == "True read"
    assert batch.run(OLD, f'{batch_shell.interpreter()} -c "{code}"') == "False read"


def test_a_launcher_of_windows_becomes_a_script(tmp_path):
    Path("target/tool-1.dist-info").mkdir(parents=True), Path("target/bin").mkdir()
    Path("target/tool-1.dist-info/entry_points.txt").write_text("[console_scripts]\ntool = platform:system\n")
    Path("target/tool-1.dist-info/RECORD").touch(), Path("target/bin/tool.exe").touch()
    installation._make_portable(tmp_path / "target")
    assert os.listdir("target/bin") == ["tool"]
    assert subprocess.run([sys.executable, "target/bin/tool"], capture_output=True).stderr == b"Linux\n"


def test_a_node_whose_python_does_not_fit_gets_no_items_and_the_user_is_told():
    inline(python=">=3.12")
    batch = Batch(OLD, NEW)
    assert "requires Python >=3.12, not Python 3.11 on x86_64" in batch.notes[-1]
    assert batch.run(NEW, "echo runs") == "runs"
    with pytest.raises(InvalidArgument, match=f"no Python packages for {OLD}"):
        batch.run(OLD, "true")
    assert Batch(NEW).each == BatchCommand()


def test_an_error_names_the_flag_if_no_python_fits_and_none_can_go_along():
    inline(python="==3.10.*")
    with pytest.raises(FailedPrecondition, match="need a 64-bit Linux with glibc"):
        Batch(TERMUX)
    inline(python=">=3.90")
    with pytest.raises(FailedPrecondition) as caught:
        Batch(OLD)
    assert "--with python=3.X" in caught.value.remedy


@pytest.mark.parametrize("lock", ["uv.lock", "pylock.toml"])
def test_a_lock_decides_the_versions_also_for_a_later_python_than_the_clients(lock):
    wheel(WHEELS, "tool", "1")
    Path("pyproject.toml").write_text(
        "[project]\nname='p'\nversion='1'\nrequires-python='>=3.9'\ndependencies=['tool']"
    )
    verb = ["lock"] if lock == "uv.lock" else ["pip", "compile", "pyproject.toml", "-o", lock]
    subprocess.run([package_tools.uv(), *verb, "-p", sys.executable, "--no-index", "-f", WHEELS], check=True)
    Path(lock).write_text(Path(lock).read_text().replace(">=3.9", ">=3.40"))
    wheel(WHEELS, "tool", "2")
    before = sorted(os.listdir()), Path(lock).read_text()
    batch = Batch("3.40-x86_64-gnu")
    assert (sorted(os.listdir()), Path(lock).read_text()) == before
    assert batch.run("3.40-x86_64-gnu", "tool") == "1 py3-none-any"
    Path("pyproject.toml").write_text("[project]\ndependencies=['tool', 'Added_Later>1']")
    with pytest.raises(InvalidArgument, match="lacks added-later"):
        Batch(OLD, requirements=Path("pyproject.toml"))


def test_a_project_that_cannot_be_installed_gives_way_only_to_the_users_installed_packages(monkeypatch):
    Path("pyproject.toml").write_text("[project]\nname='p'\nversion='1'\ndependencies=['absent']")
    with pytest.raises(FailedPrecondition, match="absent"):
        Batch(OLD)
    Path("pixi.lock").touch()
    with pytest.raises(InvalidArgument, match=r"pixi\.lock is a lock file"):
        Batch(OLD)
    user_has(monkeypatch, wheel(WHEELS, "tool"))
    assert Batch(OLD).modules(OLD) == ["tool"]
    Path("pixi.lock").unlink()
    assert "note: items get your installed versions" in "\n".join(Batch(OLD).notes)
    with pytest.raises(FailedPrecondition, match="absent"):
        Batch(OLD, requirements=Path("pyproject.toml"))
    Path("tool.py").write_text("import json\n")
    assert packages.requirements_of(Path("work.py"), MapOptions()) is None


@pytest.mark.parametrize(
    ("lock", "text"),
    [
        ("poetry.lock", "[[package]]\nname='tool'\nversion='1'\n[[package]]\nname='for-tests'\nversion='1'"),
        ("Pipfile.lock", '{"default": {"tool": {"version": "==1", "markers": "os_name == \'posix\'"}}}'),
    ],
)
def test_the_lock_of_another_tool_decides_the_versions(lock, text):
    wheel(WHEELS, "tool", "1"), wheel(WHEELS, "tool", "2")
    Path("pyproject.toml").write_text("[project]\nname='p'\nversion='1'\ndependencies=['tool']")
    Path(lock).write_text(text)
    assert Batch(OLD).run(OLD, "tool") == "1 py3-none-any"


def test_a_script_takes_a_package_from_the_source_that_it_names():
    wheel(WHEELS, "tool", "2")
    source = f"[tool.uv.sources]\n# tool = {{ path = '{wheel(Path('vendor'), 'tool', '1')}' }}"
    Path("work.py").write_text(f"# /// script\n# dependencies = ['tool']\n# {source}\n# ///\n")
    assert Batch(OLD).run(OLD, "tool") == "1 py3-none-any"


def test_without_a_list_items_get_what_is_imported_at_the_versions_of_the_users_python(monkeypatch):
    older = [wheel(WHEELS, "tool", requires=["base"]), wheel(WHEELS, "base"), wheel(WHEELS, "unused")]
    user_has(monkeypatch, *older)
    wheel(WHEELS, "tool", "2"), wheel(WHEELS, "base", "2")
    Path("work.py").write_text("import json, helper\n")
    Path("helper.py").write_text("import tool, nowhere\n")
    batch = Batch(LIKE_USERS, command=["python", "work.py", "{}"])
    assert batch.modules(LIKE_USERS) == ["base", "tool"]
    assert batch.run(LIKE_USERS, "tool; base").split()[::2] == ["1", "1"]
    assert "imports nowhere, which your python does not find" in batch.notes[0]
    for command in (["tool {} | wc"], ["python", "-m", "tool"], ["python3", "-c", "import os, tool.x as y"]):
        wanted = packages.requirements_of(None, MapOptions(), command)
        assert (wanted.listed, wanted.wishes) == (("base==1", "tool==1"), ())


@pytest.mark.parametrize(("line", "version"), [("tool", "1"), ("tool>=1", "1"), ("tool>1", "2")])
def test_where_a_list_leaves_a_choice_items_get_the_users_version(line, version, monkeypatch):
    user_has(monkeypatch, wheel(WHEELS, "tool"))
    wheel(WHEELS, "tool", "2")
    Path("requirements.txt").write_text(line)
    batch = Batch(LIKE_USERS, command=["python", "work.py"])
    assert batch.run(LIKE_USERS, "tool").split()[0] == version
    assert ("rules out some of your installed" in batch.notes[-1]) == (version == "2")


def test_a_list_gives_no_other_version_only_because_the_users_has_no_wheel(monkeypatch):
    user_has(monkeypatch, wheel(Path("built"), "tool"))
    wheel(WHEELS, "tool", "2")
    Path("requirements.txt").write_text("tool")
    for has_other_wheel in (False, True):
        if has_other_wheel:
            wheel(WHEELS, "tool", tag="cp39-cp39-manylinux2014_x86_64")
        with pytest.raises(FailedPrecondition, match="tool"):
            Batch(LIKE_USERS, command=["python", "work.py"])
    hosts = some_hosts()._replace(have_containers=True)
    assert Batch(LIKE_USERS, command=["python", "work.py"], hosts=hosts).uses_system


@pytest.mark.parametrize("dependency", ["absent", "compiled"])
def test_a_project_that_gives_way_to_the_installed_versions_does_not_claim_others(dependency, monkeypatch):
    user_has(monkeypatch, wheel(WHEELS, "tool"))
    wheel(WHEELS, "compiled", tag="cp39-cp39-manylinux2014_x86_64")
    Path("pyproject.toml").write_text(f"[project]\nname='p'\nversion='1'\ndependencies=['{dependency}']")
    batch = Batch(LIKE_USERS, command=["python", "work.py"])
    assert batch.modules(LIKE_USERS) == ["tool"]
    assert "rules out" not in "\n".join(batch.notes)


def test_items_get_the_series_of_the_users_python_or_none_runs(monkeypatch):
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", Path.cwd().as_uri())
    user_has(monkeypatch, wheel(WHEELS, "tool"))
    command, own = ["python", "-c", "pass"], f"3.{sys.version_info.minor}.1"
    conda_package(Path("conda-forge"), "python", {"bin/python": "#!/bin/sh\necho other"}, version="3.11.1")
    assert Batch(LIKE_USERS, command=command).each == BatchCommand()
    assert list(Batch(LIKE_USERS, TERMUX, command=command).each.packages) == [LIKE_USERS]
    assert Batch(OLD, command=command, hosts=some_hosts()._replace(have_containers=True)).uses_system
    with pytest.raises(FailedPrecondition) as refused:
        Batch(OLD, command=command)
    assert "--with none" in refused.value.remedy
    assert packages.requirements_of(None, MapOptions(programs=["none"]), command) is None
    assert Batch(OLD, command=command, programs=["python=3.11"]).run(OLD, "python") == "other"
    Path("nodes").rename("earlier")
    conda_package(Path("conda-forge"), "python", {"bin/python": f"#!/bin/sh\necho {own}"}, version=own)
    batch = Batch(OLD, LIKE_USERS, command=command)
    assert batch.run(OLD, "python") == own
    assert batch.run(LIKE_USERS, "python -c 'print(7)'") == "7"


def test_one_missed_module_brings_all_that_the_imports_look_for_and_the_next_batch_has_them(monkeypatch):
    with zipfile.ZipFile(tool := wheel(WHEELS, "tool"), "a") as archive:
        archive.writestr("tool/__init__.py", "import importlib.util; importlib.util.find_spec('fast')")
    user_has(monkeypatch, tool, *(wheel(WHEELS, name) for name in ("fast", "late", "plugin", "unused")))
    (plugin,) = Path("mine").glob("lib/*/site-packages/plugin-*/entry_points.txt")
    plugin.unlink(), plugin.write_text("[tool.formats]\nx = plugin:main\n")
    wanted = packages.requirements_of(None, MapOptions(), ["python", "work.py"])
    assert wanted.listed == ("plugin==1", "tool==1")
    new = functools.partial(OptionalPackages, wanted.users.python, wanted.users.lines, wanted.text)
    optional = new()
    assert [optional.add([name]) for name in ("absent", "late", "late")] == [False, True, False]
    optional.remember()
    assert new().applied_to(wanted).listed == ("fast==1", "late==1", "plugin==1", "tool==1")


def test_a_variable_that_compiled_code_reads_is_found_in_packages_and_programs(monkeypatch):
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", Path.cwd().as_uri())
    conda_package(Path("conda-forge"), "show", {"bin/show": "\0QUALITY\0 mentions OTHER"})
    with zipfile.ZipFile(wheel(WHEELS, "tool"), "a") as archive:
        archive.writestr("_tool.so", "\0THREADS\0")
    Path("requirements.txt").write_text("tool")
    archives = Batch(OLD, programs=["show"]).archives
    for _ in ("searched", "remembered"):
        assert variables.in_archives(archives, {"QUALITY", "THREADS", "OTHER"}) == ["QUALITY", "THREADS"]


def test_a_special_build_is_used_if_it_can_be_had(monkeypatch):
    user_has(monkeypatch, wheel(Path("elsewhere"), "tool", "1+cpu"), wheel(Path("elsewhere"), "torch", "2+cpu"))
    wheel(WHEELS, "tool", "1")
    assert Batch(OLD).run(OLD, "tool") == "1 py3-none-any"
    wheel(WHEELS, "tool", "1+cpu")
    Path("nodes").rename("earlier")
    assert Batch(OLD).run(OLD, "tool") == "1+cpu py3-none-any"
    wanted = packages.requirements_of(None, MapOptions(), ["python", "-m", "torch"])
    assert wanted.listed == ("--find-links https://download.pytorch.org/whl/cpu/torch/", "torch==2+cpu")
    assert wanted.fallbacks == (("torch==2",),)


def test_the_variables_of_a_conda_file_stay_as_they_are_written():
    Path("environment.yml").write_text("dependencies: [show]\nvariables: {ZIP: 0123, VERSION: 1.10, ANSWER: no}")
    wanted = packages.requirements_of(None, MapOptions(requirements=Path("environment.yml")))
    assert wanted.variables == {"ZIP": "0123", "VERSION": "1.10", "ANSWER": "no"}


@pytest.fixture
def programs_of_user(monkeypatch):
    """The user has node 20, `installed`, and in the home directory `mine`. conda-forge is a local directory."""
    for path, line in (("system/node", "v20.1.0"), ("system/installed", "1.0"), ("home/mine", "")):
        Path(path).parent.mkdir(exist_ok=True)
        Path(path).write_text(f"#!/bin/sh\necho {line}\n")
        Path(path).chmod(0o755)
    monkeypatch.setenv("PATH", f"{Path('system').absolute()}:{Path('home').absolute()}")
    monkeypatch.setenv("HOME", str(Path("home").absolute()))
    Path("project").mkdir()
    monkeypatch.chdir("project")
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", Path.cwd().as_uri())


@pytest.mark.usefixtures("programs_of_user")
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (["sort", "{}"], ""),
        (["A=1 timeout 5s ffprobe {} 2>&1 | jq . >out; cd x && mine"], "ffmpeg jq mine=?"),
        (["f() { echo a; }; f; for x in a b; do pandoc $x; done"], "pandoc"),
        (["./job.js", "{}"], "nodejs=20.1.0"),
        (["bash", "job.sh"], "imagemagick installed=? mine=?"),
        (["env", "Rscript", "--vanilla", "job.R"], "r-base r-data.table r-jsonlite"),
        (["python3.12", "-c", "1"], "python 3.12.*"),
    ],
)
def test_the_programs_of_a_command_are_found(command, expected):
    Path("job.js").write_text("#!/usr/bin/env node\n")
    Path("job.sh").write_text("# it's sox\nif true; then\n  x=$(convert a \\\n b)\nfi\ninstalled; unknown; mine\n")
    Path("job.R").write_text("library(data.table)\n# library(old)\njsonlite::toJSON(tools::md5sum(x))")
    wanted = packages.requirements_of(None, MapOptions(), command)
    assert (" ".join(wish.spec(is_exact=True) for wish in wanted.wishes) if wanted else "") == expected
    assert not (wanted and wanted.text)
    assert packages.requirements_of(None, MapOptions(image="mine:1"), command) is None


@pytest.mark.usefixtures("programs_of_user")
@pytest.mark.parametrize(("offered", "chosen"), [(("20.1.0", "20.5"), "20.1.0"), (("20.5", "22.1"), "20.5")])
def test_a_program_goes_along_at_the_users_version_or_in_its_series(offered, chosen):
    for version in offered:
        conda_package(Path("conda-forge"), "nodejs", {"bin/node": f"#!/bin/sh\necho {version}"}, version=version)
    batch = Batch(OLD, TERMUX, command=["node a.js | absent"], hosts=some_hosts())
    assert (batch.run(OLD, "node"), list(batch.each.programs), batch.uses_system) == (chosen, [OLD], False)
    assert "note: absent does not go along: conda-forge has no package absent" in batch.notes[-1]
    assert Batch(OLD, command=["node"], hosts=some_hosts()._replace(are_all=True)).uses_system


def some_hosts():
    return Hosts(targets.targets_of([{"batch.python": OLD}], MapOptions()))


@pytest.mark.usefixtures("programs_of_user")
@pytest.mark.parametrize(("program", "package"), [("node", "nodejs"), ("installed", "installed"), ("mine", "mine")])
def test_another_series_or_a_namesake_never_replaces_a_program_unasked(program, package):
    conda_package(Path("conda-forge"), package, {f"bin/{program}": "#!/bin/sh\necho other"}, version="22.1")
    batch = Batch(OLD, NEW, command=[program, "{}"], hosts=some_hosts())
    assert (batch.uses_system, batch.each.programs) == (True, {})
    with pytest.raises(FailedPrecondition, match="no node can run your own programs") as refused:
        Batch(OLD, command=[program, "{}"])
    assert f"--with {package} " in refused.value.remedy
    assert Batch(OLD, command=[program, "{}"], programs=[package]).run(OLD, program) == "other"
    assert packages.requirements_of(None, MapOptions(programs=["none"]), [program]) is None


@pytest.mark.usefixtures("programs_of_user")
def test_a_program_that_an_item_lacked_is_added_once_and_only_if_the_user_has_it():
    for name in ("nodejs", "mine", "strange"):
        conda_package(Path("conda-forge"), name, {f"bin/{name}": ""}, version="20.1")
    nodes = control_pb2.ListNodesResponse()
    nodes.nodes.add().node.device.features.add(name="batch.python", detail=OLD, available=True)
    remote, supply = Mock(call=Mock(return_value=nodes)), MagicMock()
    submitter = Submitter(
        remote, BatchCommand(), Facts, None, MapOptions(), bucket="", activity=print, note=print, supply=supply
    )
    assert not submitter.prepare()[0].programs
    answers = [submitter.add_programs([name]) for name in ("mine", "strange", "node", "node", "installed")]
    assert answers == [False, False, True, False, False]
    assert list(submitter.prepare()[0].programs) == [OLD]


def test_a_package_without_a_wheel_is_built_only_if_it_is_pure_python():
    source_distribution(WHEELS, wheel(Path("built"), "tool"))
    source_distribution(WHEELS, wheel(Path("built"), "compiled", tag="py3-none-linux_x86_64"))
    inline(dependencies=["tool"])
    batch = Batch(NEW, TERMUX)
    assert batch.modules(NEW) == batch.modules(TERMUX) == ["tool"]
    assert "building tool from source, for lack of a wheel" in batch.notes
    Path("pyproject.toml").write_text(
        "[project]\nname='p'\nversion='1'\nrequires-python='>=3.11'\ndependencies=['tool']"
    )
    subprocess.run([package_tools.uv(), "lock", "-p", sys.executable, "--no-index", "-f", WHEELS], check=True)
    assert Batch(PI, requirements=Path("pyproject.toml")).modules(PI) == ["tool"]
    inline(dependencies=["compiled"])
    with pytest.raises(FailedPrecondition, match="not pure Python"):
        Batch(OLD)


@pytest.mark.parametrize("line", ["./own", "-e ./own"])
def test_a_local_project_is_built_without_a_write_into_it(line, monkeypatch):
    Path("own").mkdir(), Path("own/own.py").touch()
    Path("own/setup.py").write_text("import setuptools; setuptools.setup(name='own', py_modules=['own'])")
    Path("requirements.txt").write_text(line)
    monkeypatch.setenv("UV_NO_BUILD_ISOLATION", "1")  # it takes this installation's setuptools
    assert Batch(OLD).modules(OLD) == ["own"]
    assert sorted(os.listdir("own")) == ["own.py", "setup.py"]


@pytest.mark.parametrize("line", ["./own", "-e ./own", "-e ./fine\nbroken"])
def test_a_build_that_fails_is_not_repeated_for_each_python(line, monkeypatch):
    for name, code in {"own": "raise SystemExit(1)", "fine": "import setuptools; setuptools.setup()"}.items():
        Path(name).mkdir()
        Path(name, "setup.py").write_text(code)
        Path(name, "pyproject.toml").write_text(f"[project]\nname='{name}'\nversion='1'")
    source_distribution(WHEELS, wheel(Path("built"), "broken"), fails=True)
    Path("requirements.txt").write_text(line)
    monkeypatch.setenv("UV_NO_BUILD_ISOLATION", "1")
    run, failed_builds = subprocess.run, []

    def counting(*arguments, **options):
        done = run(*arguments, **options)
        failed_builds.extend([done] if "build backend returned an error" in str(done.stderr) else [])
        return done

    monkeypatch.setattr(subprocess, "run", counting)
    with pytest.raises(FailedPrecondition, match="Failed to build"):
        Batch(OLD)
    assert len(failed_builds) == 1


def test_the_index_of_pip_conf_is_used_and_its_password_is_not_shown(monkeypatch):
    content = (path := wheel(Path("built"), "tool")).read_bytes()

    class Index(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = {"/tool/": f"<a href='/{path.name}'>x</a>".encode(), f"/{path.name}": content}.get(self.path)
            is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(b"me:hunter2").decode()
            self.send_response(401 if not is_known else 200 if body else 404)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(body if body and self.command == "GET" else b"")

        do_HEAD = do_GET

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Index) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        Path("pip.conf").write_text(f"[global]\nindex-url = http://me:hunter2@127.0.0.1:{server.server_port}/\n")
        monkeypatch.setenv("PIP_CONFIG_FILE", "pip.conf")
        for name in ("PIP_NO_INDEX", "PIP_INDEX_URL"):
            monkeypatch.delenv(name, raising=False)
        inline(dependencies=["tool"])
        batch = Batch(OLD, TERMUX)
        inline(dependencies=["absent"])
        with pytest.raises(FailedPrecondition) as caught:
            Batch(OLD)
        server.shutdown()
    assert batch.modules(OLD) == batch.modules(TERMUX) == ["tool"]
    assert "hunter2" not in caught.value.message


def test_programs_are_relocated_activated_and_read_only():
    files = {
        "bin/show": f"#!{PLACEHOLDER}/bin/interpret\n",
        "bin/interpret": "->../libexec/interpret",
        "libexec/interpret": f'#!/bin/sh\necho "$FROM_BASH $FROM_JSON $OWN $STATED"; head -c 1 {PLACEHOLDER}/lib/a.so',
        "lib/a.so": f"x\0{PLACEHOLDER}/share\0end",
        "lib/outside": "->/etc/passwd",
        "include/a.h": "",
        "etc/conda/activate.d/a.sh": "echo noise; if [[ -d $CONDA_PREFIX ]]; then export FROM_BASH='a b' OWN=lost; fi",
        "etc/conda/env_vars.d/a.json": '{"FROM_JSON": "it\'s"}',
    }
    conda_package(CHANNEL, "show", files, depends=["__glibc >=2.34", "very-old"], timestamp=1_700_000_000_000)
    conda_package(CHANNEL, "very-old", {"lib/a.so": "replaced"}, timestamp=1_600_000_000_000)
    conda_file("show", variables={"STATED": 1})
    batch = Batch(OLD, TERMUX, versions="Python 3.11.2, glibc 2.36", env={"OWN": "new\nline"})
    assert batch.run(OLD, "show") == "a b it's new\nline 1\nx"
    prefix = Path("nodes", OLD, "programs").absolute()
    assert (prefix / "lib/a.so").read_text() == "x\0" + f"{prefix}/share".ljust(len(PLACEHOLDER) + 6, "\0") + "\0end"
    assert sorted(each.name for each in prefix.glob("[!.]*")) == ["bin", "etc", "lib", "libexec"]
    assert not any(each.stat().st_mode & (stat.S_IWUSR | stat.S_IWOTH) for each in prefix.rglob("*"))
    assert "not aarch64 with android" in batch.notes[-1]
    with pytest.raises(InvalidArgument, match="no programs for"):
        batch.run(TERMUX, "true")
    with pytest.raises(FailedPrecondition, match="__glibc"):
        Batch(OLD, requirements=Path("environment.yml"))


@pytest.mark.parametrize("source", ["none", "compiled", "broken"])
def test_another_python_goes_along_if_the_pins_have_wheels_only_for_that(source, monkeypatch):
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", Path.cwd().as_uri())
    for version in ("3.9.1", "3.10.1", "3.12.1"):
        conda_package(Path("conda-forge"), "python", {"bin/python": f"#!/bin/sh\necho {version}"}, version=version)
    for series in ("cp39", "cp310"):
        wheel(WHEELS, "old_tool", tag=f"{series}-{series}-manylinux2014_x86_64")
    if source != "none":
        built = wheel(Path("built"), "old_tool", tag="py3-none-linux_x86_64")
        source_distribution(WHEELS, built, fails=source == "broken")
    source_distribution(WHEELS, wheel(Path("built"), "pure"))
    Path("requirements.txt").write_text("Old_Tool==1\npure\n")
    batch = Batch(TERMUX, OLD)
    assert batch.run(OLD, "python") == "3.10.1"
    assert batch.modules(OLD) == ["old_tool", "pure"]
    with pytest.raises(FailedPrecondition, match="old-tool"):  # the user's choice stands
        Batch(OLD, programs=["python=3.12"])


def test_the_pip_part_is_for_the_python_of_conda_and_leaves_out_what_conda_brings():
    conda_package(CHANNEL, "python", {"bin/python": "#!/bin/sh\necho conda"}, version="3.12.1")
    entry_points = json.dumps({"noarch": {"type": "python", "entry_points": ["base = base:main"]}})
    files = {"site-packages/base.py": "", "site-packages/base-1.dist-info/METADATA": "", "info/link.json": entry_points}
    conda_package(CHANNEL, "base", files, depends=["python"], noarch="python")
    wheel(WHEELS, "tool", tag="cp312-none-any", requires=["base"])
    Path("more.txt").write_text("tool\n")
    conda_file("base", {"pip": ["-r more.txt"]})
    batch = Batch(OLD)
    assert batch.modules(OLD) == ["tool"]
    assert batch.run(OLD, 'python; cd "$CONDA_PREFIX"; ls bin/base lib/python3.12/site-packages/base.py')[:5] == "conda"


def test_a_program_that_is_missing_or_damaged_is_refused():
    conda_package(CHANNEL, "show", {})
    for name, message in (("absent", "has no package absent for x86_64"), ("show", "digest that its channel lists")):
        Path("channel/noarch/show-1-0.tar.bz2").write_bytes(b"other")
        conda_file(name)
        with pytest.raises(FailedPrecondition, match=message):
            Batch(OLD, requirements=Path("environment.yml"))


def test_a_prefix_that_is_longer_than_a_binary_takes_is_refused():
    with pytest.raises(ValueError, match="at most 4 bytes"):
        relocation.relocated(b"/old\0", relocation.Placeholder("a", "/old", True), b"/longer")


def test_programs_enter_the_digest_and_nothing_else_has_changed_it():
    def text(script=Path("work.py"), **options):
        found = packages.requirements_of(script, MapOptions(**options))
        return found and found.text

    inline(python=">=3.9")
    assert text() is text(None) is None
    inline(python=">=3.9", dependencies=["a", "b"])
    assert text() == b"a\nb"
    assert len({text(), text(programs=["sox"]), text(programs=["sox=14"]), text(None, programs=["sox"])}) == 4


def test_the_oldest_of_the_nodes_counts_and_an_image_has_its_own_python():
    reported = [(OLD, "Python 3.11.9, glibc 2.31"), (OLD, "Python 3.11.2, glibc 2.36"), ("3.11-x --target=/-gnu", "")]
    nodes = [{"batch.python": platform, "batch.versions": versions} for platform, versions in reported]
    assert targets.targets_of(nodes, MapOptions()) == [(OLD, ("3.11.2", "x86_64", "gnu", 31))]
    assert targets.targets_of(nodes, MapOptions(image="python:3.13-alpine")) == [
        ("image-x86_64", ("3.13", "x86_64", "musl", 28))
    ]
    Path("requirements.txt").write_text("tool\n")
    with pytest.raises(InvalidArgument, match="depend on the version of its Python"):
        Batch(OLD, image="mine:1", requirements=Path("requirements.txt"))


SUBPROCESS = "    raise child_exception_type(errno_num, err_msg, err_filename)\n"
NO_FILE = "FileNotFoundError: [Errno 2] No such file or directory: 'pdftotext'"


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("cloudless-batch: 4: exec: ffmpeg: not found", "--with ffmpeg "),
        ("job.sh: line 2: convert: command not found", "--with imagemagick "),
        ("/usr/bin/env: 'Rscript': No such file or directory", "--with r-base "),
        (SUBPROCESS + NO_FILE, "--with poppler "),
        ("ModuleNotFoundError: No module named 'PIL'", "install pillow here, or list it in a requirements.txt"),
        (NO_FILE, ""),
        ("lookup: error: not found", ""),
    ],
)
def test_the_hint_names_what_is_missing(output, expected):
    hint = packages.hint([MapResult("a", code="ExitStatus", last_lines=tuple(output.split("\n")))], MapOptions())
    assert expected in hint if expected else hint == ""


def test_gpus_and_shared_memory_need_a_container_and_keep_the_label_of_released_options():
    def job(**options):
        return definition.request_of("n", "w", BatchCommand(), MapOptions(**options)).spec.steps[0].job

    (device,) = job(gpus=2).containers[0].devices
    assert (device.cdi, device.count, job(shm_size_bytes=2**30).shm_size_bytes) == ("nvidia.com/gpu", 2, 2**30)
    assert [bool(each.containers[0].process) for each in (job(), job(gpus=1), job(shm_size_bytes=1))] == [1, 0, 0]
    released = hashlib.sha256(repr(([], [], False, (0, 0, 0, None, 0))).encode()).hexdigest()[:12]
    labels = [definition.settings_of(MapOptions(**each)) for each in ({}, {"gpus": 1}, {"shm_size_bytes": 1})]
    assert (labels[0], len(set(labels))) == (released, 3)


def test_a_tool_is_fetched_on_first_use_in_the_tested_version_or_the_error_names_the_extra(monkeypatch):
    assert set(package_tools.PINS.values()) <= set(
        checkout.beside("constraints/constraints.txt").read_text().replace(";", " ").split()
    )
    monkeypatch.setattr(sys, "path", sys.path.copy())
    monkeypatch.setitem(package_tools.PINS, "fetched", "fetched==1")
    with pytest.raises(FailedPrecondition) as caught:
        package_tools.load("fetched")
    assert "[packages]" in caught.value.remedy
    wheel(WHEELS, "fetched")
    assert package_tools.load("fetched").BUILD == "1 py3-none-any"
    del sys.modules["fetched"]


def installs(batch):
    return sum(each.startswith("installing") for each in batch.notes)


def test_packages_are_resolved_again_only_when_a_list_or_a_directory_of_wheels_changes():
    for name in ("tool", "more"):
        wheel(WHEELS, name)
    Path("requirements.txt").write_text("-r base.txt\n")
    Path("base.txt").write_text("tool\n")
    first, second = Batch(OLD), Batch(OLD)
    assert (installs(first), installs(second), second.modules(OLD)) == (1, 0, ["tool"])
    Path("base.txt").write_text("tool\nmore\n")
    assert (installs(Batch(OLD)), installs(Batch(OLD))) == (1, 0)
    wheel(WHEELS, "tool", "2")
    assert Batch(NEW, OLD).run(NEW, "tool") == "2 py3-none-any"
    assert installs(Batch(OLD)) == 0
    for each in Path("cache/cloudless/environments").glob("?" * 32):
        each.unlink()
    assert installs(Batch(OLD)) == 1


def test_a_package_from_a_path_is_installed_each_time_and_keeps_its_digest():
    Path("requirements.txt").write_text(f"{wheel(Path('own'), 'tool').absolute()}\n")
    first, second = Batch(OLD), Batch(OLD)
    assert (installs(first), installs(second), first.each.packages) == (1, 1, second.each.packages)


@pytest.mark.parametrize(
    ("script", "namespace", "is_kept"),
    [
        (":", "a", True),
        (":", "b", False),
        ("chmod u+w tool.py; touch -r tool.py ../time; echo >>tool.py; touch -r ../time tool.py", "a", False),
        ("chmod u+w .; touch more.py", "a", False),
        ("# a power cut", "a", False),
    ],
)
def test_an_environment_goes_unpacked_to_the_next_batch_of_its_namespace_unless_an_item_has_changed_it(
    tmp_path, script, namespace, is_kept
):
    wheel(WHEELS, "tool")
    Path("requirements.txt").write_text("tool\n")
    batch, allowance = Batch(OLD), Allowance(2**30)
    cache = ContentCache(
        tmp_path / "kept", fabric="", allowance=lambda: allowance, spare_bytes=lambda: 2**30, now_s=time.time
    )

    def installed(name, namespace):
        (root := tmp_path / name).mkdir()
        environment = Environment(batch.each, platform=OLD, own_python=False, seen_at="/b", kept=(cache, namespace))
        with opened(root, os.O_RDONLY) as descriptor:
            asyncio.run(environment.install(descriptor, Artifacts("r", batch._use)))
        return environment, root / "packages"

    first, directory = installed("first", "a")
    (directory / "__pycache__/tool.pyc").touch()
    until(lambda: (tmp_path / "tick").touch() or (tmp_path / "tick").stat().st_ctime_ns > directory.stat().st_ctime_ns)
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True)
    with opened(directory.parent, os.O_RDONLY) as descriptor:
        first.keep(descriptor)
    for file in tmp_path.glob("kept/*/*/tool.py") if script == "# a power cut" else ():
        file.chmod(0o644)
        file.write_bytes(b"")
    _, directory = installed("second", namespace)
    assert (directory / "__pycache__/tool.pyc").exists() == is_kept
    assert [each.read_text().count("\n") for each in directory.glob("*.py")] == [2]
    assert directory.stat().st_mode & 0o222 == 0


@pytest.mark.parametrize("is_process", [False, True])
def test_programs_are_kept_unpacked_only_where_their_path_stays(tmp_path, is_process):
    conda_package(CHANNEL, "show", {"bin/show": ""})
    conda_file("show")
    batch, allowance = Batch(OLD, versions="Python 3.11.2, glibc 2.36"), Allowance(2**30)
    cache = ContentCache(
        tmp_path / "kept", fabric="", allowance=lambda: allowance, spare_bytes=lambda: 2**30, now_s=time.time
    )
    (root := tmp_path / "replica").mkdir()
    environment = Environment(batch.each, platform=OLD, own_python=is_process, seen_at="/b", kept=(cache, "a"))
    with opened(root, os.O_RDONLY) as descriptor:
        asyncio.run(environment.install(descriptor, Artifacts("r", batch._use)))
        environment.keep(descriptor)
    assert len(list(tmp_path.glob("kept/*/*/bin/show"))) == (0 if is_process else 1)
