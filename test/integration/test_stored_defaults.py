"""After an upgrade, the unchanged manifest of a workload that was stored with earlier defaults changes nothing."""

import pytest

from cloudless.api.v1 import control_pb2, control_pb2_grpc, spec_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.core import defaults
from cloudless.core.replacing import replace
from cloudless.core.spec import AUTO, Disruption, EphemeralVolume, Volume
from cloudless.manifest import Source, parse
from cloudless.testing.coordinator import running_coordinator

(MANIFEST,) = parse([Source("compose.yaml", "services: {db: {image: 'db:1', volumes: [/data]}}")]).manifests


def request(spec):
    workload = {
        "metadata": to_proto(MANIFEST.metadata, spec_pb2.Metadata),
        "spec": to_proto(spec, spec_pb2.WorkloadSpec),
    }
    return control_pb2.ApplyWorkloadsRequest(workloads=[workload])


@pytest.mark.parametrize(
    ("changes", "changed", "grace_ms", "from_image"),
    [
        ({}, "unchanged", 30_000, False),
        ({"replicas": 2}, "updated", 30_000, False),
        ({"containers": (replace(MANIFEST.spec.containers[0], image="db:2"),)}, "updated", 30_000, True),
        ({"disruption": Disruption(offline_grace_ms=AUTO)}, "updated", AUTO, False),
    ],
)
async def test_a_stored_workload_keeps_the_earlier_defaults(tmp_path, changes, changed, grace_ms, from_image):
    earlier = replace(MANIFEST.spec, disruption=defaults.DISRUPTION, volumes=(Volume("volume-0", EphemeralVolume()),))
    async with running_coordinator(tmp_path) as coordinator, coordinator.channel() as channel:
        stub = control_pb2_grpc.WorkloadServiceStub(channel)
        await stub.ApplyWorkloads(request(earlier))
        (outcome,) = (await stub.ApplyWorkloads(request(replace(MANIFEST.spec, **changes)))).outcomes
        record = coordinator.state.workloads["default", "db"]
    assert outcome.changed == changed
    assert record.spec.disruption.offline_grace_ms == grace_ms
    assert record.spec.volumes[0].ephemeral.from_image is from_image
    assert record.generation == 1 + ("containers" in changes)
