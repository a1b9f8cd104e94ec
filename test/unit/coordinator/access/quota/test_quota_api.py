"""Quotas through real coordinators and the CLI."""

import asyncio

import grpc.aio
import pytest

from cloudless.api.v1 import quota_pb2, quota_pb2_grpc
from cloudless.core.model import Role
from cloudless.identity.channel import error_from_rpc
from cloudless.testing.coordinator import failure_of, running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread

KUBERNETES = """
apiVersion: v1
kind: ResourceQuota
metadata: {name: team}
spec:
  hard: {cpu: 2, requests.cpu: "1.5", requests.storage: 1e3, pods: 1k, services.nodeports: 1, count/configmaps: "0"}
"""
SERVICE = """
apiVersion: v1
kind: Service
metadata: {name: NAME}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
"""


@pytest.mark.slow
async def test_racing_writes_through_three_coordinators_fill_the_quota_exactly(tmp_path):
    async with running_coordinators(tmp_path, 3) as cluster:
        leader = await cluster.leader(timeout_s=60)
        request = quota_pb2.PutQuotaRequest(metadata={"name": "q"}, spec={"hard": {"replicas": "11"}})
        async with leader.channel(await leader.user("boss", (Role.ADMIN, "default"))) as channel:
            assert (
                await failure_of(quota_pb2_grpc.QuotaServiceStub(channel).PutQuota(request))
            ).reason == "RoleRequired"
        async with leader.channel() as channel:
            await quota_pb2_grpc.QuotaServiceStub(channel).PutQuota(request)
        members = list(cluster.members.values())

        async def create(number):
            while True:
                try:
                    await members[number % 3].put_workload(f"w{number}", replicas=2)
                    return None
                except grpc.aio.AioRpcError as error:
                    if error.code() is not grpc.StatusCode.UNAVAILABLE:  # an election under load
                        return error_from_rpc(error).reason

        reasons = await asyncio.gather(*map(create, range(18)))
        assert reasons.count("QuotaExceeded") == 13


async def test_a_kubernetes_quota_is_enforced_and_shows_its_use(tmp_path):
    async with running_coordinator(tmp_path) as coordinator:

        async def ctl(*arguments, stdin=""):
            return await in_thread(coordinator.admin_context, *arguments, stdin=stdin)

        for manifest in (KUBERNETES, SERVICE.replace("NAME", "one")):
            assert (done := await ctl("apply", "-f", "-", stdin=manifest)).code == 0, done.err
        refused = await ctl("apply", "-f", "-", stdin=SERVICE.replace("NAME", "two"))
        assert "exceeds quota default/team for nodeports: requested 1, used 1, limited to 1" in refused.err
        await coordinator.put_workload("web", replicas=2)
        shown = "configmaps 0/0, cpu 100m/1500m, nodeports 1/1, replicas 2/1000, storage 0/1k"
        assert shown in (await ctl("get", "quotas")).out
        assert ["replicas", "2", "1000"] in map(str.split, (await ctl("describe", "quota", "team")).out.splitlines())
