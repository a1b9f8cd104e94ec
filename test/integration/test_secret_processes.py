"""Processes and modules get secrets, which reach neither the node's disk nor a process listing. Audiences, expiry and
rollouts as replicas see them. One coordinator and one agent as real processes."""

from __future__ import annotations

import json
import os
import subprocess

import pytest
import wasmtime

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.processes import with_arguments
from cloudless.testing.ctl import items
from cloudless.testing.fabric import running_fabric
from cloudless.testing.leaks import holding

pytestmark = [pytest.mark.xdist_group("secret-processes"), pytest.mark.timeout(300)]

MARK = "zeisig"
AGENT = AgentPlan("n1", 1, runtimes=("process", "wasm"), settings={"log-level": "debug"})
# Programs print values in capitals, so that their logs do not have the mark.
SHOW = 'echo "$PASSWORD $URL $(cat "$CLOUDLESS_SECRETS_DIR/run/db/password")" | tr a-z A-Z'
# Prints its environment and the file `password` of its second directory, with 32 subtracted from each letter.
MODULE = """(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_prestat_dir_name" (func $name (param i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_get" (func $environ (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 1) (data (i32.const 32) "password")
  (func (export "_start") (local $at i32) (local $byte i32)
    (drop (call $environ (i32.const 64) (i32.const 1000)))
    (drop (call $name (i32.const 4) (i32.const 1200) (i32.const 7)))
    (drop (call $open (i32.const 4) (i32.const 0) (i32.const 32) (i32.const 8) (i32.const 0) (i64.const 2)
      (i64.const 0) (i32.const 0) (i32.const 16)))
    (i32.store (i32.const 0) (i32.const 1208)) (i32.store (i32.const 4) (i32.const 40))
    (drop (call $read (i32.load (i32.const 16)) (i32.const 0) (i32.const 1) (i32.const 8)))
    (local.set $at (i32.const 1000))
    (loop $next
      (local.set $byte (i32.load8_u (local.get $at)))
      (if (i32.ge_u (local.get $byte) (i32.const 97))
        (then (i32.store8 (local.get $at) (i32.sub (local.get $byte) (i32.const 32)))))
      (if (i32.eqz (local.get $byte)) (then (i32.store8 (local.get $at) (i32.const 32))))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $next (i32.lt_u (local.get $at) (i32.const 1250))))
    (i32.store8 (i32.const 1250) (i32.const 10))
    (i32.store (i32.const 0) (i32.const 1000)) (i32.store (i32.const 4) (i32.const 251))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
    (loop (br 0))))"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    directory = tmp_path_factory.mktemp("secrets")
    with running_fabric(directory, tag="tsecp", agents=[AGENT], with_containerd=False, in_process_ctl=True) as local:
        yield local
        # Processes and their memory directories outlive the agent.
        if left := [f"workload/{each['metadata']['name']}" for each in items(local, "workloads")]:
            local.ctl("delete", *left, "--ignore-not-found", "--wait", "--timeout", "90s")


def put(fabric, name, word, *flags):
    fabric.ctl("secret", "create", "generic", name, "--from-file", "password=-", *flags, stdin=f"{MARK}-{word}")


def apply(fabric, name, secret, *, spec=None, **fields):
    container = {
        "name": "main",
        "env": [
            {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": secret, "key": "password"}}},
            {"name": "URL", "value": "db://$(PASSWORD)"},
        ],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "500m", "memory": "64Mi"}},
        "volumeMounts": [{"name": "s", "mountPath": "/run/db"}],
        **({} if "module" in fields else {"process": ["/bin/sh", "-c", f"{SHOW}; exec sleep 600"]}),
        **fields,
    }
    whole = {
        "containers": [container],
        "volumes": [{"name": "s", "secret": {"name": secret}}],
        "termination": {"gracePeriod": "1s"},
        **(spec or {}),
    }
    workload = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": whole}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(workload))


def replica_with(fabric, workload, text, *, generation=1):
    def found():
        mine = (r for r in items(fabric, "replicas") if (r["workload"], r["generation"]) == (workload, generation))
        return next((each for each in mine if text in json.dumps(each.get("status"))), None)

    return fabric.wait_for(found, what=f"{text} in the status of {workload}", timeout_s=90, poll_s=0.1)


def printed(fabric, workload, *, generation=1):
    replica = replica_with(fabric, workload, '"Ready"', generation=generation)

    def line():
        return fabric.ctl("logs", f"replica/{replica['id']}", check=False).stdout.split()

    return fabric.wait_for(line, what=f"the log of {workload}", timeout_s=90, poll_s=0.1)


def assert_no_mark(fabric):
    for command in (("get", "replicas"), ("events",)):
        assert MARK not in fabric.ctl(*command, "-o", "json").stdout
    assert holding(MARK.encode(), fabric.directory) == []
    assert not with_arguments(lambda words: any(f"{MARK}-" in word for word in words))


def memory_of(fabric, replica):
    return next(fabric.directory.rglob(f"{replica['id']}/memory")).readlink()


def test_a_process_keeps_its_version_unless_it_asks_for_a_rollout(fabric):
    put(fabric, "db", "one")
    apply(fabric, "fixed", "db")
    apply(fabric, "rolling", "db", spec={"rollout": {"restartOnSecretChange": True}})
    one, two = (["ZEISIG-" + word, "DB://ZEISIG-" + word, "ZEISIG-" + word] for word in ("ONE", "TWO"))
    assert printed(fabric, "fixed") == printed(fabric, "rolling") == one
    put(fabric, "db", "two")
    assert printed(fabric, "rolling", generation=2) == two
    assert fabric.ctl("exec", "workload/fixed", "--", "sh", "-c", SHOW).stdout.split() == one
    assert_no_mark(fabric)

    in_memory = memory_of(fabric, replica_with(fabric, "fixed", '"Ready"'))
    assert holding(MARK.encode(), in_memory)
    fabric.ctl("delete", "workload/fixed", "workload/rolling", "--wait", "--timeout", "90s")
    assert not in_memory.exists()


def test_a_module_gets_variables_and_files(fabric, tmp_path):
    (tmp_path / "show.wasm").write_bytes(wasmtime.wat2wasm(MODULE))
    fabric.ctl("image", "import", str(tmp_path / "show.wasm"), "--reference", "show:1")
    put(fabric, "wasm", "three")
    apply(fabric, "module", "wasm", module="show:1")
    assert set(printed(fabric, "module")) == {
        "PASSWORD=ZEISIG-THREE",
        "URL=DB://ZEISIG-THREE",
        "/RUN/DB",
        "ZEISIG-THREE",
    }
    assert_no_mark(fabric)
    if os.geteuid() == 0:  # the engine's arguments name the directory
        file = memory_of(fabric, replica_with(fabric, "module", '"Ready"')) / "secrets/main/run/db/password"
        assert b"denied" in subprocess.run(["cat", file], user=1234, group=1234, capture_output=True).stderr
    fabric.ctl("delete", "workload/module")


def test_a_workload_outside_the_audiences_waits_beside_one_within(fabric):
    put(fabric, "limited", "four", "--audience", "billing")
    apply(fabric, "billing", "limited")
    apply(fabric, "shop", "limited")
    assert printed(fabric, "billing")[0] == "ZEISIG-FOUR"
    replica_with(fabric, "shop", "SecretWrongAudience")
    put(fabric, "limited", "four", "--audience", "billing", "--audience", "shop")
    assert printed(fabric, "shop")[0] == "ZEISIG-FOUR"

    def audited():
        records = json.loads(fabric.ctl("audit", "list", "-o", "json").stdout)["items"]
        mine = (each for each in records if (each["actor"], each["resource"]) == ("node/n1", "secret/limited"))
        return {(each["outcome"], each["detail"].rpartition(" ")[2]) for each in mine}

    fabric.wait_for(lambda: audited() >= {("ok", "billing"), ("denied", "shop")}, what="audit records", timeout_s=90)

    # Under load the time may have passed when the request arrives, which is refused.
    expire = ("secret", "update", "limited", "--expires", "1s")
    fabric.wait_for(lambda: fabric.ctl(*expire, check=False).returncode == 0, what="an expiry", timeout_s=90)
    fabric.wait_for(
        lambda: "expired" in fabric.ctl("describe", "secret", "limited").stdout, what="the expiry", timeout_s=90
    )
    fabric.ctl("rollout", "restart", "billing")
    replica_with(fabric, "billing", "SecretExpired", generation=2)
    replica_with(fabric, "billing", '"Ready"')


def test_a_secret_reaches_neither_arguments_nor_messages(fabric):
    put(fabric, "quiet", "five")
    apply(fabric, "argument", "quiet", process=["/bin/echo", "$(PASSWORD)"], substitution="Kubernetes")
    probe = {"exec": {"command": ["sh", "-c", 'echo "said $PASSWORD"; exit 1']}, "period": "1s"}
    apply(fabric, "probed", "quiet", readinessProbe=probe)
    replica_with(fabric, "argument", "refer to a secret")
    replica_with(fabric, "probed", "said [redacted]")
    assert_no_mark(fabric)
