"""Serves RepairService."""

from typing import Final

from cloudless.api.v1 import repair_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.rpc.access import (
    AGENT,
    CLUSTER_ADMIN,
    CLUSTER_OPERATOR,
    CLUSTER_VIEWER,
    in_namespace,
    namespace_or_default,
    view,
)
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.coordinator.storage.logs.api import parts_of
from cloudless.coordinator.storage.repair.fleet import Availability, Fleet, Member, basis_of, fleet_of
from cloudless.coordinator.storage.repair.holder_calls import HolderCalls
from cloudless.coordinator.storage.repair.records import BucketHealth, batch_of, health_of
from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.snapshots import sealed_repositories
from cloudless.core.storage.storage_node import StorageNode
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.bucket.model import Bucket


class Repair:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._config = backend, backend.config.repair
        self._calls = HolderCalls(backend.store, self._config, backup_interval_ms=backend.config.backup.interval_ms)

    async def GetStorageStatus(
        self, request: pb.GetStorageStatusRequest, context: object
    ) -> pb.GetStorageStatusResponse:
        snapshot, fleet = self._backend.store.snapshot, self._fleet()
        state = snapshot.state
        health, record = health_of(state), maintenance_of(state)
        suspended, sealed = record.suspended(snapshot.index), len(sealed_repositories(state, snapshot.index))
        if not state.table(StorageNode) and not fleet.policies:
            return pb.GetStorageStatusResponse(current=True, collection_suspended=suspended, sealed_repositories=sealed)
        due_ms = max(record.marked_at_ms + self._config.collection_interval_ms, self._backend.store.now_ms())
        response = pb.GetStorageStatusResponse(
            buckets=[to_proto(bucket, pb.BucketHealth) for bucket in health.buckets if bucket.uid in fleet.policies],
            work=[to_proto(count, pb.ChunkCount) for count in health.work],
            waiting=[to_proto(count, pb.ChunkCount) for count in health.waiting],
            surveyed_at_ms=health.surveyed_at_ms,
            current=health.basis == basis_of(state, fleet),
            paused=fleet.paused,
            collection_suspended=suspended,
            sealed_repositories=sealed,
            log_archive_failure=parts_of(self._backend).intake.failure(),
            collected_at_ms=record.marked_at_ms,
            next_collection_at_ms=due_ms if record.garbage and not suspended else 0,
        )
        surveyed, scrubs = (
            {holder.node_id: holder for holder in health.holders},
            {scrub.node_id: scrub for scrub in record.scrubs},
        )
        for node_id, member in fleet.members.items():
            status, batch = _status_of(member), batch_of(state, node_id)
            status.tasks = len(batch.tasks) if batch else 0
            status.scrub_pending = record.scrub > (scrubs[node_id].request if node_id in scrubs else 0)
            if node_id in surveyed:
                status.health.CopyFrom(to_proto(surveyed[node_id], pb.HolderHealth))
            if node_id in scrubs:
                status.scrub.CopyFrom(to_proto(scrubs[node_id], pb.ScrubResult))
            response.holders.append(status)
        return response

    async def GetBucketHealth(self, request: pb.GetBucketHealthRequest, context: object) -> pb.GetBucketHealthResponse:
        state, fleet, namespace = self._backend.state, self._fleet(), namespace_or_default(request.namespace)
        bucket = state.table(Bucket).get((namespace, request.name))
        if bucket is None:
            raise NotFound(f"bucket {request.name!r} was not found in namespace {namespace}", reason="BucketNotFound")
        health = health_of(state)
        unseen = BucketHealth(namespace, request.name, bucket.uid)
        return pb.GetBucketHealthResponse(
            health=to_proto(
                next((bucket_health for bucket_health in health.buckets if bucket_health.uid == bucket.uid), unseen),
                pb.BucketHealth,
            ),
            surveyed_at_ms=health.surveyed_at_ms,
            current=health.basis == basis_of(state, fleet),
            holders=sum(member.stays for member in fleet.members.values()),
            replication_factor=fleet.policies[bucket.uid].copies,
        )

    async def StartScrub(self, request: pb.StartScrubRequest, context: object) -> pb.StartScrubResponse:
        return pb.StartScrubResponse(holders=await self._request(RequestMaintenance(scrub=True)))

    async def StartCollection(self, request: pb.StartCollectionRequest, context: object) -> pb.StartCollectionResponse:
        return pb.StartCollectionResponse(holders=await self._request(RequestMaintenance(sweep=True)))

    async def ResumeCollection(
        self, request: pb.ResumeCollectionRequest, context: object
    ) -> pb.ResumeCollectionResponse:
        """Resumes garbage collection after a restore, and may unseal the snapshot repositories."""
        if request.delete_newer_snapshots and protection_of(self._backend.state).suspended is not None:
            raise FailedPrecondition(
                "the original of this restored fabric may still use those snapshots",
                reason="OffsiteSuspended",
                remedy="if it is gone, first run `cloudlessctl backup target --take-over`",
            )
        store = self._backend.store
        await store.read_barrier()
        before = store.snapshot
        await self._backend.write(
            RequestMaintenance(resume=True, delete_newer_snapshots=request.delete_newer_snapshots)
        )
        was, now = (len(sealed_repositories(snapshot.state, snapshot.index)) for snapshot in (before, store.snapshot))
        return pb.ResumeCollectionResponse(
            was_suspended=maintenance_of(before.state).suspended(before.index),
            sealed_repositories=now,
            unsealed_repositories=max(0, was - now),
        )

    async def PollRepair(self, request: pb.PollRepairRequest, context: object) -> pb.PollRepairResponse:
        return await self._calls.poll_repair(current().caller.name, request)

    async def FinishRepair(self, request: pb.FinishRepairRequest, context: object) -> pb.FinishRepairResponse:
        return await self._calls.finish_repair(current().caller.name, request)

    async def GetChunkDigests(self, request: pb.GetChunkDigestsRequest, context: object) -> pb.GetChunkDigestsResponse:
        return await self._calls.get_chunk_digests(current().caller.name, request)

    async def CompareChunks(self, request: pb.CompareChunksRequest, context: object) -> pb.CompareChunksResponse:
        return await self._calls.compare_chunks(current().caller.name, request)

    async def ReportChunks(self, request: pb.ReportChunksRequest, context: object) -> pb.ReportChunksResponse:
        return await self._calls.report_chunks(current().caller.name, request)

    async def _request(self, command: RequestMaintenance) -> int:
        """Writes a maintenance request and returns the number of holders. Raises FailedPrecondition if there are
        none."""
        await self._backend.store.read_barrier()
        if not self._backend.state.table(StorageNode):
            raise FailedPrecondition("no node holds chunks", reason="NoHolders", remedy="create a bucket first")
        await self._backend.write(command)
        return len(holders(self._backend.state))

    def _fleet(self) -> Fleet:
        return fleet_of(self._backend.state, self._config, self._backend.store.now_ms())


def _status_of(member: Member) -> pb.HolderStatus:
    holder = member.holder
    return pb.HolderStatus(
        node_id=holder.node_id,
        zone=holder.zone,
        state="Online" if member.online else "Gone" if member.availability is Availability.GONE else "Away",
        absent_since_ms=member.absent_since_ms,
        gone_at_ms=member.gone_at_ms,
        refusing=holder.refusing,
        draining=holder.draining,
        metered=holder.metered,
        stable=holder.stable,
        capacity_bytes=holder.capacity_bytes,
        used_bytes=holder.used_bytes,
    )


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["RepairService"],
        Repair,
        (
            Method("GetStorageStatus", CLUSTER_VIEWER, READ, "GET /v1/storage"),
            Method("GetBucketHealth", view(in_namespace), READ, "GET /v1/buckets/{name}/health"),
            Method("StartScrub", CLUSTER_OPERATOR, WRITE, "POST /v1/storage:scrub"),
            Method("StartCollection", CLUSTER_OPERATOR, WRITE, "POST /v1/storage:collect"),
            Method("ResumeCollection", CLUSTER_ADMIN, WRITE, "POST /v1/storage:resume"),
            Method("PollRepair", AGENT, LOCAL, None),
            Method("FinishRepair", AGENT, WRITE, None, audit=Audit.DENIALS),
            Method("GetChunkDigests", AGENT, READ, None),
            Method("CompareChunks", AGENT, READ, None),
            Method("ReportChunks", AGENT, WRITE, None, audit=Audit.DENIALS),
        ),
    ),
)
