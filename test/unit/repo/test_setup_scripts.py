"""`scripts/setup` chooses a Python for which the pins have wheels, and the scripts wait for apt's locks."""

import fcntl
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from cloudless.testing.missing import require_program

ROOT = Path(__file__).parents[3]
# Runs the version check as that version, and stops the script where it would create .venv.
PYTHON = """#!/bin/sh
case $1 in
  --version) echo Python 3.{minor}.0 ;;
  -c) exec {real} -S -c "import sys, sysconfig; sys.version_info = (3, {minor}); sys.modules['ensurepip'] = sys
sys.executable = '$0'
sysconfig.get_config_var = sysconfig.get_path = lambda _: None
$2" ;;
  *) kill $PPID ;;
esac
"""


def python(path: Path, minor: int) -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(PYTHON.format(minor=minor, real=sys.executable))
    path.chmod(0o755)
    return str(path)


def setup_with(tree: Path, *minors: int) -> subprocess.CompletedProcess[str]:
    (tree / "scripts").mkdir()
    shutil.copy(ROOT / "scripts/setup", tree / "scripts")
    named = " ".join(python(tree / f"python{minor}", minor) for minor in minors)
    return subprocess.run([tree / "scripts/setup"], env=os.environ | {"PYTHON": named}, capture_output=True, text=True)


@pytest.mark.parametrize("minor", [11, 13, 15])
def test_setup_refuses_a_named_python_that_the_pins_do_not_fit(tmp_path, minor):
    done = setup_with(tmp_path, minor)
    assert done.returncode == 1
    assert re.search(rf"found Python 3.{minor}.0, .* only for Python 3.14.*\n.*name one in PYTHON", done.stderr)


def test_setup_passes_over_a_python_that_is_too_new(tmp_path):
    assert "making .venv with Python 3.14.0" in setup_with(tmp_path, 15, 14).stderr


def test_setup_prefers_the_version_of_the_project_and_follows_its_links(tmp_path):
    (tmp_path / "scripts").mkdir()
    shutil.copy(ROOT / "scripts/setup", tmp_path / "scripts")
    (tmp_path / ".python-version").write_text("3.14\n")
    (tmp_path / "links").mkdir()
    real = Path(python(tmp_path / "real/python", 14))
    real.write_text(real.read_text().replace("echo Python", "echo $0"))
    (tmp_path / "links/python3.14").symlink_to(real)
    environment = {"PATH": f"{tmp_path / 'links'}:{os.environ['PATH']}"}
    done = subprocess.run([tmp_path / "scripts/setup"], env=environment, capture_output=True, text=True)
    assert f"making .venv with {real} 3.14.0" in done.stderr


def test_setup_names_an_environment_of_an_unsupported_python(tmp_path):
    python(tmp_path / ".venv/bin/python", 15)
    done = setup_with(tmp_path, 14)
    assert (done.returncode, "remove .venv" in done.stderr) == (1, True)


@pytest.mark.parametrize("system", ["linux", "darwin"])
@pytest.mark.parametrize("machine", ["x86_64", "arm64"])
@pytest.mark.parametrize("version", ["3.11", "3.14", "3.15"])
def test_each_package_has_one_pin_on_each_platform(system, machine, version):
    def pins(name):
        return [Requirement(line) for line in (ROOT / "constraints" / name).read_text().splitlines()[1:]]

    every = pins("constraints.txt")
    here = {"sys_platform": system, "platform_machine": machine, "python_version": version}
    applying = [each.name for each in every if each.marker is None or each.marker.evaluate(here)]
    assert sorted(applying) == sorted({each.name for each in every})
    assert set(pins("older.txt")) <= set(every)


@pytest.fixture
def apt(tmp_path):
    """The environment of an apt with an empty database of its own."""
    require_program("apt-get")
    for name in ("dpkg", "lists/partial", "cache/archives/partial", "etc/apt.conf.d", "etc/preferences.d"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "dpkg/status").touch()
    (tmp_path / "etc/sources.list").touch()
    (tmp_path / "apt.conf").write_text(
        f'Dir::Etc "{tmp_path}/etc"; Dir::State "{tmp_path}"; Dir::State::status "{tmp_path}/dpkg/status"; '
        f'Dir::Cache "{tmp_path}/cache"; Dir::Log "{tmp_path}";'
    )
    return os.environ | {"APT_CONFIG": str(tmp_path / "apt.conf")}


@pytest.mark.slow
@pytest.mark.parametrize(("lock", "command"), [("lists/lock", "update"), ("dpkg/lock-frontend", "install")])
def test_apt_waits_for_a_lock_and_says_so(tmp_path, apt, lock, command):
    run = [ROOT / "scripts/apt-get", command]
    with (tmp_path / lock).open("w") as held:
        fcntl.lockf(held, fcntl.LOCK_EX)
        impatient = subprocess.run(run, env=apt | {"APT_LOCK_TIMEOUT": "0"}, capture_output=True, text=True)
        assert (impatient.returncode, "still locked" in impatient.stderr) == (100, True)
        with subprocess.Popen(run, env=apt, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as waiting:
            said = waiting.stderr.readline()
            held.close()
    assert "waiting for another program" in said
    assert waiting.returncode == 0


def test_no_script_takes_a_lock_of_apt_directly():
    scripts = [ROOT / ".ci/run", *(each for each in (ROOT / "scripts").iterdir() if each.is_file())]
    direct = re.compile(r"^(?! *chroot )[^#\n]*(?<!scripts/)(?<!sudo )apt-get (install|update)", re.MULTILINE)
    assert [each.name for each in scripts if direct.search(each.read_text())] == []
