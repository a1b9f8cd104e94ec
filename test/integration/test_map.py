"""`map` on a root, a rootless and a proot node, with three coordinators."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
import re
import signal
import socket
import subprocess
import zipfile
from collections import Counter
from pathlib import Path

import pytest

from cloudless.api.v1.control_pb2 import UpdateNodeRequest, UpdateNodeResponse
from cloudless.client import AsyncClient, Client, MapOptions
from cloudless.dev.image import build_image
from cloudless.dev.processes import with_arguments
from cloudless.discovery.source import multicast_source
from cloudless.errors import FailedPrecondition
from cloudless.testing.fabric import BOX
from cloudless.testing.map_cases import tree_of
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

NODES = {"server", "laptop", "phone"}
ODD_NAMES = ["a b.txt", "$(touch x).txt", "-rf.txt", "é'\"q.txt", "{}.txt", "new\nline.txt", "semi;`id`.txt"]


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / ".state"))


def finished(directory="out"):
    return [each.read_text().split() for each in Path(directory).glob("[!.]*/**/stdout")]


def wheel(name):
    with zipfile.ZipFile(f"{name}-1.0-py3-none-any.whl", "w") as archive:
        archive.writestr(f"{name}.py", "def shout(text): return text.upper()\n")
        archive.writestr(f"{name}-1.0.dist-info/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
        archive.writestr(
            f"{name}-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
        )
        archive.writestr(f"{name}-1.0.dist-info/RECORD", "")


def test_a_script_runs_on_each_kind_of_node_with_its_modules_and_packages_and_odd_names_stay_text(pool):
    Path("in").mkdir()
    for name in ODD_NAMES:
        Path("in", name).write_text(name)
    wheel("loud")
    Path("requirements.txt").write_text("loud\n")
    Path("naming.py").write_text("SUFFIX = '.loud'\n")
    Path("work.py").write_text(
        "import os, pathlib, sqlite3, sys, zoneinfo, loud, naming\n"
        "zoneinfo.ZoneInfo('Europe/Paris')\n"
        "given = pathlib.Path(sys.argv[1])\n"
        "pathlib.Path(given.stem + naming.SUFFIX).write_text(loud.shout(given.read_text()))\n"
        "print(os.environ['CLOUDLESS_NODE'])\n"
    )
    pip = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": os.getcwd()}
    for node in sorted(NODES):
        command = ("in/*", "-n", "odd", "--results", node, "-l", f"node={node}", "--", "python", "work.py", "{}")
        pool.map(*command, env=pip)
        for name in ODD_NAMES:
            found = {each.name: each.read_text() for each in Path(node, "in", name).iterdir()}
            assert found == {"stdout": f"{node}\n", f"{Path(name).stem}.loud": name.upper()}
    assert f"{len(ODD_NAMES)} had a result already" in pool.map(*command)[1]
    Path("in", ODD_NAMES[0]).write_text("changed")
    assert "--overwrite" in pool.map(*command, status=FailedPrecondition.exit_code)[1]
    assert "1 of 7 items done" in pool.map("--overwrite", *command, env=pip)[1]
    assert Path(node, "in", ODD_NAMES[0], "a b.loud").read_text() == "CHANGED"
    assert pool.fabric.get("workflows", "-n", "odd") == pool.fabric.get("runs", "-n", "odd") == []
    # Other tests have run items there too, so only the row of this namespace is known.
    until(lambda: re.search(r"(?m)^odd .* 7$", pool.laptop.agent("owner", "status").stdout))
    assert "items of batches" in pool.laptop.agent("owner", "status").stdout


def test_a_failed_item_is_listed_and_a_checkpoint_follows_its_retry_to_another_node(pool):
    script = """cat "$CLOUDLESS_CHECKPOINT/first" || { echo $CLOUDLESS_NODE >"$CLOUDLESS_CHECKPOINT/first"; exit 1; }
        echo $CLOUDLESS_NODE; [ {} != bad ] || { echo "no good: {} $PASSWORD" >&2; exit 3; }"""
    options = ("--results", "out", "--image", BOX, "--allow-unsandboxed", "--secret", "key")
    pool.fabric.ctl("secret", "create", "generic", "key", "--from-file", "PASSWORD=-", stdin="correct-horse")
    _, said = pool.map(*options, "--", script, stdin="a\nbad\nb\n", status=1)
    assert "failed: bad: it exited with status 3 on " in said
    assert "    no good: bad [redacted]\n" in said
    assert [first != second for first, second in finished()] == [True, True]


RUNTIMES = [("server", ()), ("laptop", ()), ("phone", ()), ("phone", ("--image", BOX, "--allow-unsandboxed"))]


@pytest.mark.parametrize(("node", "flags"), RUNTIMES)
def test_items_have_private_views_and_their_files_land_where_they_wrote_them(pool, tmp_path, node, flags):
    Path("project/out").mkdir(parents=True)
    os.chdir("project")
    for name in ("a.txt", "b.txt", "c.txt", "table", "private"):
        Path(name).write_text(name)
        os.utime(name, (1_500_000_000, 1_500_000_000))
    Path("model").write_bytes(bytes(20 * 2**20))
    Path("job.sh").write_text(
        """set -e; wc -c <model; cat table; touch -r "$1" table
        cp -p "$1" out/; touch -r "$1" "$1"; mkdir -p "$2" "$3"; cp "$1" "$2"; cp "$1" "$3"
        case $1 in b*) rm "$1";; c*) name=priv; cat "${name}ate";; esac"""
    )
    command = ("--merge", "-j", "2", "--retries", "0", "-l", f"node={node}", *flags)
    command += ("--", "sh", "job.sh", "{}", "../converted", str(tmp_path / "absolute"))
    if node == "phone":  # its view is elsewhere
        assert f"it names {tmp_path}/absolute, which its node cannot show" in pool.map("*.txt", *command, status=1)[1]
        command = (*command[:-1], "../absolute")
    out, said = pool.map("*.txt", *command)
    assert sorted(out.replace(f"{20 * 2**20}\ntable", "-")) == sorted("---private"), said
    assert "2 had a result already" in pool.map("*.txt", *command)[1]
    Path("private").write_text("edited")
    assert "such as c.txt" in pool.map("*.txt", *command, status=FailedPrecondition.exit_code)[1]
    assert sorted(os.listdir()) == ["a.txt", "c.txt", "job.sh", "model", "out", "private", "table"]
    for directory in ("out", "../converted", "../absolute"):
        assert sorted(each.read_text() for each in Path(directory).iterdir()) == ["a.txt", "b.txt", "c.txt"]
    assert Path("out/a.txt").stat().st_mtime == 1_500_000_000


def test_a_file_that_an_item_writes_to_tmp_comes_back_or_the_item_is_not_done(pool):
    Path("job.sh").write_text(f"cd /tmp; echo $1 >{Path.cwd().name}-$1")
    made = Path(f"/tmp/{Path.cwd().name}-a")
    _, said = pool.map("--merge", "-l", "node=phone", *RUNTIMES[3][1], "--", "sh", "job.sh", stdin="a", status=1)
    assert f"it wrote {made} on its node, which cannot bring that back" in said
    pool.map("--merge", "--", "sh", "job.sh", stdin="a")
    assert made.read_text() == "a\n"
    made.unlink()


def test_a_script_gets_the_users_own_program_and_is_not_done_without_it(pool):
    Path("bin").mkdir()
    Path("bin/our-own-tool").write_text("#!/bin/sh\necho own")
    Path("bin/our-own-tool").chmod(0o755)
    Path("job.sh").write_text("our-own-tool $1 2>/dev/null | wc -c >$1.id")
    Path("a").touch()
    path = {"PATH": f"{os.environ['PATH']}:{Path.cwd()}/bin"}
    _, said = pool.map("a", "--merge", "--with", "none", "--", "sh", "job.sh", status=1, env=path)
    assert ("it needs the program our-own-tool" in said, Path("a.id").exists()) == (True, False)
    pool.map("a", "--merge", "--", "sh", "job.sh", env=path)
    assert Path("a.id").read_text() == "4\n"


def test_items_may_write_the_same_file_but_not_append_the_same_line(pool):
    command = ("--merge", "-l", "node=server", "--")
    pool.map(*command, "echo same >settings; touch {}", stdin="a\nb\nc")
    pool.map(*command, "touch {} 2>>errors", stdin="d\ne\nf")
    assert "depend on each other" in pool.map(*command, "echo same >>log # {}", stdin="a\nb\nc", status=1)[1]
    assert Path("settings").read_text() == "same\n"


@pytest.mark.parametrize(
    ("node", "script"),
    [
        ("server", "echo {} >>log"),
        ("server", "if [ -e seen ]; then echo dup; else : >seen; echo first; fi >{}.verdict"),
        ("phone", "if [ -e a.out ]; then echo saw; fi >{}.saw; echo {} >{}.out"),
    ],
    ids=["append", "marker", "test"],
)
def test_items_that_depend_on_each_other_end_as_the_loop_does_or_not_at_all(pool, node, script):
    for name in ("loop", "pool"):
        Path(name).mkdir()
    for name in "abc":
        subprocess.run(["sh", "-c", script.replace("{}", name)], cwd="loop", check=True)
    command = ("--merge", "-j3", "-l", f"node={node}", "--", f"[ {{}} != a ] || sleep 1; {script}", ":::", *"abc")
    for _ in range(2):
        assert "map --undo" in pool.map(*command, cwd="pool", status=1)[1]
    while pool.run("--undo", cwd="pool").returncode == 0:
        pass
    pool.map(*command, cwd="pool")
    assert tree_of(Path("pool")) == tree_of(Path("loop"))


def test_a_process_gets_a_file_while_it_waits_and_so_runs_once(pool):
    Path("job.py").write_text(
        "import socket, sys\n"
        "socket.create_connection(('127.0.0.1', int(sys.argv[1])), 5).close()\n"
        "print(open('se' + 'ttings').read())\n"
    )
    Path("settings").write_text("late")
    with socket.create_server(("127.0.0.1", 0)) as server:
        out, _ = pool.map("-l", "node=phone", "--", "python", "job.py", stdin=str(server.getsockname()[1]))
        assert (out, connections_to(server)) == ("late\n", 1)


@pytest.mark.parametrize("node", ["server", "laptop"])
def test_an_item_is_not_done_without_a_server_that_the_user_has_on_localhost(pool, node):
    command = "-l", f"node={node}", "--", "bash", "-c", 'echo >"/dev/tcp/127.0.0.1/$1"; echo went on', "-"
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = str(server.getsockname()[1])
        assert f"it called localhost:{port}," in pool.map(*command, stdin=port, status=1)[1]
    assert pool.map(*command, stdin=port)[0] == "went on\n"


def connections_to(server):
    server.setblocking(False)
    heard = 0
    with contextlib.suppress(BlockingIOError):
        while server.accept()[0].close() is None:
            heard += 1
    return heard


@pytest.mark.parametrize("flags", [(), ("--no-direct",)], ids=["direct", "relayed"])
def test_a_lent_node_gets_only_what_is_named_or_an_own_machine_has_read(pool, request, flags):
    Path("job.sh").write_text('cat "$(cat $1)"')
    for name, text in {"hidden": ".env", ".env": "key", "plain": "table", "table": "rows"}.items():
        Path(name).write_text(text)
    pool.fabric.ctl("node", "own", "laptop", "--no")
    request.addfinalizer(lambda: pool.fabric.ctl("node", "own", "laptop"))
    lent = (*flags, "-l", "node=laptop", "--", "sh", "job.sh")
    out, said = pool.map("hidden", "plain", *lent, status=1)
    assert (out, "--include .env sends it" in said, "--include table sends it" in said) == ("", True, True)
    (beside := Path("..", f"{Path.cwd().name}-beside")).write_text("x")
    probe = ("-l", "node=laptop", "--", "n=beside; stat -c %s $PWD-$n # {}")
    assert f"--include {beside} sends it" in pool.map(*probe, stdin="x", status=1)[1].replace(
        str(Path.cwd().parent), ".."
    )
    assert pool.map("hidden", "--include", ".env", *lent)[0] == "key"
    assert pool.map("hidden", "plain", "-k", *flags, "--", "sh", "job.sh")[0] == "keyrows"


def test_a_detached_batch_has_what_its_first_items_have_opened_and_waits_for_more(pool):
    Path("job.sh").write_text("cat settings; if [ $1 = late ]; then sleep 4; cat other; fi")
    Path("settings").write_text("1")
    Path("other").write_text("2")
    command = ("--results", "out", "-j", "1", "-l", "node=server", "--", "sh", "job.sh")
    pool.map("--detach", *command, stdin="late")
    (run,) = pool.fabric.ctl("get", "runs", "-o", "name").stdout.split()
    until(lambda: "is away" in pool.fabric.ctl("describe", run).stdout, timeout_s=60)
    pool.map(*command, stdin="late")
    assert finished() == [["12"]]


@pytest.mark.parametrize("uses_network", [False, True])
def test_a_slow_item_is_copied_but_a_server_hears_from_it_once(pool, uses_network):
    """The item is slow on the node that gets it first, which the other one knows from an item of its own."""
    Path("job.py").write_text(
        "import os, socket, sys, time\n"
        "is_slow = sys.argv[1] == 'slow'\n"
        "if is_slow and sys.argv[2]:\n"
        "    try: socket.create_connection((sys.argv[2], int(sys.argv[3])), 5).close()\n"
        "    except OSError: print('unheard')\n"
        "time.sleep(0.2 if not is_slow or os.getgid() == 65533 else 8)\n"
        "if is_slow: print('copy' if os.getgid() == 65533 else 'first')\n"
    )
    with socket.create_server((multicast_source(), 0)) as server:
        host, port = server.getsockname()
        command = ("-j", "1", "--", "python", "job.py", "{}", host * uses_network, str(port))
        out, _ = pool.map(*command, stdin="slow\n" + "".join(f"{each}\n" for each in range(12)))
        heard = connections_to(server)
    assert (out, heard) == (("first\n", 1) if uses_network else ("copy\n", 0))


def test_a_process_finds_the_paths_that_a_script_computes_or_leaves_the_item_to_other_nodes(pool, tmp_path):
    for name in ("project", "beside"):
        Path(name).mkdir()
    Path("beside/rate").write_text("7")
    Path("project/job.py").write_text(
        "import os, pathlib, sys\n"
        "top = pathlib.Path(os.environ['TOP']) if sys.argv[1] == 'absolute' else pathlib.Path.cwd().parent\n"
        "print((top / 'beside/rate').read_text() if (top / 'beside/rate').exists() else 'default')\n"
    )
    options = {"cwd": "project", "env": {"TOP": str(tmp_path)}, "stdin": "relative\nabsolute\n"}
    out, said = pool.map("-j", "1", "-l", "node=phone", "--", "python", "job.py", status=1, **options)
    assert (out, f"it looked for {tmp_path}/beside/rate" in said) == ("7\n", True), said
    assert pool.map("--", "python", "job.py", **options)[0] == "7\n7\n"


@pytest.mark.parametrize("node", ["server", "phone"])
def test_items_may_list_a_directory_that_others_write_to_unless_that_changes_what_they_do(pool, node):
    for name in "abc":
        Path(f"{name}.in").touch()
    command = ("*.in", "--merge", "-l", f"node={node}", "--")
    pool.map(*command, "ls *.in | wc -l >{.}.count")
    assert [Path(f"{name}.count").read_text() for name in "abc"] == ["3\n"] * 3
    said = pool.map(*command, "cp {} $(ls | grep -c copy)-{/.}.copy", status=1)[1]
    assert ("items list ./" in said, len(list(Path().glob("*.copy")))) == (True, 1), said


def test_a_merge_treats_links_as_a_local_loop_does(pool):
    script = """case $1 in
        removed) rm -r $1;; found) find $1 -type f -delete;; moved) mv $1 new;;
        appended) echo more >>$1;; edited) sed -i s/own/new/ $1;; *) cp $1 out/;; esac"""
    names = ["removed", "found", "moved", "appended", "edited", "plain"]
    for top in ("loop", "pool"):
        Path(top, "project").mkdir(parents=True)
        Path(top, "project/job.sh").write_text(script)
        layout = """mkdir ../data ../big; echo precious >../data/ref; ln -s ../big out; echo own >plain
            for each in removed found moved; do mkdir $each; echo own >$each/own; ln -s ../../data $each/ref; done
            for each in appended edited; do echo own >../data/$each; ln -s ../data/$each .; done"""
        subprocess.run(["sh", "-ec", layout], cwd=f"{top}/project", check=True)
    for name in names:
        subprocess.run(["sh", "job.sh", name], cwd="loop/project", check=True)
    pool.map("--merge", "-l", "node=server", "--", "sh", "job.sh", ":::", *names, cwd="pool/project")
    assert subprocess.run(["diff", "-r", "--no-dereference", "loop", "pool"], capture_output=True).stdout == b""


def on(node, script, image=BOX, **fields):
    container = {"name": "main", "image": image, "command": ["sh", "-c", script], **fields}
    if image is None:
        container = {"name": "main", "process": ["/bin/sh", "-c", script]}
    placement = {"nodeSelector": {"node": node}} if node else {}
    return {"containers": [container], "placement": placement, "securityContext": {"allowUnsandboxed": True}}


@contextlib.contextmanager
def workflow(pool, steps, **spec):
    """Yields a client and the id of a run."""
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "flow"}}
    pool.fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest | {"spec": {"steps": steps, **spec}}))
    with Client.from_context(config_file=pool.fabric.context_file) as client:
        run_id = client.runs.start("flow").id
        try:
            yield client, run_id
            pool.fabric.ctl("delete", "run", str(run_id))  # it outlasts its workflow, and other tests expect no runs
        finally:
            pool.fabric.ctl("delete", "workflow", "flow", check=False)


def output_of(pool, steps, **spec):
    with workflow(pool, steps, **spec) as (client, run_id):
        return client.runs.wait(run_id, timeout_s=120).output


def test_a_node_gets_an_import_that_it_missed_and_then_the_next_one(pool):
    name = "127.0.0.1:9/missed:1"
    for version, holder in (("1", "server"), ("2", "phone")):
        build_image(Path("missed.tar"), name, env={"VERSION": version})
        pool.fabric.ctl("image", "import", "missed.tar", "--node", holder)
        steps = [{"name": node, "job": on(node, 'echo $VERSION >"$CLOUDLESS_OUTPUT"', name)} for node in sorted(NODES)]
        assert output_of(pool, steps) == dict.fromkeys(NODES, int(version))


def test_the_checkpoint_of_a_step_follows_its_retries_to_each_kind_of_node(pool):
    script = """cd "$CLOUDLESS_CHECKPOINT"; mkdir -p in; echo $CLOUDLESS_NODE >>in/nodes
        [ $CLOUDLESS_ATTEMPT = 3 ] && echo "\\"$(echo $(sort in/nodes))\\"" >"$CLOUDLESS_OUTPUT" """
    retry = {"maxRetries": 2, "delay": "1ms"}
    steps = [{"name": "image", "job": on("", script), "retry": retry}]
    steps.append({"name": "process", "job": on("phone", script, None), "retry": retry})
    assert output_of(pool, steps) == {"image": "laptop phone server", "process": "phone phone phone"}


@pytest.mark.soak
def test_a_checkpoint_follows_a_lost_attempt_and_is_deleted_when_the_step_has_ended(pool):
    def stored():
        return list(pool.fabric.directory.glob("**/artifacts/*/run-step-*/*"))

    until(lambda: not stored(), timeout_s=90)
    script = 'cd "$CLOUDLESS_CHECKPOINT"; [ -e n ] || { echo 7 >n; sleep 600; }; cat n >"$CLOUDLESS_OUTPUT"'
    steps = [{"name": "long", "job": on("", script) | {"disruption": {"offlineGrace": "1s"}}}]
    pool.fabric.ctl("cordon", "server", "laptop")
    with workflow(pool, steps) as (client, run_id):
        try:
            until(stored, timeout_s=90)
        finally:
            pool.fabric.ctl("uncordon", "server", "laptop")
        pool.phone.kill()
        try:
            assert client.runs.wait(run_id, timeout_s=120).output == 7
        finally:
            pool.phone.start()
        until(lambda: not stored(), timeout_s=90)


@pytest.mark.soak
def test_steps_pass_files_under_proot(pool):
    pool.fabric.ctl("label", "node", "server", "storage.cloudless.io/gateway=true")
    pool.fabric.ctl("bucket", "create", "passing")
    read = on("phone", 'cat "$CLOUDLESS_INPUT_FILES/write/n" >"$CLOUDLESS_OUTPUT"')
    steps = [{"name": "write", "job": on("phone", 'printf 7 >"$CLOUDLESS_FILES/n"')}]
    steps.append({"name": "read", "needs": ["write"], "files": ["write"], "job": read})
    assert output_of(pool, steps, bucket="passing") == 7


def test_the_python_clients_run_a_batch(pool):
    context = {"config_file": pool.fabric.context_file}
    seen = []
    with Client.from_context(**context) as client:
        summary = client.map(["x", "y z"], ["echo", "<{}>"], on_result=seen.append, options=MapOptions(image=BOX))
    assert (summary.succeeded, summary.failed) == (2, [])
    assert sorted(each.stdout for each in seen) == [b"<x>\n", b"<y z>\n"]
    assert "phone" not in summary.by_node  # it has no sandbox for images

    async def main():
        async with AsyncClient.from_context(**context) as client:
            return await client.map(["w"], ["echo"], results=Path("out"), options=MapOptions(image=BOX))

    assert asyncio.run(main()).succeeded == 1
    assert finished() == [["w"]]


def test_a_repeat_with_the_right_selector_replaces_a_batch_that_waits(pool):
    command = ("--results", "out", "--image", BOX, "--", "echo $CLOUDLESS_NODE # {}")
    pool.map("--detach", "-l", "node=sevrer", *command, stdin="a")
    (run,) = pool.fabric.ctl("get", "runs", "-o", "name").stdout.split()
    until(lambda: "server takes no items: node selector" in pool.fabric.ctl("describe", run).stdout, timeout_s=30)
    pool.map("-l", "node=server", *command, stdin="a")
    assert finished() == [["server"]]


@pytest.mark.soak
def test_the_objects_below_a_prefix_are_inputs(pool):
    pool.fabric.ctl("label", "node", "server", "storage.cloudless.io/gateway=true")
    pool.fabric.ctl("bucket", "create", "photos")
    for key in ("2024/a b", "2024/x/c", "2024-old/d"):
        Path("content").write_text(key * 2000)
        pool.fabric.ctl("bucket", "cp", "content", f"s3://photos/{key}")
    pool.map("s3://photos/2024", "--results", "out", "--", "wc -c < {}")
    assert {str(each): each.read_text().strip() for each in Path("out").glob("2024*/**/stdout")} == {
        "out/2024/a b/stdout": "16000",
        "out/2024/x/c/stdout": "16000",
    }

    command = ("s3://photos/2024-old", "-l", "late=yes", "--results", "late", "--", "cat {}")
    pool.map("--detach", *command)
    pool.fabric.ctl("bucket", "cp", "out/2024/x/c/stdout", "s3://photos/2024-old/d")
    pool.fabric.ctl("label", "node", "server", "late=yes")
    until(lambda: {each["phase"] for each in pool.fabric.get("runs")} <= {"Succeeded", "Failed"}, timeout_s=120)
    pool.fabric.ctl("bucket", "cp", "content", "s3://photos/2024-old/d")  # as it was listed
    pool.map(*command)
    assert Path("late/2024-old/d/stdout").read_text() == Path("content").read_text()


@pytest.mark.soak
def test_an_image_that_no_node_can_get_ends_the_batch_with_the_cause(pool):
    _, said = pool.map("--image", "127.0.0.1:9/none:1", "--", "true", stdin="a", status=FailedPrecondition.exit_code)
    assert "starts on no node" in said
    assert pool.fabric.get("workflows") == []


@pytest.mark.soak
def test_a_detached_batch_survives_a_restart_of_the_agent_and_starts_no_item_twice(pool):
    command = (
        "--results",
        "out",
        "-l",
        "node=laptop",
        "--at-most-once",
        "--",
        "echo {} >>$XDG_CACHE_HOME/log; sleep 3; cat $XDG_CACHE_HOME/log",
    )
    assert "goes on in the fabric" in pool.map("--detach", "-j", "1", *command, stdin="a\nb\nc\n")[1]
    until(lambda: _runs(pool.laptop, "sleep", "3"), timeout_s=120)
    pool.laptop.stop_agent()
    pool.laptop.start()
    pool.map(*command, stdin="a\nb\nc\n")
    assert max(finished(), key=len) == ["a", "b", "c"]


@pytest.mark.soak
@pytest.mark.parametrize("through", ["api", "cli"])
def test_a_drain_lets_an_item_finish_that_may_run_only_once(pool, through):
    command = ("--results", "out", "-l", "node=laptop", "--at-most-once", "--", "sleep 6; echo {}")
    pool.map("--detach", *command, stdin="a")
    until(lambda: _runs(pool.laptop, "sleep", "6"), timeout_s=120)
    try:
        if through == "cli":
            assert "waiting for 1 item" in pool.fabric.ctl("drain", "laptop").stderr
        else:  # the console's call
            with Client.from_context(config_file=pool.fabric.context_file) as client:
                client.call(UpdateNodeRequest(id="laptop", cordoned=True, draining=True), UpdateNodeResponse)
            until(lambda: not any(each.get("nodeId") == "laptop" for each in pool.fabric.get("replicas")))
    finally:
        pool.fabric.ctl("uncordon", "laptop")
    assert "1 of 1 item done" in pool.map(*command, stdin="a")[1]


@pytest.mark.soak
@pytest.mark.parametrize(("node", "flags"), RUNTIMES)
def test_the_background_processes_of_an_item_end_with_it(pool, node, flags):
    script = (
        "if [ {} = 1 ]; then (sleep 2; touch $CLOUDLESS_BATCH/cache/late) & else sleep 3; ls $CLOUDLESS_BATCH/cache; fi"
    )
    assert "late" not in pool.map("-j", "1", "-l", f"node={node}", *flags, "--", script, stdin="1\n2\n")[0]


@pytest.mark.soak
def test_a_closed_pipe_ends_the_batch(pool):
    with pool.start("--image", BOX, "--", "sleep 0.2; echo {}") as process:
        process.stdin.write("".join(f"{each}\n" for each in range(500)))
        process.stdin.close()
        assert process.stdout.readline()
        process.stdout.close()
    assert pool.fabric.get("workflows") == pool.fabric.get("runs") == []


def _runs(node, *command):
    return node.processes() & {each.pid for each in with_arguments(lambda words: tuple(words) == command)}


@pytest.mark.soak
def test_a_thousand_items_have_one_right_result_each_through_sleep_kills_and_a_restart_of_the_client(pool, request):
    Path("in").mkdir()
    for number in range(1000):
        Path("in", str(number)).write_text(f"content of {number}\n")
    script = "sleep 0.1; sha256sum < {}; echo {/} $CLOUDLESS_NODE"
    command = ("in/*", "--results", "out", "--image", BOX, "--allow-unsandboxed", "-j", "2", "--", script)

    def progress(count):
        until(lambda: len(list(Path("out/in").glob("*"))) >= count, timeout_s=180)

    with pool.start(*command) as first:
        try:
            until(lambda: {each[-1] for each in finished()} == NODES, timeout_s=180)
            pool.laptop.suspend()
            progress(200)
            pool.phone.kill()
            request.addfinalizer(pool.phone.start)  # later tests share the pool
            pool.fabric.kill_coordinator(leader := pool.fabric.leader())
            request.addfinalizer(lambda: pool.fabric.start_coordinator(leader))
            progress(300)
            assert first.poll() is None
        finally:
            first.send_signal(signal.SIGKILL)
            pool.laptop.resume()
    earlier = len(finished())
    summary = json.loads(pool.map("-o", "json", *command)[0])

    assert (summary["earlier"], summary["succeeded"], summary["failed"]) == (earlier, 1000 - earlier, 0)
    results = finished()
    assert Counter(each[2] for each in results) == Counter(map(str, range(1000)))
    assert all(each[0] == hashlib.sha256(f"content of {each[2]}\n".encode()).hexdigest() for each in results)
    assert all(Path("out/in", each[2], "stdout").read_text().split() == each for each in results)
    assert {each[-1] for each in results} == NODES
