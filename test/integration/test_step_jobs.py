"""The `job` steps of workflows on a real fabric: containers, processes and a module, their logs and files, and the loss
of the node that runs one."""

from __future__ import annotations

import json

import pytest
import wasmtime

from cloudless import contexts
from cloudless.api.v1 import step_job_pb2
from cloudless.client import Client
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("step-jobs"), pytest.mark.timeout(400)]

PATIENCE_S = 180
IMAGE = "cloudless.local/step:1"
N1 = AgentPlan("n1", 1, runtimes=("containerd", "process", "wasm"), labels={"place": "first"})
N2 = AgentPlan("n2", 2, runtimes=("process",), settings={"owner-allow-objects": "false"}, labels={"place": "second"})
ON_N1 = {"nodeSelector": {"place": "first"}}
SECRET = "kestrel-4711"
# Copies its input to its output.
MODULE = """(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 32) "cloudless-input.json") (data (i32.const 64) "cloudless-output.json")
  (func (export "_start")
    (drop (call $open (i32.const 3) (i32.const 0) (i32.const 32) (i32.const 20) (i32.const 0) (i64.const 2)
      (i64.const 0) (i32.const 0) (i32.const 16)))
    (drop (call $open (i32.const 3) (i32.const 0) (i32.const 64) (i32.const 21) (i32.const 1) (i64.const 64)
      (i64.const 0) (i32.const 0) (i32.const 20)))
    (i32.store (i32.const 0) (i32.const 1000)) (i32.store (i32.const 4) (i32.const 9000))
    (drop (call $read (i32.load (i32.const 16)) (i32.const 0) (i32.const 1) (i32.const 4)))
    (drop (call $write (i32.load (i32.const 20)) (i32.const 0) (i32.const 1) (i32.const 8)))))"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    directory = tmp_path_factory.mktemp("step-jobs")
    with running_fabric(directory, tag="tstep", agents=[N1, N2], in_process_ctl=True) as local:
        build_image(directory / "step.tar", IMAGE, user="10001")
        local.ctl("image", "import", str(directory / "step.tar"))
        yield local


@pytest.fixture(scope="module")
def client(fabric):
    with Client(contexts.load(fabric.context_file).get(), timeout_s=PATIENCE_S) as made:
        yield made


def apply(fabric, kind, name, spec, **options):
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    return fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest), **options)


def container(script, **fields):
    return {"containers": [{"name": "main", "image": IMAGE, "command": ["sh", "-c", script], **fields}]}


def process(script, *, placement=ON_N1, **fields):
    return {"containers": [{"name": "main", "process": ["/bin/sh", "-c", script], **fields}], "placement": placement}


def start(fabric, client, name, steps, given=None, **spec):
    apply(fabric, "Workflow", name, {"steps": steps, **spec})
    return client.runs.start(name, given).id


def finished(client, run_id):
    return client.runs.wait(run_id, timeout_s=PATIENCE_S, check=False)


def attempts(client, run_id):
    records = client.runs.history(run_id)
    return [each for each in records if each.type.startswith("attempt.") and each.type != "attempt.started"]


def log_of(client, run_id, step, **options):
    return b"".join(client.runs.logs(run_id, step, **options)).decode()


def wait_for_log(fabric, client, run_id, step, text):
    def shown():
        return text in (log := log_of(client, run_id, step)) and log

    return fabric.wait_for(shown, what=f"{text!r} in the log", timeout_s=PATIENCE_S, retry=(CloudlessError,))


def wait_for_cleanup(fabric, run_id):
    selector = f"cloudless.dev/run={run_id}"
    fabric.wait_for(lambda: not fabric.get("workloads", "-l", selector), what="no job", timeout_s=PATIENCE_S)


def test_wait_shows_the_redacted_log_of_the_failed_item(fabric):
    job = process('echo "item $N: ada@example.org" >&2; exit $N', env=[{"name": "N", "value": "${{ item }}"}])
    steps = [{"name": "a", "job": job, "forEach": {"items": [3, 0], "parallelism": 1}}]
    apply(fabric, "Workflow", "noisy", {"steps": steps, "redact": ["email"]})
    assert "  item 3: ***\n" in fabric.ctl("run", "workflow/noisy", "--wait", check=False).stderr


def test_the_log_of_a_steps_replica_is_redacted_also_after_its_removal(fabric, client):
    steps = [{"name": "a", "job": process("echo to ada@example.org; sleep 600")}]
    apply(fabric, "Workflow", "private", {"steps": steps, "redact": ["email"]})
    run_id = client.runs.start("private").id

    def replicas():
        return [each for each in fabric.ctl("get", "replicas", "-o", "name").stdout.split() if "/private-" in each]

    (replica,) = fabric.wait_for(replicas, what="a replica", timeout_s=PATIENCE_S)
    said = fabric.wait_for(lambda: fabric.ctl("logs", replica, check=False).stdout, what="a line", timeout_s=PATIENCE_S)
    assert said.strip("*\n") == "to "
    client.runs.cancel(run_id)
    fabric.wait_for(lambda: not replicas(), what="no replica", timeout_s=PATIENCE_S)
    assert fabric.ctl("logs", replica).stdout.strip("*\n") == "to "


def test_a_missing_bucket_is_named_and_its_job_is_not_retried(fabric, client):
    steps = [{"name": "a", "job": process('echo x > "$CLOUDLESS_FILES/x"'), "retry": {"maxRetries": 2}}]
    assert "bucket typo does not exist" in apply(fabric, "Workflow", "typo", {"steps": steps, "bucket": "typo"}).stderr
    caller = finished(client, start(fabric, client, "caller", [{"name": "a", "call": {"workflow": "typo"}}]))
    run = finished(client, client.runs.get(caller.id).steps[0].child)
    assert "bucket create typo" in run.error.message
    assert len(attempts(client, run.id)) == 1


def test_a_sensor_job_chooses_the_time_of_its_next_attempt(fabric, client):
    error = json.dumps({"error": {"code": "NotReady", "retryAfter": 1}})
    job = process(f"""[ $CLOUDLESS_ATTEMPT = 2 ] || {{ echo '{error}' > "$CLOUDLESS_OUTPUT"; exit 1; }}""")
    run = finished(client, start(fabric, client, "sensor", [{"name": "a", "job": job, "sensor": {"every": "1d"}}]))
    assert (run.phase, len(attempts(client, run.id))) == ("Succeeded", 2)


def test_values_pass_through_a_container_a_process_and_a_module_as_they_are(fabric, client):
    (fabric.directory / "copy.wasm").write_bytes(wasmtime.wat2wasm(MODULE))
    fabric.ctl("image", "import", str(fabric.directory / "copy.wasm"), "--reference", "copy:1", "--node", "n1")
    fabric.ctl("secret", "create", "generic", "db", "--from-file", "password=-", stdin=SECRET)
    env = [
        {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
        {"name": "GIVEN", "value": "${{ input.text }}"},
    ]
    wrap = """echo "attempt $CLOUDLESS_ATTEMPT of run $CLOUDLESS_RUN_ID with $PASSWORD"
        exec >"$CLOUDLESS_OUTPUT"
        printf '{"in": %s, "env": "%s", "leak": "%s"}' "$(cat "$CLOUDLESS_INPUT")" "$GIVEN" "$PASSWORD"
    """
    module = {"containers": [{"name": "main", "module": "copy:1"}]}
    steps = [
        {"name": "a", "job": container(wrap, env=env), "input": {"n": "${{ input.n }}"}},
        {"name": "b", "needs": ["a"], "job": process(wrap, env=env), "input": "${{ steps.a.output }}"},
        {"name": "c", "needs": ["b"], "job": module, "input": "${{ steps.b.output }}"},
    ]
    run = finished(client, start(fabric, client, "chain", steps, {"n": 7, "text": "$(PASSWORD) `id` ü"}))
    same = {"env": "$(PASSWORD) `id` ü", "leak": "[redacted]"}
    assert (run.phase, run.error, run.output) == ("Succeeded", None, {"in": {"in": {"n": 7}, **same}, **same})
    wait_for_cleanup(fabric, run.id)
    for step in "ab":
        assert log_of(client, run.id, step) == f"attempt 1 of run {run.id} with [redacted]\n"


def test_failures_are_retried_caught_or_explained(fabric, client):
    flaky = 'echo "$CLOUDLESS_STEP_KEY"; [ "$CLOUDLESS_ATTEMPT" = 2 ] || exit 3'
    raises = """echo '{"error": {"code": "NoStock", "message": "none left"}}' >"$CLOUDLESS_OUTPUT"; exit 1"""
    lenient = {"onError": "Continue"}
    steps = [
        {"name": "flaky", "job": process(flaky), "retry": {"maxRetries": 1, "delay": "1ms"}},
        {"name": "raises", "job": process(raises), "retry": {"maxRetries": 3}, "catch": [{"codes": ["NoStock"]}]},
        {"name": "link", "job": container('ln -s /etc/passwd "$CLOUDLESS_OUTPUT"'), **lenient},
        {"name": "absent", "job": container("", command=["nothing"]), **lenient},
    ]
    run = finished(client, start(fabric, client, "failures", steps))
    errors = sorted(
        (each.step, each.attempt, *each.detail.get("error", {}).values()) for each in attempts(client, run.id)
    )
    assert run.phase == "Succeeded"
    assert [each[:3] for each in errors] == [
        ("absent", 1, "CommandNotFound"),
        ("flaky", 1, "JobFailed"),
        ("flaky", 2),
        ("link", 1, "InvalidOutput"),
        ("raises", 1, "NoStock"),
    ]
    assert errors[1][3] == "container main exited with status 3"
    assert log_of(client, run.id, "flaky", attempt=1) == log_of(client, run.id, "flaky", attempt=2) != ""


def test_a_running_job_cannot_be_forged_and_a_cancelled_one_leaves_its_log(fabric, client):
    run_id = start(fabric, client, "cancelled", [{"name": "a", "job": process("echo begun; exec sleep 600")}])
    wait_for_log(fabric, client, run_id, "a", "begun")
    (job,) = fabric.get("workloads", "-l", f"cloudless.dev/run={run_id}")
    forged = {"type": "job", **process("true")}
    assert "cannot be changed" in apply(fabric, "Workload", job["metadata"]["name"], forged, check=False).stderr
    copy = {**forged, "step": job["spec"]["step"]}
    assert "only the workflow engine" in apply(fabric, "Workload", "copy", copy, check=False).stderr
    client.runs.cancel(run_id)
    wait_for_cleanup(fabric, run_id)
    assert log_of(client, run_id, "a") == "begun\n"


def test_the_log_of_a_step_that_cannot_start_says_why(fabric, client):
    env = [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "absent", "key": "password"}}}]
    run_id = start(fabric, client, "waiting", [{"name": "a", "job": process("true", env=env)}])

    def explained():
        return "absent" in fabric.ctl("logs", f"run/{run_id}", "a", check=False).stderr

    fabric.wait_for(explained, what="the name of the missing secret", timeout_s=PATIENCE_S)
    client.runs.cancel(run_id)


def test_a_result_survives_a_restart_of_the_agent(fabric, client):
    script = 'echo begun; until [ -e go ]; do sleep 0.1; done; echo 42 >"$CLOUDLESS_OUTPUT"'
    job = process(script, placement={"nodeSelector": {"place": "second"}}) | {"disruption": {"offlineGrace": "1h"}}
    run_id = start(fabric, client, "restart", [{"name": "a", "job": job}])
    wait_for_log(fabric, client, run_id, "a", "begun")
    fabric.kill("agent-n2")
    (given,) = (fabric.directory / "agents/n2").rglob(f"restart-a-{run_id}-*/work/cloudless-input.json")
    given.with_name("go").touch()
    fabric.wait_for(given.with_name("cloudless-output.json").exists, what="the output")
    fabric.start_agent(N2)
    assert finished(client, run_id).output == 42
    assert [each.attempt for each in attempts(client, run_id)] == [1]


def test_files_and_large_outputs_reach_later_steps_also_from_a_fan_out_that_was_rerun(fabric, client):
    fabric.ctl("bucket", "create", "passing")
    write = """[ "$ITEM" != "$BAD" ] || exit 1
        mkdir "$CLOUDLESS_FILES/a b"; printf "$ITEM" >"$CLOUDLESS_FILES/a b/ü.txt"
        printf '"%0200000d"' 0 >"$CLOUDLESS_OUTPUT"
    """
    big = """printf '["%0300000d", "short"]' 0 >"$CLOUDLESS_OUTPUT"; printf z >"$CLOUDLESS_FILES/z" """
    merge = """cd "$CLOUDLESS_INPUT_FILES"
        echo "[\\"$(cat parts/0/*/* parts/1/*/* big/z)\\", $(wc -c <"$CLOUDLESS_INPUT")]" >"$CLOUDLESS_OUTPUT"
    """
    env = [
        {"name": "ITEM", "value": "${{ item }}"},
        {"name": "BAD", "value": "${{ step.key.endsWith('/3') ? item : '' }}"},
    ]
    both, count = ["parts", "big"], process('wc -c <"$CLOUDLESS_INPUT" >"$CLOUDLESS_OUTPUT"')
    outputs = ["${{ steps.parts.output }}", "${{ steps.big.output }}"]
    steps = [
        {"name": "parts", "forEach": {"items": ["x", "y"]}, "job": process(write, env=env)},
        {"name": "big", "job": process(big)},
        {"name": "merge", "needs": both, "files": both, "input": outputs, "job": container(merge)},
        {"name": "each", "needs": both, "forEach": {"items": outputs[1]}, "input": "${{ item }}", "job": count},
    ]
    run = finished(client, start(fabric, client, "passing", steps, bucket="passing"))
    assert "1 of 2 done, 1 failed" in fabric.ctl("describe", f"run/{run.id}").stdout
    client.runs.rerun(run.id)
    run = finished(client, run.id)
    assert (run.error, run.output) == (None, {"merge": ["xyz", 700_022], "each": [300_002, 7]})
    assert sum(each.step == "parts" for each in attempts(client, run.id)) == 3


def test_a_timeout_counts_from_the_start_and_an_exit_job_follows(fabric, client):
    steps = [
        {"name": "slow", "job": process("sleep 600"), "timeout": "1s"},
        {"name": "nowhere", "job": process("true", placement={"nodeSelector": {"no": "node"}}), "startTimeout": "1s"},
    ]
    tidy = {"name": "tidy", "job": process('cp "$CLOUDLESS_INPUT" "$CLOUDLESS_OUTPUT"'), "input": "${{ run.phase }}"}
    run = finished(client, start(fabric, client, "limits", steps, onExit=[tidy]))
    ends = {each.step: each.detail for each in client.runs.history(run.id) if each.type.startswith("step.")}
    assert ends["slow"]["error"]["message"] == "it did not finish within 1 s"
    assert ends["nowhere"]["error"]["message"].startswith("no node started it within 1 s")
    assert ends["tidy"]["output"] == run.phase == "Failed"


def test_a_lost_node_costs_no_retry_and_earlier_logs_and_files_outlive_it(fabric, client):
    fabric.ctl("label", "node", "n1", f"{GATEWAY_LABEL}=true")
    apply(fabric, "Bucket", "results", {})
    second = {"nodeSelector": {"place": "second"}}
    writes = """mkdir "$CLOUDLESS_FILES/d"; echo 1,2 >"$CLOUDLESS_FILES/d/out.csv"; seq 20000
        echo "\\"$CLOUDLESS_FILES_URL\\"" >"$CLOUDLESS_OUTPUT"
    """
    hangs = '[ "$CLOUDLESS_ATTEMPT" = 2 ] || { echo begun; exec sleep 600; }'
    movable = process(hangs, placement={}) | {"disruption": {"offlineGrace": "1s"}}
    steps = [
        {"name": "a", "job": process(writes, placement=second)},
        {"name": "b", "needs": ["a"], "job": movable},
    ]
    fabric.ctl("cordon", "n1")
    run_id = start(fabric, client, "lost", steps, bucket="results", output="${{ steps.a.output }}")
    wait_for_log(fabric, client, run_id, "b", "begun")

    def only_b():
        return len(fabric.get("workloads", "-l", f"cloudless.dev/run={run_id}")) == 1

    fabric.wait_for(only_b, what="the removal of the first job", timeout_s=PATIENCE_S)
    fabric.ctl("uncordon", "n1")
    fabric.stop("agent-n2")
    run = finished(client, run_id)
    assert (run.phase, run.output) == ("Succeeded", f"s3://results/lost/{run_id}/a/1/files/")
    ended = [(each.step, each.type, each.detail["info"].get("node")) for each in attempts(client, run_id)]
    assert ended == [("a", "attempt.succeeded", "n2"), ("b", "attempt.lost", None), ("b", "attempt.succeeded", "n1")]

    def stored(url):
        return fabric.ctl("bucket", "cp", url, "-", "--request-timeout", "120s").stdout

    whole = "".join(f"{number}\n" for number in range(1, 20001))
    note, tail = client.stream(step_job_pb2.GetStepLogsRequest(run=run_id, step="a"), step_job_pb2.GetStepLogsResponse)
    assert len(tail.data) > 60_000
    assert whole.endswith("\n" + tail.data.decode())
    assert stored(note.note.rpartition(" ")[2]) == whole
    assert stored(run.output + "d/out.csv") == "1,2\n"
