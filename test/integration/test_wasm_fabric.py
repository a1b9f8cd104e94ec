"""One manifest for a container, a module and a process, on devices that have one runtime each."""

from __future__ import annotations

from pathlib import Path

import pytest
import wasmtime

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.fabric import running_fabric

pytestmark = pytest.mark.xdist_group("wasm")

# Writes "module", and then sleeps forever on a timer that never expires.
MODULE = """(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1) (data (i32.const 16) "module\\n")
  (func (export "_start")
    (i32.store (i32.const 0) (i32.const 16)) (i32.store (i32.const 4) (i32.const 7))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
    (loop (br 0))))"""
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec:
  replicas: 2
  containers:
    - name: main
      {source}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{cpu: 100m, memory: 32Mi}}}}
  termination: {{gracePeriod: 5s}}
  placement: {{spread: [{{topologyKey: node, required: true}}]}}
"""
PROCESS = 'process: ["/bin/sh", "-c", "echo process; exec sleep 1000"]'


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory):
    agents = [AgentPlan("phone", 1, runtimes=("wasm",)), AgentPlan("pc", 2, runtimes=("process",))]
    directory: Path = tmp_path_factory.mktemp("fabric")
    with running_fabric(directory, tag="twasm", agents=agents, with_containerd=False) as fabric:
        yield fabric


def replicas(fabric: LocalFabric, name: str):
    return fabric.call("WorkloadService", "ListReplicas", pb.ListReplicasRequest(workload=name)).replicas


def test_one_manifest_uses_the_runtime_available_on_each_device(fabric: LocalFabric, tmp_path: Path) -> None:
    module = tmp_path / "hello.wasm"
    module.write_bytes(wasmtime.wat2wasm(MODULE))
    assert "set one with --reference" in fabric.ctl("image", "import", str(module), check=False).stderr
    imported = fabric.ctl("image", "import", str(module), "--reference", "hello:1").stdout
    assert imported == "node/phone: imported hello:1\n"
    text = MANIFEST.format(name="hello", source=f"image: web:1\n      module: hello:1\n      {PROCESS}")
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=text)
    found = replicas(fabric, "hello")
    runs_on = {replica.node_id: replica.status.runtime for replica in found}
    assert runs_on == {"phone": "wasm", "pc": "process"}
    for replica in found:
        expected = "module" if replica.node_id == "phone" else "process"
        fabric.wait_for(
            lambda replica=replica, expected=expected: expected in fabric.ctl("logs", f"replica/{replica.id}").stdout,
            what=f"the log of the {expected}",
            timeout_s=60,
        )
    fabric.ctl("delete", "workload/hello", "--wait", "--timeout", "60s")
    assert not replicas(fabric, "hello")


def test_a_missing_runtime_is_named_in_the_placement_reason(fabric: LocalFabric) -> None:
    fabric.ctl("apply", "-f", "-", stdin=MANIFEST.format(name="only", source="image: web:1"))

    def explained() -> str:
        return fabric.ctl("explain", "placement", "only", check=False).stdout

    fabric.wait_for(lambda: "no runtime for images" in explained(), what="the reason", timeout_s=60)
    assert all(r.status.phase == types_pb2.REPLICA_PHASE_PENDING for r in replicas(fabric, "only"))
    fabric.ctl("delete", "workload/only", "--wait")
