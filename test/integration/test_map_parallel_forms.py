"""The forms of GNU parallel that depend on a fabric: halting, spreading over slots, and the Python client."""

import itertools
import json
from pathlib import Path

import pytest

from cloudless.client import Client, MapOptions

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

SERVER = ("-l", "node=server", "--retries", "0")


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_halt_now_stops_running_items_and_a_repeat_runs_what_is_missing(pool):
    command = ("--results", "out", "-j2", "-k", *SERVER, "--", "echo {1}; sleep {1}; exit {2}")
    values = (":::", "0", "600", "0.1", "0.2", ":::+", "0", "0", "7", "0")
    out, said = pool.map("--halt", "now,fail=1", *command, *values, status=7)
    assert out.startswith("0\n")
    assert "2 items did not run or finish" in said
    assert pool.fabric.get("workflows") == pool.fabric.get("runs") == []
    out, said = pool.map(*command, ":::", "0", "0.2", ":::+", "0", "0")
    assert (out, "1 had a result already" in said) == ("0\n0.2\n", True)


@pytest.mark.soak
def test_halt_soon_waits_for_running_items_and_starts_no_others(pool):
    command = ("--halt", "soon,fail=1", "-j2", "--tag", *SERVER, "--", "sleep {1}; [ {1} != 0 ] && echo done")
    out, said = pool.map(*command, ":::", "3", "0", "0.1", "0.2", status=1)
    assert out == "3\tdone\n"
    assert "2 items did not run" in said


@pytest.mark.soak
def test_halt_keeps_up_with_short_items_and_ends_a_batch_of_failures_early(pool):
    lines = "".join(f"{number}\n" for number in range(5000))
    out, _ = pool.map("--halt", "soon,fail=20", "-o", "json", *SERVER, "--", "[ {} -lt 1000 ]", stdin=lines, status=20)
    assert json.loads(out)["pending"] > 3000


@pytest.mark.soak
def test_the_groups_of_x_follow_the_slots_and_stay_when_those_change(pool):
    command = ("-X", "-k", "--results", "out", "--", "echo", ":::", *"abcdef")
    assert pool.map("-j1", *command)[0] == "a b\nc d\ne f\n"
    out, said = pool.map("-j1", *SERVER, *command, "g", "h")
    assert (out, "3 had a result already" in said) == ("a b\nc d\ne f\ng h\n", True)


@pytest.mark.soak
def test_the_python_client_runs_a_sweep(pool):
    seen, options = [], MapOptions(node_selector={"node": "server"})
    Path("data").write_text("content ")
    with Client.from_context(config_file=pool.fabric.context_file) as client:
        sweep = itertools.product([Path("data")], [0.1, "a b"])
        client.map(sweep, ["cat {1}; echo {2}"], on_result=seen.append, options=options)
    assert sorted(each.stdout for each in seen) == [b"content 0.1\n", b"content a b\n"]
