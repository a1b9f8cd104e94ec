"""What a user sees of a batch while it runs."""

from __future__ import annotations

import json
import re
import subprocess

import pytest

from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]


def test_running_items_are_listed_and_the_output_of_one_is_followed_until_it_ends(pool, tmp_path):
    def logs(*arguments, **options):
        return pool.fabric.ctl("logs", *arguments, **options)

    def running():
        return json.loads(logs(f"batch/{name}", "-o", "json").stdout)["running"]

    command = "echo out {}; echo err {} >&2; sleep 300"
    _, said = pool.map("--detach", "-j", "2", "-l", "node=server", "--", command, stdin="a b\nc\n", cwd=tmp_path)
    name = re.search(r"map-[0-9a-f]+", said)[0]
    try:
        until(lambda: len(running()) == 2, timeout_s=120)
        assert {(each["input"], each["node"]) for each in running()} == {("a b", "server"), ("c", "server")}
        assert re.search(r"^server +\d+s +a b$", logs(f"batch/{name}").stdout, re.MULTILINE)
        until(lambda: logs(f"batch/{name}", "a b").stdout == "out a b\nerr a b\n")
        run = next(each["id"] for each in pool.fabric.get("runs") if each["workflow"] == name)
        assert f"logs batch/{name}" in logs(f"run/{run}", check=False).stderr
        words = [pool.fabric.programs / "cloudlessctl", "--config", pool.fabric.context_file, "logs", f"batch/{name}"]
        following = subprocess.Popen([*words, "c", "-f"], stdout=subprocess.PIPE, text=True)
        assert following.stdout.readline() == "out c\n"
    finally:
        pool.map("--cancel", name)
    assert (following.communicate(timeout=60)[0] in ("", "err c\n"), following.returncode) == (True, 0)
    pool.fabric.ctl("delete", "workflow", name)
