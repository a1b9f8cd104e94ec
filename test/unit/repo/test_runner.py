"""The runner of the gate and the soak: its parts, its workers and its summary."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
import yaml

from cloudless.testing import namespaces
from cloudless.testing.missing import missing
from cloudless.testing.runner import gate, soak
from cloudless.testing.runner.parts import Part, in_workers, run, select
from cloudless.testing.runner.results import repeat_command
from cloudless.testing.scheduling import Capacity
from cloudless.testing.waiting import until

ROOT = Path(__file__).parents[3]
GIB = 2**30
PLUGINS = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "xdist.plugin,cloudless.testing.runner.plugin"}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SOAK", raising=False)
    Path(".venv").symlink_to(sys.prefix)
    Path("pytest.ini").write_text("[pytest]\nmarkers =\n slow\n soak\n")


def run_tests(workers, *arguments):
    return run([Part("tests", "", in_workers(workers, *arguments), PLUGINS)], repeat="again ", keep_going=False)


@pytest.mark.parametrize(
    ("cores", "gibibytes", "expected"), [(1, 1, (1, 1)), (2, 24, (3, 3)), (8, 8, (8, 2)), (128, 512, (16, 16))]
)
def test_workers_and_fabrics_follow_the_machine(cores, gibibytes, expected):
    capacity = Capacity(cores, gibibytes * GIB)
    assert (capacity.workers, capacity.fabrics) == expected


def test_the_limits_of_a_container_count(tmp_path):
    whole = Capacity.here(tmp_path)
    for cpu, memory, expected in (("max 100000", "max", whole), ("50000 100000", "4096", Capacity(1, 4096))):
        Path("cpu.max").write_text(f"{cpu}\n")
        Path("memory.max").write_text(f"{memory}\n")
        assert Capacity.here(tmp_path) == expected


@pytest.mark.parametrize("keep_going", [False, True])
def test_a_failed_part_fails_the_run_and_names_the_parts_that_did_not_run(keep_going, capfd):
    parts = [Part("cheap", "", ("false",)), Part("costly", "", ("touch", "ran"))]
    assert run(parts, repeat="again ", keep_going=keep_going) == 1
    out = capfd.readouterr().out
    assert "  again cheap\n" in out
    assert (Path("ran").exists(), "not run costly" in out) == (keep_going, not keep_going)


def test_a_part_is_stopped_at_its_limit(capfd):
    before = psutil.Process().children()
    assert run([Part("endless", "", ("sleep", "infinity"))], repeat="", keep_going=True, limit_s=0.06) == 1
    assert run([Part("long", "", ("sleep", "0.2"), limit_s=60)], repeat="", keep_going=True, limit_s=0.06) == 0
    assert "endless was stopped at its limit" in capfd.readouterr().out
    assert set(psutil.Process().children()) <= set(before)


@pytest.mark.slow
@pytest.mark.soak
def test_the_summary_has_the_skips_and_a_command_that_repeats_only_the_failed_test(capfd):
    Path("test_some.py").write_text(
        "import pytest\n"
        "pytestmark = pytest.mark.xdist_group('group')\n"
        "@pytest.mark.parametrize('text', ['good', \"it's a@b $c\"])\n"
        "def test_text(text): assert text == 'good'\n"
        "def test_skipped(): pytest.skip('needs root')\n"
        "@pytest.mark.soak\n"
        "def test_long(): assert False\n"
    )
    assert run_tests(1) == 1
    *lines, command, _, counts = capfd.readouterr().out.splitlines()
    assert counts == "1 passed, 1 failed, 1 skipped"
    assert "     1 needs root" in lines
    again = subprocess.run(["sh", "-c", command], env=os.environ | PLUGINS, capture_output=True, text=True)
    assert "= 1 failed in" in again.stdout


@pytest.mark.slow
def test_a_test_that_kills_its_worker_fails_and_is_not_retried(capfd):
    Path("test_crash.py").write_text("import os\ndef test_crash(): os.system('echo >>runs'); os._exit(1)\n")
    Path("test_crash.py").write_text(Path("test_crash.py").read_text() + "def test_after(): pass\n")
    assert run_tests(1) == 1
    out = capfd.readouterr().out
    assert "pytest test_crash.py::test_crash\n" in out
    assert "their part ended early: 1\n" in out
    assert Path("runs").read_text() == "\n"


@pytest.mark.slow
def test_a_terminated_run_lets_its_workers_clean_up():
    Path("test_endless.py").write_text(
        "import pathlib, time\n"
        "def test_endless(request):\n"
        "    request.addfinalizer(pathlib.Path('cleaned').touch)\n"
        "    pathlib.Path('began').touch()\n"
        "    time.sleep(200)\n"
    )
    program = (
        "from cloudless.testing.runner.parts import *; stop_on_signals();"
        "exit(run([Part('tests', '', in_workers(1))], repeat='', keep_going=False))"
    )
    with subprocess.Popen([sys.executable, "-c", program], env=os.environ | PLUGINS) as process:
        until(Path("began").exists)
        process.terminate()
    assert (process.returncode, Path("cleaned").exists()) == (130, True)


@pytest.mark.slow
def test_workers_share_no_network_or_mounts_and_a_file_inherits_no_links():
    if not namespaces.is_isolated():
        missing("root is needed for namespaces")
    for number in range(4):
        Path(f"test_{number}.py").write_text(
            "import json, os, pathlib\n"
            "def test_leaves_a_link():\n"
            "    assert os.system('ip link add left type bridge') == 0\n"
            "    assert 'left' in os.listdir('/sys/class/net')\n"
            "    own = [os.readlink(f'/proc/self/ns/{kind}') for kind in ('net', 'mnt')]\n"
            "    pathlib.Path(f'{__name__}.json').write_text(json.dumps(own))\n"
        )
    assert run_tests(2) == 0
    seen = {name for file in Path().glob("*.json") for name in json.loads(file.read_text())}
    assert len(seen - {os.readlink(f"/proc/self/ns/{kind}") for kind in ("net", "mnt")}) == 4


@pytest.mark.slow
def test_the_shards_run_each_test_once():
    for number in range(3):
        Path(f"test_{number}.py").write_text(f"import os\ndef test_it(): os.system('echo {number} >>runs')\n")
    assert [run_tests(0, f"--shard={number}/2") for number in (1, 2)] == [0, 0]
    assert Path("runs").read_text().split() == ["0", "2", "1"]


def test_a_repeated_test_gets_the_variables_that_change_it_and_no_others():
    environment = {"CONTAINERD_CONFORMANCE": "1.6 2", "SOAK": "1", "CONTAINERD_SERIES": "", "API_TOKEN": "secret"}
    words = shlex.split(repeat_command("a.py::test[a@b]", environment))
    assert words == ["CONTAINERD_CONFORMANCE=1.6 2", "SOAK=1", ".venv/bin/pytest", "a.py::test[a@b]"]


def test_an_unknown_part_is_refused_with_the_choices():
    with pytest.raises(ValueError, match="no part 'fsat'; choose from: lint fast slow installs fabrics"):
        select(gate.parts(1, 1, {}), ["fsat"])


def test_the_parts_of_a_simulation_run_each_seed_once():
    seeds = []
    for part in select(soak.parts(1, 1, {"SOAK_SEEDS": "1234"}), ["sim-fabric"]):
        first, count = (int(word.partition("=")[2]) for word in part.command[-2:])
        seeds += range(first, first + count)
    assert seeds == list(range(1234))


def test_the_nightly_workflow_runs_every_series_of_the_soak():
    job = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())["jobs"]["soak"]
    assert set(job["strategy"]["matrix"]["series"]) == {re.sub(r"-\d+$", "", p.name) for p in soak.parts(1, 1, {})}
