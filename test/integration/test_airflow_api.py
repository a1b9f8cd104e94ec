"""Airflow's official client, unchanged, against a real fabric; and the commands for schedules, messages and lineage."""

from __future__ import annotations

import json
import re
import ssl
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from urllib.parse import quote

import httpx
import pytest

from cloudless import contexts
from cloudless.coordinator.workflows.compat.airflow.routes import API
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import running_fabric
from cloudless.testing.missing import missing
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.xdist_group("airflow"), pytest.mark.timeout(400)]

PATIENCE_S = 180
RUN_ID = "manual__2026-01-01T00:00:00+00:00"
WORKFLOWS = """
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: orders, labels: {team: sales}}
spec:
  schedule: {cron: "0 3 29 2 *"}
  steps:
    - name: load
      job:
        containers:
          - name: main
            process: [/bin/sh, -c, 'echo "loading $CLOUDLESS_STEP_KEY"; echo ''{"rows": 3}'' > "$CLOUDLESS_OUTPUT"']
    - {name: gate, needs: [load], set: {ok: true}, checks: [{name: wanted, cel: "!input.fail"}]}
    - {name: publish, needs: [gate], forEach: {items: [10, 20]}, set: {n: "${{ item }}"}}
---
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: daily}
spec:
  schedule: {cron: "0 3 * * *", suspend: true}
  freshness: {"s3://lake/orders": 26h}
  mask: [password]
  steps:
    - name: load
      set: {day: "${{ run.date }}", password: swordfish}
      reads: [raw]
      writes: ["s3://lake/orders"]
      checks: [{name: known, cel: "output.day != ''"}]
---
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: payment}
spec:
  startOn: [{message: ordered}]
  steps:
    - {name: paid, wait: {message: paid, key: "${{ input.id }}"}, next: done, reads: ["s3://lake/orders"]}
    - {name: done, set: {ok: true}}
"""


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def fabric(tmp_path_factory, port):
    with running_fabric(
        tmp_path_factory.mktemp("airflow"),
        tag="tairf",
        agents=[AgentPlan("n1", 1, runtimes=("process",))],
        with_containerd=False,
        coordinator_settings={"listen-http": f"127.0.0.1:{port}", "log-level": "debug"},
        in_process_ctl=True,
    ) as local:
        local.ctl("apply", "-f", "-", stdin=WORKFLOWS)
        local.ctl("workflow", "backfill", "daily", "--from", "2026-01-01", "--to", "2026-01-03", "--wait")
        yield local


@pytest.fixture(scope="module")
def ca(fabric):
    return contexts.load(fabric.context_file).get().credentials().bundle_pem.decode()


def new_token(fabric, role):
    return fabric.ctl("auth", "token", "create", "--role", role).stdout.strip()


@pytest.fixture(scope="module")
def token(fabric):
    return new_token(fabric, "operator@default")


@pytest.fixture(scope="module")
def http(port, ca, token):
    with httpx.Client(
        base_url=f"https://localhost:{port}/airflow/default",
        verify=ssl.create_default_context(cadata=ca),
        headers={"Authorization": f"Bearer {token}"},
        timeout=PATIENCE_S,
        trust_env=False,
    ) as client:
        yield client


def login(http, password):
    request = http.build_request("POST", "/auth/token", json={"username": "ann", "password": password})
    del request.headers["Authorization"]
    return http.send(request)


def test_the_official_client_completes_a_scenario(fabric, http, ca, token):
    try:
        import airflow_client.client as airflow
    except ImportError:
        missing("apache-airflow-client is not installed")
    access_token = login(http, token).json()["access_token"]
    settings = airflow.Configuration(str(http.base_url).rstrip("/"), access_token=access_token, ca_cert_data=ca)
    settings.proxy = None  # else it is the shell's
    api = airflow.ApiClient(settings)
    api.set_default_header("Connection", "close")  # an idle connection would delay the end of the coordinator
    dags, runs, instances = airflow.DAGApi(api), airflow.DagRunApi(api), airflow.TaskInstanceApi(api)
    xcom, tasks = airflow.XComApi(api), airflow.TaskApi(api)

    def wait(run_id, state):
        until(
            lambda: runs.get_dag_run("orders", run_id).state,
            lambda seen: seen == state,
            what=f"{run_id} to be {state}",
            timeout_s=PATIENCE_S,
        )

    def states(found):
        return [(each.task_id, each.map_index, each.state and each.state.value) for each in found.task_instances]

    authorized = {"Authorization": f"Bearer {access_token}"}  # the client sends none to these two
    assert airflow.VersionApi(api).get_version(_headers=dict(authorized)).version == "3.3.2"
    assert airflow.MonitorApi(api).get_health(_headers=dict(authorized)).scheduler.status == "healthy"

    assert [each.dag_id for each in dags.get_dags().dags] == ["daily", "orders", "payment"]
    assert dags.patch_dag("orders", airflow.DAGPatchBody(is_paused=True), update_mask=["is_paused"]).is_paused
    assert [each.dag_id for each in dags.get_dags(paused=True, tags=["team=sales"]).dags] == ["orders"]
    dags.patch_dag("orders", airflow.DAGPatchBody(is_paused=False))
    assert f"{dags.get_dag('orders').next_dagrun_run_after:%m-%d %H}" == "02-29 03"
    assert [each.task_id for each in tasks.get_tasks("orders").tasks] == ["gate", "load", "publish"]
    assert tasks.get_task("orders", "load").downstream_task_ids == ["gate"]

    date = datetime(2026, 1, 1, tzinfo=UTC)
    failing = airflow.TriggerDAGRunPostBody(dag_run_id=RUN_ID, logical_date=date, conf={"fail": True})
    first = runs.trigger_dag_run("orders", failing)
    assert (first.dag_run_id, first.logical_date, first.conf) == (RUN_ID, date, {"fail": True})
    with pytest.raises(airflow.ApiException) as conflict:
        runs.trigger_dag_run("orders", failing)
    assert conflict.value.status == 409
    second = runs.trigger_dag_run("orders", airflow.TriggerDAGRunPostBody(conf={"fail": False})).dag_run_id
    wait(RUN_ID, "failed")
    wait(second, "success")
    assert [each.dag_run_id for each in runs.get_dag_runs("orders", state=["success"]).dag_runs] == [second]
    stopped = [("gate", -1, "failed"), ("publish", -1, "upstream_failed")]
    assert states(instances.get_task_instances("orders", RUN_ID)) == [("load", -1, "success"), *stopped]
    assert states(instances.get_task_instances("orders", second))[2:] == [("publish", n, "success") for n in (0, 1)]
    assert [each.key for each in xcom.get_xcom_entries("orders", RUN_ID, "load").xcom_entries] == ["return_value"]
    entry = xcom.get_xcom_entry("orders", "publish", second, "return_value", map_index=1)
    assert entry.actual_instance.value == {"n": 20}

    assert states(instances.post_clear_task_instances("orders", airflow.ClearTaskInstancesBody())) == stopped
    assert instances.get_task_instance("orders", RUN_ID, "gate").try_number == 1  # that was a dry run
    instances.post_clear_task_instances("orders", airflow.ClearTaskInstancesBody(dry_run=False, dag_run_id=RUN_ID))
    assert [instances.get_task_instance("orders", RUN_ID, name).try_number for name in ("load", "gate")] == [1, 2]
    runs.clear_dag_run("orders", RUN_ID, airflow.DAGRunClearBody(dry_run=False))
    wait(RUN_ID, "failed")
    for number in (1, 2):

        def logged(number=number):
            lines = instances.get_log("orders", RUN_ID, "load", number).content.actual_instance
            return any(each.event.startswith("loading") and each.event.endswith(f"/load/{number}") for each in lines)

        fabric.wait_for(logged, what="the log", timeout_s=PATIENCE_S)

    waiting = runs.trigger_dag_run("payment", airflow.TriggerDAGRunPostBody(conf={"id": "x"})).dag_run_id
    assert runs.patch_dag_run("payment", waiting, airflow.DAGRunPatchBody(state="failed")).state == "failed"
    runs.clear_dag_run("payment", waiting, airflow.DAGRunClearBody(dry_run=False))
    assert states(instances.get_task_instances("payment", waiting)) == [("paid", -1, "deferred"), ("done", -1, None)]
    runs.delete_dag_run("orders", RUN_ID)
    with pytest.raises(airflow.exceptions.NotFoundException, match="was not found"):
        runs.get_dag_run("orders", RUN_ID)

    def audited():
        records = json.loads(fabric.ctl("audit", "list", "-o", "json").stdout)["items"]
        actions = {each["action"] for each in records if each.get("tokenId")}
        return {f"{verb}WorkflowRun" for verb in ("Start", "Rerun", "Cancel", "Delete")} | {"PauseWorkflow"} <= actions

    fabric.wait_for(audited, what="the audit records", timeout_s=PATIENCE_S)


@pytest.mark.parametrize(
    ("query", "days", "total"),
    [
        ("", "123", 3),
        ("order_by=-logical_date&limit=2", "32", 3),
        ("order_by=state&order_by=-dag_run_id&offset=1", "21", 3),
        ("limit=0", "", 3),
        ("logical_date_gt=2026-01-01T03:00:00Z&run_after_lte=2026-01-02T04:00:00%2B01:00", "2", 1),
        ("run_id_pattern=01-01|BACK%25-03T", "13", 2),
        ("run_id_pattern=' OR 1=1 --", "", 0),
        ("run_id_prefix_pattern=backfill__2026-01-02&run_type=backfill&run_type=manual&duration_gte=0", "2", 1),
        ("state=failed", "", 0),
    ],
)
def test_runs_are_filtered_ordered_and_paged(http, query, days, total):
    page = http.get(f"/api/v2/dags/daily/dagRuns?{query}").json()
    assert ("".join(each["logical_date"][9] for each in page["dag_runs"]), page["total_entries"]) == (days, total)


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("order_by=-dag_id&offset=1", ["orders", "daily"]),
        ("dag_id_pattern=A_L|ment", ["daily", "payment"]),
        ("dag_id_pattern=[a-z]*", []),
        ("tags=team=sales&tags=other", ["orders"]),
        ("tags=team=sales&tags=other&tags_match_mode=all", []),
    ],
)
def test_dags_are_filtered_ordered_and_paged(http, query, names):
    assert [each["dag_id"] for each in http.get(f"/api/v2/dags?{query}").json()["dags"]] == names


RUN = "/daily/dagRuns/backfill__2026-01-02T03:00:00+00:00"


@pytest.mark.parametrize(
    ("verb", "path", "body", "status", "said"),
    [
        ("GET", "?is_favorite=true", None, 422, "'is_favorite' is not supported"),
        ("GET", "?limit=-1", None, 422, "greater_than_equal"),
        ("GET", "?order_by=nope", None, 400, "Ordering with 'nope' is disallowed"),
        ("GET", "/nope/dagRuns", None, 404, "The Dag with ID: `nope` was not found"),
        ("GET", "/daily/dagRuns?state=nope", None, 422, "Valid values are queued"),
        ("GET", "/daily/dagRuns?duration_gt=nan", None, 422, "float_parsing"),
        ("GET", f"{RUN}/taskInstances/load/logs/2", None, 404, "TaskInstance not found"),
        ("GET", RUN.replace("daily", "orders"), None, 404, "The DagRun with dag_id: `orders`"),
        ("PATCH", "/daily", {"is_paused": False}, 409, "schedule.suspend"),
        ("PATCH", RUN, {"note": "x"}, 422, "not supported"),
        ("PATCH", RUN, {"state": "failed"}, 409, "has ended"),
        ("POST", "/daily/dagRuns", {"dag_run_id": "scheduled__x"}, 400, "reserved"),
        ("POST", "/daily/dagRuns", {"conf": []}, 422, "dict_type"),
        ("POST", "/daily/dagRuns", {"logical_date": "0001-01-01"}, 422, "logical_date"),
        ("POST", "/daily/dagRuns", {"x": 1}, 422, "extra_forbidden"),
        ("POST", "/daily/clearTaskInstances", {"include_past": True}, 422, "include_past"),
        ("POST", "/daily/clearTaskInstances", {"task_ids": [["load", 0]]}, 422, "map index"),
    ],
)
def test_refusals_have_the_form_of_airflow(http, verb, path, body, status, said):
    response = http.request(verb, f"/api/v2/dags{path}", json=body)
    assert response.status_code == status
    assert said in str(response.json()["detail"])


@pytest.mark.parametrize("role", ["viewer@default", "operator@default", "admin@other"])
def test_reads_need_the_viewer_role_and_changes_and_logs_the_operator_role(fabric, http, role):
    headers = {"Authorization": f"Bearer {new_token(fabric, role)}"}
    routes = [route for route in API.routes if route.path.startswith("/api/v2")]
    assert len(routes) == 52
    assert {route.verb for route in routes} == {"GET", "POST", "PUT", "PATCH", "DELETE"}
    for route in routes:
        status = http.request(route.verb, re.sub(r"\{\w+\}", "1", route.path), headers=headers).status_code
        reads = route.verb == "GET" and not re.search("/logs/|/connections", route.path)
        assert (status == 403) == (role == "admin@other" or (role == "viewer@default" and not reads)), route.path


@pytest.mark.parametrize("name", ["project/version", "/lead", "My Größe", "..x", "_-a_41"])
def test_a_variable_may_have_any_name(http, name):
    http.post("/api/v2/variables", json={"key": name, "value": "1"}).raise_for_status()
    assert name in [each["key"] for each in http.get("/api/v2/variables").json()["variables"]]
    http.patch(f"/api/v2/variables/{name}", json={"key": name, "value": "2"}).raise_for_status()
    assert http.get(f"/api/v2/variables/{quote(name, safe='')}").json()["value"] == "2"
    http.delete(f"/api/v2/variables/{name}").raise_for_status()


def test_variables_are_written_concurrently(http):
    with ThreadPoolExecutor(6) as pool:
        answers = pool.map(lambda n: http.post("/api/v2/variables", json={"key": f"n{n}", "value": "1"}), range(6))
    assert [each.status_code for each in answers] == [201] * 6


def test_a_confidential_variable_is_changed_in_its_secret(fabric, http):
    fabric.ctl("secret", "create", "generic", "airflow-variables", "--from-file", "token=-", stdin="old")
    body = {"key": "token", "value": "heron-1234"}
    assert http.post("/api/v2/variables", json=body).status_code == 409
    http.patch("/api/v2/variables/token", json=body).raise_for_status()
    action = {"action": "create", "entities": [body | {"value": "heron-12345"}], "action_on_existence": "overwrite"}
    http.patch("/api/v2/variables", json={"actions": [action]}).raise_for_status()
    assert "heron" not in http.get("/api/v2/variables").text
    (secret,) = json.loads(fabric.ctl("get", "secret/airflow-variables", "-o", "json").stdout)["items"]
    assert secret["status"]["version"] == 3
    http.delete("/api/v2/variables/token").raise_for_status()
    assert http.delete("/api/v2/variables/token").status_code == 404


def test_a_patch_erases_no_field_of_a_connection_that_it_omits(http):
    named = {"connection_id": "shop", "conn_type": "postgres"}
    http.post("/api/v2/connections", json=named | {"host": "db"}).raise_for_status()
    refused = http.patch("/api/v2/connections/shop", json=named | {"password": "new"})
    assert (refused.status_code, "host, login" in refused.text) == (400, True)
    whole = named | dict.fromkeys(("login", "schema", "port", "extra")) | {"host": "db", "password": "new"}
    http.patch("/api/v2/connections/shop", json=whole).raise_for_status()


def test_a_clear_runs_the_applied_fix_if_it_asks_for_the_latest_version(fabric, http):
    def apply(*steps):
        head = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "fixed"}}
        fabric.ctl("apply", "-n", "fixes", "-f", "-", stdin=json.dumps(head | {"spec": {"steps": steps}}))

    def state_after(path, **body):
        http.post(base.join(path), json=body, headers=headers).raise_for_status()

        def state():
            return http.get(base.join("dagRuns/r"), headers=headers).json()["state"]

        fabric.wait_for(lambda: state() in ("success", "failed"), what="the run to end", timeout_s=PATIENCE_S)
        return state()

    base = http.base_url.join("/airflow/fixes/api/v2/dags/fixed/")
    headers = {"Authorization": f"Bearer {new_token(fabric, 'operator@fixes')}"}
    load = {"name": "load", "set": {"a": 1}}
    apply(load | {"checks": [{"name": "never", "cel": "false"}]}, {"name": "old", "needs": ["load"], "set": {"a": 1}})
    assert state_after("dagRuns", dag_run_id="r") == "failed"
    apply(load, {"name": "new", "needs": ["load"], "set": {"a": 1}})
    assert state_after("dagRuns/r/clear", dry_run=False) == "failed"
    assert state_after("clearTaskInstances", dry_run=False, run_on_latest_version=True) == "success"


def test_xcoms_are_masked(http):
    entry = http.get(f"/api/v2/dags{RUN}/taskInstances/load/xcomEntries/return_value")
    assert entry.json()["value"]["day"] == "2026-01-02"
    assert "swordfish" not in entry.text


def test_the_commands_for_backfills_and_pauses(fabric):
    backfill = ("workflow", "backfill", "daily")
    assert fabric.ctl(*backfill, "--from", "2026-01-03", "--to", "2026-01-04", "--dry-run").stdout == (
        "2026-01-04T03:00:00Z\n"
    )
    (listed,) = json.loads(fabric.ctl(*backfill, "--list", "-o", "json").stdout)["items"]
    assert (listed["state"], listed["started"]) == ("Completed", 3)
    assert "has ended" in fabric.ctl(*backfill, "--cancel", "1", check=False).stderr
    assert "give --from and --to" in fabric.ctl(*backfill, "--from", "2026-01-01", check=False).stderr
    fabric.ctl("workflow", "pause", "workflow/orders")
    assert "by user/admin" in fabric.ctl("describe", "workflow/orders").stdout
    assert "-02-29T03:00:00Z" in fabric.ctl("workflow", "resume", "orders").stdout


def test_the_command_for_messages(fabric):
    paid = ("workflow", "send", "paid", "--key", "17", "--set", "amount=5")
    assert "no run waits for message 'paid'" in fabric.ctl(*paid, check=False).stderr
    assert "is kept for 1h" in fabric.ctl(*paid, "--ttl", "1h", "--id", "p1").stdout
    assert "was sent before" in fabric.ctl(*paid, "--ttl", "1h", "--id", "p1").stdout
    (started,) = json.loads(fabric.ctl("workflow", "send", "ordered", "--set", "id=17", "-o", "json").stdout)[
        "receivers"
    ]
    fabric.ctl("wait", f"run/{started['run']}", "--timeout", f"{PATIENCE_S}s")


def test_lineage_shows_only_what_the_caller_may_view(fabric, http):
    step = {"name": "sum", "set": {"a": 1}, "reads": ["s3://lake/orders"], "writes": ["totals"]}
    hidden = {
        "apiVersion": "cloudless.dev/v1",
        "kind": "Workflow",
        "metadata": {"name": "w"},
        "spec": {"steps": [step]},
    }
    fabric.ctl("apply", "-n", "finance", "-f", "-", stdin=json.dumps(hidden))
    shown = fabric.ctl("lineage", "s3://lake/orders", "-A").stdout
    assert all(
        text in shown for text in ("Fresh; the limit is 1d2h", "passed: known", "raw", "finance/w/sum", "totals")
    )
    assert "totals" in fabric.ctl("lineage", "-A").stdout
    own = http.get(http.base_url.join("/v1/lineage?allNamespaces=true&dataset=s3://lake/orders")).json()
    assert [each["step"]["workflow"] for each in own["downstream"]] == ["payment"]
    assert http.get(http.base_url.join("/v1/lineage?allNamespaces=true&dataset=totals")).status_code == 404


def test_failed_logins_are_limited_and_no_token_is_logged(fabric, http, token):
    wrong = token[:-4] + "AAAA"
    assert login(http, wrong).json() == {"detail": "Invalid credentials"}
    assert 429 in (login(http, wrong).status_code for _ in range(2000))
    assert login(http, token).status_code == 201
    log = fabric.log_file(fabric.coordinator_process(fabric.coordinators()[0])).read_text()
    assert "rpc.refused" in log
    assert token[-20:-4] not in log + fabric.ctl("audit", "list", "-A", "-o", "json").stdout
