"""`cloudless.dask` on a root, a rootless and a proot node. Each program is a script, as a user would write it."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.batch.model import MapOptions
from cloudless.dask import project, requirements
from cloudless.testing import package_files
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

HEAD = """
import functools, json, os, sys, time
from cloudless.dask import Cluster

def tell(*values):
    print(json.dumps(values), flush=True)
"""
FEATURES = """
import importlib, socket, ssl, urllib.request
import dask.bag, distributed, joblib
import helper

@functools.cache
def model():
    distributed.get_worker().log_event("loads", os.getpid())
    with open("model.txt") as file:
        return int(file.read())

def apply(number):
    return helper.twice(number) * model()

def read(path):
    with open(path) as file:
        return file.read()

def write(path):
    with open(path, "w") as file:
        file.write(path)

def refuses_strangers(address):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection(address)) as connection:
        try:
            return not connection.recv(1)
        except OSError:
            return True

def worker_refuses_strangers():
    return refuses_strangers((os.environ.get("CLOUDLESS_ADDRESS", "127.0.0.1"), distributed.get_worker().port))

with Cluster(jobs=2, dashboard_port=0) as cluster, cluster.get_client() as client:
    cluster.wait_for_workers(6)
    workers = sorted(client.nthreads())
    tell(sorted(client.run(os.getenv, "CLOUDLESS_NODE").values()))
    parts = [client.submit(apply, number, workers=workers[number % 6]) for number in range(60)]
    tell(client.submit(sum, parts, workers=workers[0]).result())
    while len(client.get_events("loads")) < 6:
        time.sleep(0.05)
    tell(len(client.get_events("loads")))
    large = client.submit(os.urandom, 6_000_000, workers=workers[0])
    tell(client.submit(bytes, large, workers=workers[-1]).result() == large.result())
    tell(dask.bag.range(40, npartitions=4).groupby(lambda each: each % 2, shuffle="tasks").count().compute())
    with joblib.parallel_config("dask"):
        tell(joblib.Parallel(n_jobs=-1)(joblib.delayed(helper.twice)(each) for each in range(3)))
    tell(sorted(set(client.gather([client.submit(read, "unnamed.txt", workers=each, pure=False) for each in workers]))))
    os.mkdir("out")
    client.gather([client.submit(write, f"out/{number}", workers=each) for number, each in enumerate(workers)])
    tell(sorted(os.listdir("out")), client.submit(read, "out/0", workers=workers[-1]).result())
    client.submit(write, ".late/file", workers=workers[0]).result()
    with open("helper.py", "a") as file:
        file.write("def thrice(number): return 3 * number")
    importlib.reload(helper)
    tell(client.gather([client.submit(helper.thrice, 1, workers=each, pure=False) for each in workers]))
    refusals = [client.submit(worker_refuses_strangers, workers=each, pure=False) for each in workers]
    tell(all(client.gather(refusals)), refuses_strangers(("127.0.0.1", cluster.scheduler.port)))
    link = cluster.dashboard_link
    tell(link.rpartition(":")[0], urllib.request.urlopen(link).status, cluster.scheduler.http_server.address)
    tell(cluster.security.tls_worker_key.splitlines()[1])
    input()
    cluster.scale(1)
    while len(client.nthreads()) > 1:
        time.sleep(0.05)
    tell(sum(client.gather(parts)))
    client.submit(print, "from a task").result()
    input()
"""
SLEEP_AND_KILL = """
import distributed

def slowly(table, number):
    # Only the server finishes a task, and only once the others have one.
    distributed.Event(os.environ["CLOUDLESS_NODE"]).set()
    distributed.Event("laptop").wait(), distributed.Event("phone").wait()
    if os.environ["CLOUDLESS_NODE"] != "server":
        time.sleep(600)
    return table[number]

def report():
    distributed.Event("laptop").wait(), distributed.Event("phone").wait()
    tell("busy")

with Cluster(jobs=1, dashboard_port=None) as cluster, cluster.get_client() as client:
    cluster.wait_for_workers(3)
    scattered = client.scatter([100, 200, 300])
    tell(sorted(address.split("/")[-1].split(":")[0] for address, keys in client.has_what().items() if keys))
    with client.get_executor(pure=False) as executor:
        results = executor.map(functools.partial(slowly, [each * each for each in range(30)]), range(30))
        report()
        tell(sum(results))
    tell(client.submit(sum, scattered).result())
    cluster.wait_for_workers(3)
    tell(sorted(client.run(os.getenv, "CLOUDLESS_NODE").values()))
"""
IDLE = """
import psutil
with Cluster({}, node_selector={{"node": "server"}}, dashboard_port=None) as cluster:
    tell(cluster.name, *(each.pid for each in psutil.Process().children()))
    input()
"""
FORKING = """
import os, time
with Cluster(1, node_selector={"node": "server"}, dashboard_port=None) as cluster:
    if not (child := os.fork()):
        time.sleep(600)
        os._exit(0)
    os.setpgid(child, child)
    tell(cluster.name, child)
    input()
"""


@pytest.fixture(scope="module")
def wheels(tmp_path_factory):
    imports = project.Project(Path(__file__), set(), [], {"joblib"})
    pins = requirements.requirements_of(imports, MapOptions(requirements=False), ["joblib"]).listed
    package_files.repack_installed(directory := tmp_path_factory.mktemp("wheels"), [pin.split("=")[0] for pin in pins])
    return directory


@pytest.fixture
def program(pool, wheels, tmp_path, monkeypatch):
    """Starts a script, and checks at the end that nothing of its cluster is left."""
    monkeypatch.chdir(tmp_path)
    environment = os.environ | {
        "CLOUDLESS_CONFIG": str(pool.fabric.context_file),
        "XDG_STATE_HOME": str(tmp_path / ".state"),
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": str(wheels),
    }

    def start(code, **options):
        Path("main.py").write_text(HEAD + code)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        process = stack.enter_context(
            subprocess.Popen([sys.executable, "main.py"], env=environment, **pipes, **options)
        )
        stack.callback(process.kill)
        return process

    with contextlib.ExitStack() as stack:
        yield start
    until(lambda: not remains(pool), timeout_s=120)


def told(process):
    line = process.stdout.readline()
    assert line, process.stderr.read()[-3000:] if process.stderr else "the program has ended"
    return json.loads(line)


def remains(pool, kinds=("workflows", "secrets", "workloads")):
    names = (each["metadata"]["name"] for kind in kinds for each in stored(pool, kind))
    return {name.removesuffix(".variables") for name in names if name.startswith("dask-")}


def stored(pool, kind):
    return [each.get("workload", each) for each in pool.fabric.get(kind)]


def test_dask_and_joblib_work_on_every_kind_of_node_and_each_worker_loads_a_model_once(pool, program):
    Path("helper.py").write_text("from cloudless.dask import Cluster\ndef twice(number): return 2 * number\n")
    Path("model.txt").write_text("7".ljust(200_000))  # large enough to go by its digest
    Path(".late").mkdir()  # workers do not watch it
    Path("unnamed.txt").write_text("private")
    process = program(FEATURES, stderr=subprocess.PIPE)
    assert told(process) == [["laptop", "laptop", "phone", "phone", "server", "server"]]
    assert told(process) == [14 * sum(range(60))]
    assert told(process) == [6]  # loads, for 60 tasks
    assert told(process) == [True]
    assert told(process) == [2]
    assert told(process) == [[0, 2, 4]]
    assert told(process) == [["private"]]
    assert told(process) == [list("012345"), "out/0"]
    assert told(process) == [[3] * 6]
    assert told(process) == [True, True]
    assert told(process) == ["http://127.0.0.1", 200, "127.0.0.1"]
    (key,) = told(process)
    assert key not in json.dumps([stored(pool, kind) for kind in ("workflows", "workloads", "runs", "secrets")])
    assert not any(key in log.read_text(errors="replace") for log in pool.fabric.directory.glob("logs/*"))
    process.stdin.write("\n")
    assert told(process) == [14 * sum(range(60))]
    assert process.stdout.readline() == "from a task\n"
    _, said = process.communicate("\n")
    assert process.returncode == 0
    assert "Traceback" not in said
    assert "Mismatch" not in said
    assert "lost" not in said
    assert Path(".late/file").exists()
    assert not remains(pool, ("workflows", "secrets"))


def test_results_are_right_while_one_node_sleeps_and_another_is_killed_and_both_work_again_later(pool, program):
    process = program(SLEEP_AND_KILL)
    assert told(process) == [["laptop", "phone", "server"]]
    assert told(process) == ["busy"]
    pool.laptop.suspend()
    try:
        pool.phone.kill()
        assert told(process) == [sum(each * each for each in range(30))]
        assert told(process) == [600]
    finally:
        pool.laptop.resume()
        pool.phone.start()
    assert told(process) == [["laptop", "phone", "server"]]
    assert process.wait() == 0


def test_a_cluster_that_is_cancelled_in_the_fabric_ends(pool, program):
    process = program(IDLE.format(1), stderr=subprocess.PIPE)
    name, _ = told(process)
    pool.fabric.ctl("map", "--cancel", name)
    until(lambda: not remains(pool, ("workflows", "secrets")), timeout_s=120)
    assert f"cluster {name} ends: it was cancelled" in process.communicate("\n")[1]


@pytest.mark.soak
def test_a_cluster_that_fits_no_node_says_so_and_does_not_wait(pool, program):
    process = program(IDLE.format("memory_bytes=10**13"), stderr=subprocess.PIPE)
    assert "no node can run a worker" in process.communicate("\n", timeout=120)[1]


def test_the_cluster_ends_when_its_caller_is_killed_with_its_process_group_and_a_forked_child_lives(pool, program):
    process = program(FORKING, start_new_session=True)
    name, child = told(process)
    try:
        assert name in remains(pool, ("workflows",)) & remains(pool, ("secrets",))
        os.killpg(process.pid, signal.SIGKILL)
        until(lambda: not remains(pool), timeout_s=120)
    finally:
        os.kill(child, signal.SIGKILL)


def test_a_cluster_deletes_what_a_dead_caller_left_and_spares_a_living_one(pool, program):
    living, _ = told(program(IDLE.format(0)))
    dead = program(IDLE.format(0))
    left, guard = told(dead)
    os.kill(guard, signal.SIGKILL)  # as in a power cut
    dead.kill()
    dead.wait()
    assert remains(pool, ("secrets",)) == {living, left}
    later, _ = told(program(IDLE.format(0)))
    assert remains(pool, ("workflows", "secrets")) == {living, later}


def test_a_cluster_that_cannot_start_says_why(program):
    code = """
from cloudless.errors import CloudlessError
for options in (
    {"node_selector": {"node": "none"}},
    {"packages": ["no-such-package"]},
    {"node_selector": {"node": "server"}, "env": {"DASK_DISTRIBUTED__WORKER__PROFILE__INTERVAL": "1 fortnight"}},
):
    try:
        Cluster(dashboard_port=None, **options)
    except CloudlessError as error:
        tell(error.reason, error.message)
"""
    process = program(code)
    assert told(process) == ["NoNodes", "no node has the labels node=none,cloudless.dev/own=true"]
    for expected, cause in (("BuildFailed", "no-such-package"), ("WorkerCannotStart", "fortnight")):
        reason, message = told(process)
        assert reason == expected
        assert cause in message
    assert process.wait() == 0
