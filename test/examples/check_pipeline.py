"""Runs examples/pipeline on a real fabric: `make test-pipeline`. It installs some 1.4 GB of packages into images, so
it is not part of the gate. It needs Java 17 or 21, and Maven."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from cloudless import contexts
from cloudless.client import Client
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import Member, directory, symlink, write_image
from cloudless.testing.images.postgres_image import build_postgres_image
from cloudless.testing.images.python_image import interpreter, libraries
from cloudless.testing.network.web_server import web_server
from cloudless.testing.workflow.openlineage import check_run_event

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(1800)]

EXAMPLE = Path(__file__).parents[2] / "examples/pipeline"
SUBNET = "10.162"
PATIENT = ("--request-timeout", "300s")
LINEAGE = "/api/v1/lineage"
# What every manylinux wheel may expect of the system.
SYSTEM = ("libstdc++.so.6", "libgcc_s.so.1", "libz.so.1", "libpthread.so.0", "libdl.so.2", "librt.so.1")
SYSTEM += ("libutil.so.1", "libresolv.so.2")


def python_members(tools=(), more=()):
    """This machine's Python, with further programs and files."""
    found = [
        path
        for path in Path(sysconfig.get_path("stdlib")).rglob("*")
        if path.is_file() and not {"test", "site-packages", "dist-packages"} & set(path.parts) and path.suffix != ".a"
    ]
    system = [f"/usr/lib/{sysconfig.get_config_var('MULTIARCH')}/{name}" for name in SYSTEM]
    programs = [interpreter(), *tools, *system, *(str(path) for path in found if path.suffix == ".so")]
    files = sorted({*found, *more, *map(Path, (*programs, *libraries(programs)))})
    parents = sorted({str(each)[1:] for path in files for each in path.parents[:-1]})
    members = [*map(directory, parents), *(Member(str(path)[1:], path.read_bytes(), mode=0o755) for path in files)]
    members += [symlink("bin/python3", interpreter()), Member("etc/passwd", "app:x:10001:10001::/tmp:/bin/sh\n")]
    return members


def python_base(archive):
    """Stands in for python:3-slim, on a machine that reaches no registry."""
    return write_image(archive, "python:3", python_members(), config={"Env": ["PATH=/bin"], "User": "10001"})


def spark_base(work):
    """Stands in for spark:4.0.1-python3: PySpark's package has the same programs and jars."""
    install = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-compile", "pyspark==4.0.1"]
    subprocess.run([*install, "--target", work / "packages"], check=True)
    spark, java = work / "packages/pyspark", Path(shutil.which("java")).resolve().parents[1]
    runtime = [path for part in ("bin", "conf", "lib") for path in (java / part).rglob("*") if path.is_file()]
    members = python_members([f"/usr/bin/{name}" for name in ("bash", "env", "dirname", "rm")], runtime)
    members += [directory("opt"), directory("opt/spark")]
    for path in sorted(spark.rglob("*")):
        name = f"opt/spark/{path.relative_to(spark)}"
        members.append(directory(name) if path.is_dir() else Member(name, path.read_bytes(), mode=0o755))
    env = ["PATH=/bin:/usr/bin", f"JAVA_HOME={java}", "SPARK_HOME=/opt/spark"]
    return write_image(work / "spark.tar", "spark:4", members, config={"Env": env, "User": "10001"})


def spark_code(work):
    code = shutil.copytree(EXAMPLE / "spark", work / "spark")
    for jar in (code / "jars.txt").read_text().split():
        subprocess.run(["mvn", "-q", "dependency:copy", f"-Dartifact={jar}", f"-DoutputDirectory={code}"], check=True)
    return code


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    work = tmp_path_factory.mktemp("pipeline")
    settings = {"network-services": "10.193.92.0/24"}
    with running_fabric(
        work, tag="tpipe", agents=[AgentPlan("n1", 1)], subnet_prefix=SUBNET, coordinator_settings=settings
    ) as local:
        local.ctl("label", "node", "n1", f"{GATEWAY_LABEL}=true")
        local.ctl("image", "import", str(build_postgres_image(work / "postgres.tar", "postgres:17")))
        base = str(python_base(work / "python.tar"))
        print(local.ctl("workflow", "build", str(EXAMPLE), "--base", base, "--tag", "pipeline:1").stdout)
        code, base = str(spark_code(work)), str(spark_base(work))
        local.ctl("workflow", "build", code, "--base", base, "--tag", "pipeline-spark:1")
        local.ctl("secret", "create", "generic", "postgres", "--from-file", "postgres=-", stdin="heron-1234-plum")
        local.ctl("apply", "-f", str(EXAMPLE / "services.yaml"))
        local.ctl("rollout", "status", "workload/postgres", "--timeout", "5m")
        local.ctl("bucket", "cp", "--recursive", str(EXAMPLE / "data"), "s3://lake/incoming/", *PATIENT)
        yield local


@pytest.fixture(scope="module")
def receiver(fabric):
    with web_server(f"{SUBNET}.1.1") as web:
        manifest = (EXAMPLE / "workflow.yaml").read_text().replace("http://marquez:5000", web.url)
        fabric.ctl("apply", "-f", "-", stdin=manifest)
        yield web


def run(fabric, file):
    done = fabric.ctl("run", "workflow/orders", "--set", f"file={file}", "--wait", check=False)
    print(done.stdout, done.stderr)
    with Client(contexts.load(fabric.context_file).get(), timeout_s=120) as client:
        found = client.runs.get(max(each.id for each in client.runs.list()))
    print(fabric.ctl("logs", f"run/{found.id}", check=False).stdout)
    return done.returncode, found


def rows(fabric, query):
    return fabric.ctl("exec", "workload/postgres", "--", "psql", "-U", "postgres", "-Atc", query).stdout.splitlines()


def revenue(fabric):
    return rows(fabric, "SELECT file, day, product, cents FROM revenue ORDER BY 1, 2, 3")


def clean_records(fabric):
    """The number of rows on each branch of clean.orders, by Iceberg's own metadata."""
    (location,) = rows(fabric, "SELECT metadata_location FROM iceberg_tables WHERE table_namespace = 'clean'")
    table = json.loads(fabric.ctl("bucket", "cp", location, "-").stdout)
    totals = {each["snapshot-id"]: int(each["summary"]["total-records"]) for each in table["snapshots"]}
    return {name: totals[each["snapshot-id"]] for name, each in table["refs"].items()}


def events_of(fabric, receiver, count):
    """Takes the events of one run. Returns the job and the type of each."""
    fabric.wait_for(lambda: len(receiver.to(LINEAGE)) >= count, what=f"{count} lineage events", timeout_s=180)
    events = [each.json for each in receiver.to(LINEAGE)]
    receiver.requests.clear()
    for event in events:
        check_run_event(event)
    return {(event["job"]["name"], event["eventType"]): event for event in events}


GOOD = [
    "good.csv|2026-03-01|coffee|900",
    "good.csv|2026-03-01|tea|1350",
    "good.csv|2026-03-02|cocoa|1800",
    "good.csv|2026-03-02|coffee|1800",
]


def test_good_data_reaches_postgres_and_bad_data_stops_at_the_gate(fabric, receiver):
    status, good = run(fabric, "good.csv")
    assert (status, good.output, revenue(fabric)) == (0, {"rows": 4, "cents": 5850}, GOOD)
    events = events_of(fabric, receiver, 14)
    jobs = ("orders", *(f"orders.{x}" for x in ("ingest", "transform", "gate", "publish", "summarize", "load")))
    assert set(events) == {(job, kind) for job in jobs for kind in ("START", "COMPLETE")}
    (written,) = events["orders.load", "COMPLETE"]["outputs"]
    assert (written["namespace"], written["name"]) == ("postgres://postgres:5432", "postgres.public.revenue")
    for table in ("clean/orders", "mart/revenue"):
        assert ".parquet" in fabric.ctl("bucket", "ls", "--recursive", f"s3://lake/warehouse/{table}/").stdout
    steps = json.loads(fabric.ctl("workflow", "context", str(good.id), "-o", "json").stdout)["steps"]
    assert steps["ingest"]["output"]["profile"]["order_id"] == {"nulls": 0, "distinct": 5, "min": 1001, "max": 1005}
    assert steps["transform"]["output"]["profile"]["product"]["distinct"] == 3
    assert steps["summarize"]["output"]["profile"]["cents"] == {"nulls": 0, "distinct": 3, "min": 900, "max": 1800}

    status, bad = run(fabric, "bad.csv")
    states = {step.id: step.state for step in bad.steps}
    after = dict.fromkeys(("publish", "summarize", "load"), "upstreamFailed")
    assert states == {"ingest": "succeeded", "transform": "succeeded", "gate": "failed", **after}
    assert (status, bad.error.code, revenue(fabric)) == (1, "CheckFailed", GOOD)
    assert clean_records(fabric) == {"main": 5, "audit": 8}
    report = fabric.ctl("bucket", "cp", f"s3://lake/orders/{bad.id}/gate/1/files/validation.json", "-").stdout
    failed = [
        each["expectation_config"]["kwargs"]["column"] for each in json.loads(report)["results"] if not each["success"]
    ]
    assert sorted(failed) == ["product", "quantity"]
    assert {("orders.gate", "FAIL"), ("orders", "FAIL")} <= set(events_of(fabric, receiver, 8))

    assert "same-schema" not in fabric.ctl("doctor", check=False).stdout
    status, _ = run(fabric, "wider.csv")
    assert (status, revenue(fabric)) == (0, [*GOOD, "wider.csv|2026-03-04|tea|1350"])
    fabric.wait_for(lambda: "same-schema" in fabric.ctl("doctor", check=False).stdout, what="the alarm", timeout_s=60)
    assert clean_records(fabric) == {"main": 7, "audit": 7}

    assert run(fabric, "usual.csv")[0] == 0
    assert "usual-values" not in fabric.ctl("doctor", check=False).stdout
    assert run(fabric, "costly.csv")[0] == 0
    fabric.wait_for(lambda: "usual-values" in fabric.ctl("doctor", check=False).stdout, what="the alarm", timeout_s=60)
    assert rows(fabric, "SELECT file, name, published FROM quality_results WHERE NOT passed ORDER BY run, name") == [
        "bad.csv|product: expect_column_values_to_not_be_null|f",
        "bad.csv|quantity: expect_column_values_to_be_between|f",
        "costly.csv|mean amount_cents|t",
    ]


def test_the_compose_file_gives_metabase_its_database_and_only_reads_of_the_tables(fabric, tmp_path):
    """Metabase is in no package index. Its place is taken by psql, with the settings that the file gives it."""
    project = shutil.copytree(EXAMPLE / "metabase", tmp_path / "metabase")
    stand_in = {"image": "postgres:17", "command": ["sleep", "3600"], "healthcheck": {"test": ["CMD", "true"]}}
    (project / "compose.override.yaml").write_text(json.dumps({"services": {"metabase": stand_in}}))
    fabric.ctl("secret", "create", "generic", "metabase", "--from-file", "metabase=-", stdin="it's a $ecret\n")
    compose = ("compose", "-f", str(project / "compose.yaml"), "-f", str(project / "compose.override.yaml"))
    fabric.ctl(*compose, "up", "-d", "--wait")
    rows(fabric, "CREATE TABLE later AS SELECT 1 AS one")

    def ask(database, query):
        login = 'PGPASSWORD=$(cat "$MB_DB_PASS_FILE") psql -h "$MB_DB_HOST" -p "$MB_DB_PORT" -U "$MB_DB_USER"'
        script = f'{login} -d "{database}" -Atc "$0" 2>&1'
        return fabric.ctl(*compose, "exec", "-T", "metabase", "sh", "-c", script, query, check=False).stdout.strip()

    assert ask("$MB_DB_DBNAME", "CREATE TABLE questions (id int)") == "CREATE TABLE"
    assert ask("postgres", "SELECT one FROM later") == "1"
    assert "permission denied" in ask("postgres", "DELETE FROM later")
    for table in rows(fabric, "SELECT tablename FROM pg_tables WHERE tablename IN ('revenue', 'quality_results')"):
        assert int(ask("postgres", f"SELECT count(*) FROM {table}")) > 0
