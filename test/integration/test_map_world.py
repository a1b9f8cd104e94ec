"""The user's time zone, locale and variables in a batch, under containerd and in the sandbox of processes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

WORLD = {"TZ": "Asia/Tokyo", "LC_ALL": "de_DE.UTF-8", "RATE": "one and a half"}
# No search of the text finds this use of the variable, so the item may run on any node.
PEEK = "e=env; $e | grep ^RA.E="
SCRIPT = f"""date -d @0 +%H; printf 'b\\nä\\nC\\n' | sort | xargs; {PEEK} | cut -d= -f2
python -c 'import time; print(time.localtime(0).tm_hour)'"""


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / ".state"))


@pytest.mark.parametrize("node", ["server", "phone"])
def test_the_world_goes_along(pool, node):
    out, _ = pool.map("-l", f"node={node}", "-N0", "--", SCRIPT, stdin="a\n", env=WORLD)
    assert out.splitlines() == ["09", "ä b C", "one and a half", "9"]


def test_variables_are_sealed_reach_no_lent_node_and_end_with_the_batch(pool):
    arguments = "-l", "node=laptop", "-N0", "--results", "out", "--", SCRIPT
    pool.fabric.ctl("node", "own", "laptop", "--no")
    try:
        pool.map("--detach", *arguments, stdin="a\n", env=WORLD)
        stored = [pool.fabric.get(kind) for kind in ("workflows", "workloads", "secrets")]
        pool.map(*arguments, stdin="a\n", env=WORLD)
    finally:
        pool.fabric.ctl("node", "own", "laptop")
    assert ".variables" in json.dumps(stored[2])
    assert WORLD["RATE"] not in json.dumps(stored)
    (result,) = Path("out").glob("*/stdout")
    assert result.read_text().splitlines() == ["09", "ä b C", "9"]
    assert ".variables" not in json.dumps(pool.fabric.get("secrets"))


@pytest.mark.parametrize("node", ["server", "phone"])
def test_python_on_a_lent_node_does_not_go_on_without_a_variable(pool, node):
    arguments = "-l", f"node={node}", "--", "python", "-c", "import os, sys; print(os.getenv(sys.argv[1].upper(), 1))"
    pool.fabric.ctl("node", "own", node, "--no")
    try:
        done = pool.run(*arguments, stdin="unset\nrate\n", env=WORLD)
    finally:
        pool.fabric.ctl("node", "own", node)
    assert (done.returncode, done.stdout, "your variable RATE" in done.stderr) == (1, "1\n", True), done.stderr


def test_a_node_that_becomes_ones_own_gets_the_variables_of_a_running_batch(pool):
    arguments = "-l", "node=server", "-N0", "--results", "out", "--", f"{PEEK} || sleep 600"
    pool.fabric.ctl("node", "own", "server", "--no")
    try:
        pool.map("--detach", *arguments, stdin="a\n", env=WORLD)
        until(lambda: " Ready " in pool.fabric.ctl("get", "replicas").stdout, timeout_s=60)
    finally:
        pool.fabric.ctl("node", "own", "server")
    pool.map(*arguments, stdin="a\n", env=WORLD, timeout_s=120)
    assert [each.read_text() for each in Path("out").glob("*/stdout")] == ["RATE=one and a half\n"]
