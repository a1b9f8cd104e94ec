"""The golden log of schema 17: its entries set, or make `apply` set, every field that the schema introduced."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.access.quotas.state import PutQuota
from cloudless.coordinator.access.secrets import master_keys
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.network.certificates.state import PutHostCertificate
from cloudless.coordinator.network.core.port_reports import ReportNodePorts
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.snapshots.commands import BeginVolumeSnapshot, PutVolumeSnapshot
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.coordinator.workflows.runs.commands import ChangeRuns, RunChange, RunTransaction, StoredRun
from cloudless.coordinator.workloads.autoscalers.state import PutAutoscaler
from cloudless.core import model as m
from cloudless.core import spec as s
from cloudless.core.access.certificate import AcmeOrder, ChallengeRecord, HostCertificate, StoredCertificate
from cloudless.core.access.master_key import CoordinatorReport, ExternalKey
from cloudless.core.policy import IngressHostCondition, PolicyEffect, PolicyRule, PolicySpec
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import FEATURE
from cloudless.resources.autoscaler.model import AutoscalerMetric, AutoscalerSpec
from cloudless.resources.quota.model import QuotaSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec
from cloudless.testing.golden.ingress_options import WITH_LOGINS, WITH_OPTIONS
from cloudless.testing.golden.workflow_runs import GRAPH, PARTS

GIB: Final = 2**30
# Literal text, as a coordinator stores it.
RUN_PARTS: Final = PARTS | {
    "run": '{"origin":{"id":1,"uid":"u","namespace":"shop","workflow":"orders","version":20,"generation":1,'
    '"date_ms":5,"utc_offset_ms":7200000},"created_ms":5,"started_ms":5,"wake_ms":2000,"last_id":5,"sequence":1,'
    '"variable_bytes":8,"value_bytes":32,"warnings":1,"undelivered":[{"code":"Refused","node":"a"}]}'
}
_DATA: Final = "48e1aea25fc8fdf49165ec1b1fbea8d1"  # what entry 12 derives


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin, node, system = "user/admin", "node/a", "system/reconciler"
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.2.0", 17)
    yield admin, c.CreateToken(m.JoinToken("join", "*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("join", "a", "key")
    device = m.DeviceInfo(
        capacity=s.ResourceAmounts(4000, GIB),
        features=(m.Feature(FEATURE, True),),
        owner=m.OwnerTerms(accepting=True, volume_bytes=4 * GIB),
        spec_schema=17,
    )
    yield node, c.ReportNode("a", m.NodeState.READY, "connected", device)
    yield node, ReportNodePorts("a", "host", {"53/udp": "open"})
    yield admin, c.PutUser(m.User("tina", (m.RoleBinding(m.Role.TASKS, "shop"),)))

    spec = s.WorkloadSpec(s.WorkloadType.SERVICE, 1, containers=(s.Container("db", "postgres"),))
    yield admin, c.PutWorkload(s.Metadata("db", "shop"), spec)  # 7
    yield system, c.ApplyPlan("shop", "db", replicas=(c.PlannedReplica("db-aaaaa", 1, m.PlacementDecision("a")),))
    waiting = m.ContainerStatus("db", "waiting", "CreatingImageVolumes", requested_volumes=("/data",))
    status = m.ReplicaStatus(m.ReplicaPhase.PREPARING, containers=(waiting,))
    yield node, c.ReportReplicas("a", (c.ReportedReplica("db-aaaaa", status),))
    amended = replace(spec, hostname="db")
    yield system, c.AmendGeneration("shop", "db", 7, 1, amended, ("db-aaaaa",), "/data is erased", warning=True)
    yield admin, RequestMaintenance(resume=True, delete_newer_snapshots=True)

    outside = SnapshotDestination("https://s3.example.com", "", "backups", "fabric/", "s3")
    yield admin, PutVolume(s.Metadata("data", "shop"), VolumeSpec(GIB, "a", SnapshotPolicy(destination=outside)))  # 12
    own = m.VolumeObservation(_DATA, "shop", "data", m.VolumePresence.PRESENT, GIB, GIB // 8)
    yield node, c.ReportVolumes("a", (own,))
    yield node, c.ReportVolumes("a", (replace(own, uid="f" * 32, epoch=40),))  # listed as a copy
    yield admin, PutVolumeSnapshot(s.Metadata("first", "shop"), VolumeSnapshotSpec("data"))
    yield "system/volumes", BeginVolumeSnapshot("shop", "first")

    yield admin, master_keys.OfferExternalKey(ExternalKey("file", b"salt", b"check"))
    yield "system/master-key", master_keys.ReportMasterKey(CoordinatorReport("c1"), b"check")
    yield admin, master_keys.BeginRotation(b"check", delete_backups=True)

    yield admin, PutWorkflow(s.Metadata("orders", "shop"), b"spec", 0, GRAPH)  # 20
    row = StoredRun(1, "shop", "orders", 20, 1, "Running", "schedule", error_code="NotDelivered", warnings=1)
    run = RunChange("shop", 1, 0, "orders", 20, changed=RUN_PARTS, summary=row)
    yield "system/workflows", ChangeRuns((RunTransaction((run,)),))

    hard = {"runs": "5", "bucket-storage": "1Gi", "snapshot-storage": "2Gi"}
    yield admin, PutQuota(s.Metadata("limits", "shop"), QuotaSpec(hard))
    domains = PolicyRule("own", PolicyEffect.ALLOW, ingress_hosts=IngressHostCondition(("shop.example.org",)))
    yield admin, PutPolicy(s.Metadata("domains"), PolicySpec(rules=(domains,)))

    manual = replace(spec, ordinals=s.Ordinals(), rollout=s.Rollout(on_delete=True), share_process_namespace=True)
    yield admin, c.PutWorkload(s.Metadata("vault", "shop"), manual)

    steps = AutoscalerSpec(
        "db", max_replicas=3, metrics=(AutoscalerMetric("steps", average="4", worker_type="resize"),)
    )
    yield admin, PutAutoscaler(s.Metadata("workers", "shop"), steps)
    gpu = m.CdiDevice("a.com/gpu=0", ("a.com/gpu=all",), ("/dev/gpu0",), "Model", GIB)
    yield node, c.ReportNode("a", m.NodeState.READY, "connected", replace(device, cdi_devices=(gpu,)))
    llm = s.Container("llm", "llm", devices=(s.Device(cdi="a.com/gpu", count=1, min_memory_bytes=GIB, shared=True),))
    yield admin, c.PutWorkload(s.Metadata("llm", "shop"), replace(spec, containers=(llm,)))
    on_gpu = m.PlacementDecision("a", gpus=(m.GpuAllocation("llm", gpu, shared=True),))
    planned = (c.PlannedReplica("llm-aaaaa", 1, on_gpu),)
    yield system, c.ApplyPlan("shop", "llm", replicas=planned, policies_revision=23)

    stored = StoredCertificate("acme", "https://ca.example/dir", "01", 1, 90, 50, issued_at_ms=2)
    order = AcmeOrder(stored.source, "https://ca.example/order", dns_value="proof")
    challenge = ChallengeRecord("_acme-challenge.example.org", "proof", "dns", 60, True, 1, 70)
    wildcard = HostCertificate("*.example.org", "shop", "web", "acme", stored, order, dns_records=(challenge,))
    yield "system/certificates", PutHostCertificate(wildcard)

    yield admin, PutIngress(s.Metadata("options", "shop"), WITH_OPTIONS)
    yield admin, PutIngress(s.Metadata("logins", "shop"), WITH_LOGINS)

    yield admin, PutWorkflow(s.Metadata("orders", "shop"), b"fixed spec", None, GRAPH)  # 32
    migration = RunChange("shop", 1, 21, "orders", 32, summary=replace(row, version=32, generation=2), migrated=True)
    yield "system/workflows", ChangeRuns((RunTransaction((migration,)),))
    reader = replace(spec, step=s.StepAttempt(1, 4, 1, bucket="data", downloads=True))
    yield "system/workflows", c.PutWorkload(s.Metadata("orders-a-1-4-1", "shop"), reader)
    redacted = replace(spec, step=s.StepAttempt(1, 5, 1, redact=("email",)))
    yield "system/workflows", c.PutWorkload(s.Metadata("orders-a-1-5-1", "shop"), redacted)
