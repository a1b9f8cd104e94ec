"""The golden log of schema 18: its entries set, or make `apply` set, every field that the schema introduced."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.access.secrets.state import PutSecret
from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.git.state import RecordAppGit
from cloudless.coordinator.apps.offsite.state import RecordSavedApps, SetOffsiteTarget
from cloudless.coordinator.apps.updates.state import AdvanceAppUpdate, AdvancePreparation, JudgeAppRevision
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.authority import MemberCertificate, RecordCertificates
from cloudless.coordinator.fsm.apply.imports import RecordImport
from cloudless.coordinator.network.devices.state import AddAccessDevice
from cloudless.coordinator.network.ingress.state import DeleteIngress, PutIngress, ReportIngress
from cloudless.coordinator.people.accounts.credentials import RevokeCredentials
from cloudless.coordinator.people.accounts.state import CloseAccount, InviteUser, PutPassword, ReopenAccount
from cloudless.coordinator.volumes.core.generations import RecordGeneration, RefusedDevice
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedApp
from cloudless.coordinator.volumes.generations.state import AcceptOlderState
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.snapshots.commands import (
    AdvanceVolumeStandby,
    BeginVolumeSnapshot,
    DeleteVolumeSnapshot,
    PruneVolumeRepository,
    PutVolumeSnapshot,
    RecordVolumeTask,
    ScheduleVolumeSnapshot,
    StandbyStep,
    StartVolumeTransfer,
)
from cloudless.coordinator.volumes.snapshots.external.imports import ExternalSnapshot, ImportVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.external.passwords import RecordRepositoryPassword
from cloudless.coordinator.volumes.snapshots.leases import LeaseVolumeRepository
from cloudless.coordinator.volumes.snapshots.scrubs import BeginVolumeScrub, FailVolumeScrub
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.coordinator.workflows.runs.commands import ChangeRuns, RunChange, RunTransaction, StoredRun
from cloudless.core import model as m
from cloudless.core import spec as s
from cloudless.core.access.master_key import SealedKey
from cloudless.core.policy import Admission, PolicySpec
from cloudless.core.replacing import replace
from cloudless.core.secret import SealedData, Secret, SecretEntry
from cloudless.core.storage.generations import VOLUME_OLDER
from cloudless.core.storage.volume_damage import SCRUB_FEATURE, DamagedFile, DamageReport, ScrubAction
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.core.storage.volume_tasks import CHECK_FEATURE, FEATURE, VolumeTaskState, VolumeTaskStatus
from cloudless.core.syntax.labels import APP
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.app.git import AppGitState
from cloudless.resources.app.model import AppRevision
from cloudless.resources.app.updates import AppUpdate, AppUpdatePhase, AppUpdateState
from cloudless.resources.ingress.authentication import IngressLogin
from cloudless.resources.ingress.backend_checks import IngressBackendChecks, IngressBackendFailure, ReplicaListeners
from cloudless.resources.ingress.closed_ports import IngressClosedPort
from cloudless.resources.ingress.model import IngressNodeReport, IngressRule, IngressSpec
from cloudless.resources.ingress.monitors import IngressMonitors
from cloudless.resources.ingress.options import IngressMiddleware
from cloudless.resources.ingress.proxy import IngressProxy, IngressRouter, LabelledService
from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotDestination, VolumeSource
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeSnapshotSpec
from cloudless.testing.golden.workflow_formats import BATCH_COMMAND
from cloudless.testing.golden.workflow_runs import GRAPH, PARTS

_REPOSITORY: Final = "2318dee9ae74c05a5e13bd5e2649110f"  # that of the volume `data`
_DATA: Final = "99f92e21478066fcde99f7f3fce76b78"  # what entry 20 derives
_FIRST_DEFAULT: Final = 63  # the entry that begins the first scheduled snapshot
_GOOD: Final = 76  # the entry that begins the snapshot of the clone
_OFFSITE_SINCE_MS: Final = 1_750_000_133_000  # the time of entry 134


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin, node, system = "user/admin", "node/a", "system/updates"
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.3.0", 18)
    yield admin, c.CreateToken(m.JoinToken("join", "*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("join", "a", "key")
    owner, features = m.OwnerTerms(accepting=True, volume_bytes=2**32), (m.Feature(FEATURE, True),)
    device = m.DeviceInfo(capacity=s.ResourceAmounts(4000, 2**30), features=features, owner=owner, spec_schema=18)
    yield node, c.ReportNode("a", m.NodeState.READY, "connected", device)

    yield admin, _db("postgres:16")
    yield system, c.ApplyPlan("shop", "db", replicas=(c.PlannedReplica("db-aaaaa", 1, m.PlacementDecision("a")),))
    yield node, c.ReportReplicas("a", (c.ReportedReplica("db-aaaaa", m.ReplicaStatus(m.ReplicaPhase.READY)),))
    yield admin, _db("postgres:71")  # 8
    yield system, c.ApplyPlan("shop", "db", rollout=m.RolloutProgress(2, 1, reason="Preparing"))
    pulling = m.Preparation(8, "Pulling", 1, 1, serves=True, restarts_dependents=True)
    yield system, AdvancePreparation("shop", "db", 2, None, pulling)
    yield (
        system,
        AdvancePreparation("shop", "db", 2, pulling, replace(pulling, reason="ImageNotFound", message="no tag")),
    )
    yield admin, _db("postgres:17")
    yield system, AdvancePreparation("shop", "db", 3, warning="no snapshot")

    yield admin, PutApp(s.Metadata("shop", "shop"))
    revision = AppRevision(1, outcome="Verifying", watched=("db",), references=("postgres:17",), unattended=True)
    yield admin, AddAppRevision("shop", "shop", revision)
    yield system, JudgeAppRevision("shop", "shop", 1, "Failed", "it crashes")
    yield admin, AddAppRevision("shop", "shop", AppRevision(2, returns_to=1))  # 17
    undo = AppUpdate(1, phase=AppUpdatePhase.ROLLED_BACK, cause="undone", undoes_revision=2)
    yield admin, AdvanceAppUpdate("shop", "shop", 17, AppUpdateState((undo,)))
    yield admin, RecordAppGit("shop", "shop", AppGitState(), AppGitState(pushed=True))  # refused: it follows nothing

    yield admin, PutVolume(s.Metadata("data", "shop"), VolumeSpec(2**30, "a"))  # 20
    yield node, c.ReportVolumes("a", (m.VolumeObservation(_DATA, "shop", "data", m.VolumePresence.PRESENT, 2**30),))
    yield admin, PutVolumeSnapshot(s.Metadata("first", "shop"), VolumeSnapshotSpec("data"))
    yield "system/volumes", BeginVolumeSnapshot("shop", "first")
    failed = VolumeTaskStatus(f"capture-{_DATA}-23", VolumeTaskState.FAILED, reason="PauseExceeded")
    yield node, RecordVolumeTask("a", failed)
    yield admin, RecordAppGit("shop", "shop", AppGitState(), AppGitState(unapplied_files="a", unapplied_onto="b"))

    shared = s.WorkloadSpec(type=s.WorkloadType.SERVICE, containers=tuple(s.Container(name, "a:1") for name in "abc"))
    yield admin, c.PutWorkload(s.Metadata("vpn", "shop"), shared)
    yield admin, c.StopWorkloads("shop", reason="user", containers=("vpn/a",))  # rejected: it is the first
    yield admin, c.StopWorkloads("shop", reason="user", grace_ms=1, containers=("vpn/b", "vpn/c"))
    yield admin, c.StartWorkloads("shop", ("vpn",), "user", containers=("vpn/b",))

    mounted = s.Container("db", "postgres:17", volume_mounts=(s.VolumeMount("data", "/data"),))
    held = s.Volume("data", persistent=s.PersistentVolumeSource("data"))
    store = s.WorkloadSpec(s.WorkloadType.SERVICE, 1, containers=(mounted,), volumes=(held,))
    yield admin, c.PutWorkload(s.Metadata("store", "shop"), store, image_digests={"postgres:17": "sha256:" + "1" * 64})
    yield system, c.ApplyPlan("shop", "store", replicas=(c.PlannedReplica("store-aaaaa", 1, m.PlacementDecision("a")),))
    yield node, c.ReportReplicas("a", (c.ReportedReplica("store-aaaaa", m.ReplicaStatus(m.ReplicaPhase.FAILED)),))
    yield admin, c.DeleteWorkload("shop", "store")
    yield admin, c.PutWorkload(s.Metadata("next", "shop"), replace(store, containers=(replace(mounted, image="a:1"),)))
    yield system, AdvancePreparation("shop", "next", 1, None, m.Preparation(step="Snapshotting", volumes=("data",)))

    route = IngressSpec(rules=(IngressRule("a.example", service="web", port="80"),), allow_from=("10.0.0.0/8",))
    yield admin, PutIngress(s.Metadata("site", "shop", {APP: "shop"}), route)
    yield admin, DeleteIngress("shop", "site")

    unsandboxed = s.SecurityContext(allow_unsandboxed=True)
    yield admin, c.PutWorkload(s.Metadata("batch", "shop"), replace(shared, security_context=unsandboxed))

    yield admin, c.PutWorkload(s.Metadata("once", "shop"), replace(shared, type=s.WorkloadType.JOB))
    run = m.JobRun(1, 1, started_at_ms=1, phase=m.RunPhase.RUNNING)
    yield system, c.ApplyPlan("shop", "once", runs=(run,))
    yield system, c.ApplyPlan("shop", "once", runs=(replace(run, failed_on=("a",), suspended_at_ms=2, suspended_ms=1),))

    yield admin, PutPolicy(s.Metadata("phones", "shop"), PolicySpec(allow_unsandboxed=True))

    warm = replace(shared, type=s.WorkloadType.SYSTEM, batch=s.BatchWorker("map-a", 7, "items", BATCH_COMMAND))
    yield system, c.PutWorkload(s.Metadata("map-a-9", "shop"), warm)

    indexed = s.Completion(2, 5, indexed=True, max_retries_per_index=1, max_failed_indexes=0)
    parts = replace(shared, type=s.WorkloadType.JOB, completion=indexed)
    yield admin, c.PutWorkload(s.Metadata("parts", "shop"), parts)
    second = c.PlannedReplica("parts-1-abcde", 1, m.PlacementDecision(), run=1, ordinal=1)
    yield system, c.ApplyPlan("shop", "parts", runs=(run,), replicas=(second,))
    run = replace(run, completed_indexes="0,2", failed_indexes="3", index_failures=(m.IndexFailures(1, 1),))
    yield system, c.ApplyPlan("shop", "parts", runs=(run,))

    for content in "12":
        yield admin, RecordImport("docker.io/library/a:1", "amd64", f"sha256:{content * 64}", "", {content: "amd64"})
    spread = replace(shared, placement=s.Placement(spread=(s.SpreadConstraint("node", 1),)))
    yield admin, c.PutWorkload(s.Metadata("spread", "shop"), spread)

    yield admin, SetDefaultProtection(copies=True)
    yield admin, PutVolume(s.Metadata("cache", "shop"), VolumeSpec(protection="none"))
    library = VolumeSpec(node="a", directory=VolumeDirectory("/srv/media", read_only=True))
    yield admin, PutVolume(s.Metadata("media", "shop"), library)
    share = VolumeShare("smb", "nas", "/photos", ("vers=3.0",), "nas", read_only=True)
    yield admin, PutVolume(s.Metadata("photos", "shop"), VolumeSpec(share=share))
    yield admin, PutVolume(s.Metadata("large", "shop"), VolumeSpec(2**30, "a", disk="/mnt/hdd"))

    yield admin, PutVolumeSnapshot(s.Metadata("second", "shop"), VolumeSnapshotSpec("data"))
    yield "system/volumes", BeginVolumeSnapshot("shop", "second")
    yield node, RecordVolumeTask("a", VolumeTaskStatus(f"capture-{_DATA}-56", VolumeTaskState.DONE, root="r", epoch=31))
    yield admin, PutVolume(s.Metadata("clone", "shop"), VolumeSpec(2**30, "a", source=VolumeSource("second")))
    clone = m.VolumeObservation("1d868170670bb60c11b0b08dccbd26e0", "shop", "clone", m.VolumePresence.PRESENT, 2**30)
    yield node, c.ReportVolumes("a", (replace(clone, uid=_DATA, name="data"), clone))
    partial = VolumeTaskStatus(f"restore-{clone.uid}-58", VolumeTaskState.DONE, damaged_files=1, damaged_paths=("a",))
    yield node, RecordVolumeTask("a", partial)
    yield from _failures_and_defaults()
    yield from _scrubs(clone.uid)
    yield from _offsite()
    yield admin, BeginVolumeScrub("shop", "clone", ScrubAction.SCRUB, confirmed=True)
    edited = DamageReport("2", (DamagedFile("/a", 4096, uncertain=True),), count=1, uncertain=1)
    yield node, RecordVolumeTask("a", VolumeTaskStatus(f"scrub-{clone.uid}-92", VolumeTaskState.DONE, damage=edited))
    failure = IngressBackendFailure(
        "shop/site/1", "2", "r", 80, "Protocol", "h2c", 20, 60, ReplicaListeners((1,), (2,))
    )
    yield "node/a", ReportIngress("a", IngressNodeReport(backends=IngressBackendChecks(("3",), (failure,))))
    yield from _people()
    watched = replace(route, monitors=IngressMonitors(("/health",), ("probe",), ("192.0.2.7",), known=False))
    yield admin, PutIngress(s.Metadata("watched", "shop"), watched)
    proxy = IngressProxy("traefik", "edge", True, (IngressRouter(("web",), True),), (LabelledService("a"),), ("edge",))
    routed = replace(route, middlewares=(IngressMiddleware(use="sec"),), proxy=proxy, devices_from=("10.0.0.0/8",))
    yield admin, PutIngress(s.Metadata("watched", "shop"), routed)
    blocked = IngressClosedPort("http", 80, "PortBlocked", "cause", "remedy")
    yield "node/a", ReportIngress("a", IngressNodeReport(closed=(blocked,)))
    yield node, c.ReportNetwork("a", "10.160.0.0/11", host_networks=("10.160.0.0/20",))
    yield from _credentials()
    yield from _generations()
    yield from _platforms_and_webhooks()
    yield from _dated_runs()
    first = Secret(s.Metadata("variables", "shop"), "Opaque", 1, (SecretEntry("a", 1),))
    yield admin, PutSecret(first, SealedData(b"a", b"key"), 1)
    extended = replace(first, version=2, entries=(SecretEntry("a", 1, same_since=1), SecretEntry("b", 1)))
    yield admin, PutSecret(extended, SealedData(b"ab", b"key"), 1)
    yield from _spread_and_platforms()
    yield admin, RecordImport("docker.io/library/a:1", "amd64", f"sha256:{'3' * 64}", f"sha256:{'4' * 64}")
    yield from _saved_apps()
    yield "system/volumes", PruneVolumeRepository("shop", _REPOSITORY, "a")
    pruned = VolumeTaskStatus(f"prune-{_REPOSITORY}-64-138", VolumeTaskState.DONE, size_bytes=1, message="versioned")
    yield node, RecordVolumeTask("a", pruned)
    other = SnapshotDestination("https://s3.example.com", "", "other", "home", "offsite/3")
    yield admin, SetOffsiteTarget(OffsiteTarget(other), (SealedKey(other.secret, "", b"1", 0),), ("offsite/2",))

    # The first entries for these are rejected, because they lack the admission that a policy requires.
    admitted = Admission(policies_revision=42)
    yield system, c.PutWorkload(s.Metadata("map-a-9", "shop"), warm, admission=admitted)
    yield admin, c.PutWorkload(s.Metadata("parts", "shop"), parts, admission=admitted)
    started = m.JobRun(1, 1, started_at_ms=1, phase=m.RunPhase.RUNNING)
    yield system, c.ApplyPlan("shop", "parts", runs=(started,), replicas=(second,), policies_revision=42)
    yield system, c.ApplyPlan("shop", "parts", runs=(run,), policies_revision=42)
    own = s.Volume("data", persistent=s.PersistentVolumeSource(per_replica=s.VolumeTemplate(protection="none")))
    cache = replace(_db("redis:7").spec, ordinals=s.Ordinals(), volumes=(own,))
    yield admin, c.PutWorkload(s.Metadata("redis", "shop"), cache, admission=admitted)


def _spread_and_platforms() -> Iterator[tuple[str, c.Command]]:
    web = replace(_db("web:1"), metadata=s.Metadata("web", "shop"), admission=Admission(policies_revision=42))
    spread = s.Placement(spread=(s.SpreadConstraint("node", 1),))
    yield "user/admin", web
    yield "user/admin", replace(web, spec=replace(web.spec, placement=spread))
    yield "system/images", c.RecordPlatforms("shop", "web", 2, {"linux/arm/v7": "web:1"})


def _saved_apps() -> Iterator[tuple[str, c.Command]]:
    to = SnapshotDestination("https://s3.example.com", "", "backups", "home", "offsite/2")
    yield "user/admin", SetOffsiteTarget(OffsiteTarget(to), (SealedKey(to.secret, "", b"1", 0),))  # 134
    yield "system/volumes", ScheduleVolumeSnapshot("shop", "clone", 60_000)
    yield "system/volumes", BeginVolumeSnapshot("shop", "clone.19700101-0001")
    saved, gone = SavedApp("shop", "shop", 1, 2, 3, "digest"), SavedApp("shop", "old", 1)
    yield "system/offsite", RecordSavedApps(_OFFSITE_SINCE_MS, (saved,), (gone,))


def _platforms_and_webhooks() -> Iterator[tuple[str, c.Command]]:
    yield "system/images", c.RecordPlatforms("shop", "spread", 1, {"linux/arm/v7": "a:1"}, ("spread-aaaaa",))
    yield "user/admin", RecordAppGit("shop", "shop", AppGitState(), AppGitState(build_for={"arch": "arm64"}))
    hook = IngressSpec(rules=(IngressRule("hooks.example", "/git/shop/shop", "Exact"),), git_webhook=True)
    yield "user/admin", PutIngress(s.Metadata("hook", "shop"), hook)


def _failures_and_defaults() -> Iterator[tuple[str, c.Command]]:
    node, system = "node/a", "system/volumes"
    idle = m.VolumeObservation(_DATA, "shop", "data", m.VolumePresence.PRESENT, 2**30, fingerprint=7)
    yield node, c.ReportVolumes("a", (idle,), headroom=m.NodeHeadroom(2**30, ("disk",)), pressure_detail="films")
    for due_at_ms, name in ((60_000, "data.19700101-0001"), (120_000, "data.19700101-0002")):
        yield system, ScheduleVolumeSnapshot("shop", "data", due_at_ms)
        yield system, BeginVolumeSnapshot("shop", name)
        yield node, RecordVolumeTask("a", VolumeTaskStatus(f"capture-{_DATA}-{_FIRST_DEFAULT}", VolumeTaskState.FAILED))
    yield system, DeleteVolumeSnapshot("shop", "data.19700101-0001", notice="no space")
    yield system, AdvanceVolumeStandby("shop", "data", StandbyStep.GIVE_WAY)  # unchanged: it is no standby
    yield node, c.ReportVolumes("a", (replace(idle, presence=m.VolumePresence.FAILED, message="EIO", broken=True),))
    own = s.Volume("data", persistent=s.PersistentVolumeSource(per_replica=s.VolumeTemplate(protection="none")))
    yield "user/admin", replace(put := _db("redis:7"), spec=replace(put.spec, ordinals=s.Ordinals(), volumes=(own,)))
    yield "user/admin", LeaseVolumeRepository("shop", _REPOSITORY, "a")
    start = StartVolumeTransfer("shop", ("data",), TransferKind.FAILOVER, from_node="a", snapshots=("second",))
    yield "user/admin", replace(start, emptied=("cache",))


def _scrubs(uid: str) -> Iterator[tuple[str, c.Command]]:
    """Of the volume `clone`."""
    node, system = "node/a", "system/volumes"
    features = tuple(m.Feature(each, True) for each in (FEATURE, CHECK_FEATURE, SCRUB_FEATURE))
    device = m.DeviceInfo(capacity=s.ResourceAmounts(4000, 2**30), features=features, spec_schema=18)
    yield node, c.ReportNode("a", m.NodeState.READY, "connected", replace(device, owner=m.OwnerTerms(accepting=True)))
    yield "user/admin", PutVolumeSnapshot(s.Metadata("good", "shop"), VolumeSnapshotSpec("clone"))
    yield system, BeginVolumeSnapshot("shop", "good")
    yield node, RecordVolumeTask("a", VolumeTaskStatus(f"capture-{uid}-{_GOOD}", VolumeTaskState.DONE, root="r"))
    yield "user/admin", BeginVolumeScrub("shop", "clone", ScrubAction.SCRUB, urgent=True)
    report = DamageReport("1", (DamagedFile("/a", 4096),), count=1, missing=1)
    scrubbed = VolumeTaskStatus(f"scrub-{uid}-{_GOOD + 2}", VolumeTaskState.RUNNING, "scrubbing", 1, 2)
    yield node, RecordVolumeTask("a", scrubbed)
    yield (
        node,
        RecordVolumeTask("a", replace(scrubbed, state=VolumeTaskState.DONE, size_bytes=2, files=1, damage=report)),
    )
    checked = VolumeTaskStatus(f"check-{uid}-{_GOOD + 2}-{_GOOD}", VolumeTaskState.DONE)
    yield node, RecordVolumeTask("a", replace(checked, repaired=1, damaged_snapshots=(_GOOD,)))
    yield "user/admin", BeginVolumeScrub("shop", "clone", ScrubAction.REPAIR, urgent=True, source="good")
    yield system, FailVolumeScrub("shop", "clone", _GOOD + 6, "node a is Lost")
    yield "user/admin", BeginVolumeScrub("shop", "clone", ScrubAction.ACCEPT, urgent=True)


def _offsite() -> Iterator[tuple[str, c.Command]]:
    admin, system = "user/admin", "system/offsite"
    to = SnapshotDestination("https://s3.example.com", "", "backups", "home", "offsite/1")
    yield admin, SetOffsiteTarget(OffsiteTarget(to, "@daily", 30), (SealedKey(to.secret, "", b"1", 0),), ("offsite/0",))
    yield system, RecordSavedApps(0, (SavedApp("shop", "shop", 1, 2, 3, "digest", "failure"),))  # of an earlier target
    yield system, RecordRepositoryPassword("shop", _REPOSITORY, "one")
    yield system, RecordRepositoryPassword("shop", _REPOSITORY, "two")
    found = ExternalSnapshot(to, "5f" * 16, 7, "ab" * 32, "data", 1000, 4096, 2, 2**30)
    yield admin, ImportVolumeSnapshot(s.Metadata("old", "shop"), found, SealedKey("import/shop/old", "", b"2", 0))
    yield admin, DeleteVolumeSnapshot("shop", "old")
    yield admin, SetOffsiteTarget()


def _people() -> Iterator[tuple[str, c.Command]]:
    admin, key = "user/admin", "A" * 42 + "E="
    yield admin, c.PutUser(m.User("admin", (m.RoleBinding(m.Role.ADMIN, "*"),)))
    yield admin, InviteUser(m.User("ann"), ApiToken("i1", issuer=admin), 2**40)
    yield "anonymous", PutPassword("user/ann", "hash", invitation_id="i1")
    yield "anonymous", CreateApiToken(ApiToken("s1", "user/ann", purpose="session"), 2**40)
    yield "user/ann", PutPassword("user/ann", "other", session_id="s1")
    yield admin, InviteUser(m.User("ann"), ApiToken("i2", issuer=admin), 2**40, reset=True)
    tablet = AccessDevice("tablet", "user/ann", key, apps=("shop/shop",), added_by=admin)
    yield admin, AddAccessDevice(tablet, "10.193.0.0/20", replace=True)
    site = IngressSpec((IngressRule("wiki.example.org", service="wiki"),), login=IngressLogin(("ann",)))
    yield admin, PutIngress(s.Metadata("wiki", "shop"), site, own_names=True)
    yield admin, CloseAccount("oidc/bob")
    yield admin, ReopenAccount("oidc/bob")
    yield admin, CloseAccount("oidc/eve")


def _credentials() -> Iterator[tuple[str, c.Command]]:
    admin, by_laptop = "user/admin", (m.CredentialUse("a" * 16, "user/admin", 5),)
    laptop = MemberCertificate(
        admin, "a" * 64, "root", 2**50, 2**30, description="laptop", created_at_ms=1, used_at_ms=2
    )
    yield admin, RecordCertificates((laptop, replace(laptop, public_key_sha256="b" * 64, made_with=by_laptop)))
    yield admin, CreateApiToken(ApiToken("t1", admin, made_with=by_laptop), 2**40)
    yield admin, c.CreateToken(m.JoinToken("stolen", "*", max_uses=1, expires_at_ms=2**60, made_with=by_laptop))
    yield (
        admin,
        AddAccessDevice(
            AccessDevice("phone", admin, "B" * 42 + "E=", namespaces=("*",), made_with=by_laptop), "10.193.0.0/20"
        ),
    )
    yield admin, PutPassword(admin, "third", made_with=by_laptop)
    desktop = replace(laptop, public_key_sha256="c" * 64)
    yield admin, RevokeCredentials(("a" * 16,), admin, ("b" * 16, "c" * 16), 3, admin, (desktop,), 4000)


def _generations() -> Iterator[tuple[str, c.Command]]:
    node, admin = "node/a", "user/admin"
    yield node, RecordGeneration("a", 5, "one")
    yield node, RecordGeneration("a", 9, "one")
    yield node, RecordGeneration("a", refused=RefusedDevice(True, 5, "192.0.2.1:1", "machine"))
    yield admin, AcceptOlderState("a")
    older = m.VolumeObservation(_DATA, presence=m.VolumePresence.FAILED, message=VOLUME_OLDER, broken=True)
    yield node, c.ReportVolumes("a", (older,))
    yield admin, AcceptOlderState("", "shop", "data")


def _dated_runs() -> Iterator[tuple[str, c.Command]]:
    dag, paused = s.Metadata("sales", "shop"), {"schedule": '1{"paused_by":"system/creation"}'}
    yield "user/admin", PutWorkflow(dag, b"spec", None, GRAPH, first_records=paused)  # 125
    yield "user/admin", PutWorkflow(dag, b"other spec", None, GRAPH, first_records={"schedule": "ignored"})
    row = StoredRun(1, "shop", "sales", 126, 2, "Running", date_ms=9, logical_ms=5, interval_start_ms=5)
    run = RunChange("shop", 1, 0, "sales", 126, changed=PARTS, summary=replace(row, interval_end_ms=9))
    yield "system/workflows", ChangeRuns((RunTransaction((run,)),))


def _db(image: str) -> c.PutWorkload:
    spec = s.WorkloadSpec(s.WorkloadType.SERVICE, 1, containers=(s.Container("db", image),))
    return c.PutWorkload(s.Metadata("db", "shop"), spec)
