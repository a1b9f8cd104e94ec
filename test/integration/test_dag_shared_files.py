"""Tasks create, replace and append to files anywhere, and later ones find what they would find under Airflow."""

import json
import random
import sqlite3
import subprocess
from contextlib import closing

import pytest

from cloudless.testing.airflow.fabric import result
from cloudless.testing.airflow.server import ENDED, PREFIX, PYTHON
from cloudless.testing.soak import variations

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("dags"), pytest.mark.timeout(900)]

PARENTS = ("", "/opt", "/srv/a", "/mnt", "/var/lib", "/usr/local", "/home", "/tmp", "/var/tmp", "/opt/airflow", "~")
CHANGES = (
    "mkdir -p {0} && echo {1} >>{0}/rows",
    "mkdir -p {0} && echo {1} >{0}/rows",
    "rm -rf {0} && mkdir -p {0} && echo {1} >{0}/{1}",
    "mkdir -p {0}.new && echo {1} >{0}.new/rows && rm -rf {0} && mv {0}.new {0}",
    "mkdir -p {0} && echo {1} >{0}/part && mv {0}/part {0}/rows",
    "mkdir -p {0} && echo {1} >{0}/{1} && ln -sf {1} {0}/latest",
    "rm -rf {0}",
)
DAG = """
from pathlib import Path
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG, chain, task

with DAG({name!r}):
    @task
    def read():
        files = {{place: Path(place).expanduser().glob("*") for place in {places!r}}}
        return {{place: {{x.name: sorted(x.read_text().split()) for x in found}} for place, found in files.items()}}

    def bash(name, script):
        return BashOperator(task_id=name, bash_command=script + " && true", do_xcom_push=False)

    parallel = [bash(name, {append!r}.replace("WORD", name)) for name in ("left", "right")]
    chain(parallel, *(bash(f"change{{at}}", script) for at, script in enumerate({scripts!r})), read())
"""
# Airflow gets a copy-on-write view of this machine, so that its tasks can write anywhere.
ON_ONE_MACHINE = """set -e
mount -t tmpfs none "$1" && cd "$1" && mkdir upper work root
mount -t overlay none -o lowerdir=/,upperdir=upper,workdir=work root
for each in /proc /dev "$2" "$3"; do mkdir -p "root$each" && mount --rbind "$each" "root$each"; done
chroot root sh -c '"$0" -m airflow db migrate && "$0" -m airflow dags test "$1"' "$4" "$5"
"""


def source(name, seed):
    rng = random.Random(seed)
    places = [f"{parent}/{name}-{kind}" for parent in PARENTS for kind in ("changed", "appended")]
    append = " && ".join(CHANGES[0].format(place, "WORD") for place in places)
    scripts = [" && ".join(rng.choice(CHANGES).format(place, f"w{at}") for place in places[::2]) for at in range(2)]
    return DAG.format(name=name, places=places, append=append, scripts=scripts)


def under_airflow(home, name):
    (scratch := home / "machine").mkdir()
    environment = {"AIRFLOW_HOME": str(home), "HOME": "/root", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    environment |= {"AIRFLOW__CORE__LOAD_EXAMPLES": "false", "SCARF_ANALYTICS": "false"}
    command = ["unshare", "--mount", "sh", "-c", ON_ONE_MACHINE, "-", scratch, home, PREFIX.parents[1], PYTHON, name]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert not done.returncode, (done.stdout + done.stderr)[-3000:]
    with closing(sqlite3.connect(home / "airflow.db")) as database:
        return json.loads(database.execute("SELECT value FROM xcom WHERE task_id = 'read'").fetchone()[0])


@pytest.mark.parametrize("seed", variations(range(4)))
def test_later_tasks_find_the_same_files_as_under_airflow(airflow_fabric, tmp_path, seed):
    (fabric, api), name = airflow_fabric, f"anywhere{seed}"
    for project in (name, "airflow"):
        (tmp_path / project / "dags").mkdir(parents=True)
        (tmp_path / project / f"dags/{name}.py").write_text(source(name, seed))
    fabric.ctl("apply", "-f", str(tmp_path / name / f"dags/{name}.py"))
    api.post(f"/dags/{name}/dagRuns", json={"dag_run_id": "same"}).raise_for_status()
    expected = under_airflow(tmp_path / "airflow", name)
    assert expected[f"/{name}-appended"] == {"rows": ["left", "right"]}
    path = f"/dags/{name}/dagRuns/same"
    fabric.wait_for(lambda: api.get(path).json()["state"] in ENDED, what="the run to end", timeout_s=400)
    found = result(api, name, "same")
    assert found["state"] == "success", api.get(f"{path}/taskInstances/left/logs/1").text[-3000:]
    assert found["tasks"]["read[-1]"]["xcom"] == {"return_value": expected}


GUARDED = """
import time
from pathlib import Path
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG, task

with DAG("per_file"):
    first = BashOperator(task_id="first", bash_command="mkdir -p /inbox && touch /inbox/a")
    first >> BashOperator(task_id="last", bash_command="true")
    for path in Path("/inbox").glob("*"):
        first >> BashOperator(task_id=path.name, bash_command="true")

with DAG("interrupted"):
    @task(on_failure_callback=lambda _: print("called" + " back"))
    def work():
        try:
            print("it has" + " begun")
            time.sleep(3600)
        finally:
            Path("/tmp/rolled-back").touch()

    work()

with DAG("official"):
    script = "cat /tmp/rolled-back && /home/airflow/.local/bin/python3 -c 'print(6 * 7)'"
    BashOperator(task_id="call", bash_command=script)
"""


@pytest.mark.soak
def test_no_run_leaves_out_a_new_task_and_a_cancelled_task_unwinds_at_once(airflow_fabric, tmp_path):
    fabric, _ = airflow_fabric
    (tmp_path / "guarded.py").write_text(GUARDED)
    fabric.ctl("apply", "-f", str(tmp_path / "guarded.py"))
    assert "failed at last: DagChanged" in fabric.ctl("run", "workflow/per-file", "--wait", check=False).stderr

    run = fabric.ctl("run", "workflow/interrupted", "-o", "name").stdout.strip()
    fabric.wait_for(lambda: "it has begun" in fabric.ctl("logs", run, "work", check=False).stdout, what="the task")
    fabric.ctl("workflow", "cancel", run)
    fabric.wait_for(lambda: "interrupted" not in fabric.ctl("get", "workloads", "-o", "name").stdout, what="its end")
    assert "called back" not in fabric.ctl("logs", run, "work").stdout
    run = fabric.ctl("run", "workflow/official", "--wait", "-o", "name").stdout.strip()
    assert " 42 " in fabric.ctl("logs", run, "call").stdout


VERSIONED = """
from pathlib import Path
from airflow.sdk import DAG, task
from rates import RATE

with DAG("versioned"):
    task(lambda: print("saw", {0}, RATE, Path(__file__).with_name("rate.txt").read_text(), "end"), task_id="look")()
"""


@pytest.mark.soak
def test_an_old_run_keeps_its_code_and_sees_the_newest_files(airflow_fabric, tmp_path):
    fabric, _ = airflow_fabric
    (dags := tmp_path / "versioned/dags").mkdir(parents=True)

    def run_version(number):
        (dags / "versioned.py").write_text(VERSIONED.format(number))
        (dags / "rates.py").write_text(f"RATE = {number}")
        (dags / "rate.txt").write_text(str(number))
        fabric.ctl("apply", "-f", str(dags / "versioned.py"))
        return fabric.ctl("run", "workflow/versioned", "--wait", "-o", "name").stdout.strip()

    first, second = map(run_version, (1, 2))
    assert "saw 2 2 2 end" in fabric.ctl("logs", second, "look").stdout
    fabric.ctl("workflow", "rerun", first, "--from", "look", "--wait")
    assert "saw 1 1 2 end" in fabric.ctl("logs", first, "look").stdout
    assert "saw 1 1 1 end" in fabric.ctl("logs", run_version(1), "look").stdout
