"""After an upgrade, the unchanged manifest of a workload that was stored with earlier defaults changes nothing."""

import pytest

from cloudless.api.v1 import control_pb2, control_pb2_grpc, spec_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.core.replacing import replace
from cloudless.core.spec import AUTO, Disruption
from cloudless.manifest import Source, parse
from cloudless.testing.coordinator import running_coordinator

COMPOSE = """
name: shop
services:
  db:
    image: db:1
    cpus: 0.5
    init: true
    read_only: false
    environment: [A=1]
    healthcheck: {test: [CMD, ready], start_period: 5s}
    tmpfs: /run:size=8m
    volumes: [/data]
"""
# What the first release made of it, without the project's name.
RELEASED = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: db, labels: {com.docker.compose.service: db}}
spec:
  disruption: {offlineGrace: 30s, leaseDuration: 24h}
  securityContext: {readOnlyRootFilesystem: false}
  volumes: [{name: volume-0, ephemeral: {}}, {name: volume-1, ephemeral: {sizeLimit: 8Mi}}]
  containers:
    - name: main
      image: db:1
      env: [{name: A, value: "1"}]
      resources: {limits: {cpu: 500m}}
      livenessProbe: &probe {exec: {command: [ready]}, initialDelay: 5s, period: 30s, timeout: 30s}
      readinessProbe: *probe
      volumeMounts: [{name: volume-0, mountPath: /data}, {name: volume-1, mountPath: /run}]
"""


def request(text, **changes):
    (manifest,) = parse([Source("compose.yaml", text)]).manifests
    workload = {
        "metadata": to_proto(manifest.metadata, spec_pb2.Metadata),
        "spec": to_proto(replace(manifest.spec, **changes), spec_pb2.WorkloadSpec),
    }
    return control_pb2.ApplyWorkloadsRequest(workloads=[workload])


@pytest.mark.parametrize(
    ("edit", "changes", "grace_ms", "is_replaced"),
    [
        (("", ""), {}, 30_000, False),
        (("cpus:", "scale: 2\n    cpus:"), {}, 30_000, False),
        (("", ""), {"disruption": Disruption(offline_grace_ms=AUTO)}, AUTO, False),
        (("db:1", "db:2"), {}, 30_000, True),
        (("0.5", "0.6"), {}, 30_000, True),
        (("A=1", "A=2"), {}, 30_000, True),
        (("5s", "6s"), {}, 30_000, True),
        (("cpus:", "hostname: one\n    cpus:"), {}, 30_000, True),
    ],
)
async def test_a_stored_workload_keeps_the_earlier_defaults(tmp_path, edit, changes, grace_ms, is_replaced):
    async with running_coordinator(tmp_path) as coordinator, coordinator.channel() as channel:
        stub = control_pb2_grpc.WorkloadServiceStub(channel)
        await stub.ApplyWorkloads(request(RELEASED))
        now = request(COMPOSE.replace(*edit), **changes)
        (first,), (second,) = [(await stub.ApplyWorkloads(now)).outcomes for _ in range(2)]
        record = coordinator.state.workloads["default", "db"]
    assert (first.error_message, second.changed) == ("", "unchanged")
    assert record.spec.disruption.offline_grace_ms == grace_ms
    assert record.spec.disruption.lease_duration_ms == 24 * 3_600_000
    assert (record.spec.volumes[0].persistent is not None) is is_replaced
    assert record.generation == 1 + is_replaced
    assert record.spec.replicas == 1 + ("scale" in edit[1])
