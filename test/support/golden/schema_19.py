"""The golden log of schema 19: its entries set, or make `apply` set, every field that the schema introduced."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.api_tokens.state import ApiToken
from cloudless.coordinator.apps.core.audiences import SetHostAudience
from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.git.state import RecordAppGit
from cloudless.coordinator.apps.updates.state import AdvanceAppUpdate
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.network.acme.state import SetAcmeAgreement
from cloudless.coordinator.network.certificates.state import PutHostCertificate
from cloudless.coordinator.people.accounts.state import CloseAccount, InviteUser
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.volumes.snapshots.checks import BeginSnapshotCheck
from cloudless.core import model as m
from cloudless.core import spec as s
from cloudless.core.access.certificate import ACME, LETS_ENCRYPT, HostCertificate
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import User
from cloudless.core.replacing import replace
from cloudless.exposure.audience import Audience
from cloudless.exposure.hosts import HostAudienceSpec, HostGuard, KnownBypass
from cloudless.exposure.networks import ALL
from cloudless.resources.app.git import AppGitState
from cloudless.resources.app.model import AppRevision
from cloudless.resources.app.updates import AppUpdate, AppUpdateState
from cloudless.resources.ingress.model import IngressSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.golden import offsite_cover
from cloudless.testing.golden.workflow_formats import BATCH_WITH_VIEW


def _differing_files() -> Iterator[tuple[str, c.Command]]:
    node = "node/files"
    yield "user/admin", c.CreateToken(m.JoinToken("files", "*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("files", "files", "key")
    found = m.VolumeObservation("f" * 32, "shop", "config", m.VolumePresence.PRESENT, 2**30)
    yield "user/admin", PutVolume(s.Metadata("config", "shop"), VolumeSpec(2**30))
    yield node, c.ReportVolumes("files", (found,))
    yield node, c.ReportVolumes("files", (replace(found, unapplied_files=("a.yml",), left_files=("b.yml",)),))


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin = "user/admin"
    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.4.0", 19)
    waiting = HostCertificate("shop.example.org", "shop", "web", ACME, problem="ACME is not configured", remedy="agree")
    yield "system/certificates", PutHostCertificate(waiting)
    yield admin, SetAcmeAgreement()  # unchanged
    yield admin, SetAcmeAgreement(LETS_ENCRYPT)
    yield admin, SetAcmeAgreement(LETS_ENCRYPT)  # unchanged
    yield admin, SetAcmeAgreement()
    yield admin, SetAcmeAgreement("https://ca.example.org/directory", "admin@example.org", "root")

    worker = s.BatchWorker("map-a", 7, "items", BATCH_WITH_VIEW)
    warm = s.WorkloadSpec(type=s.WorkloadType.SYSTEM, containers=(s.Container("main", "a"),), batch=worker)
    yield "system/workflows", c.PutWorkload(s.Metadata("map-a-9", "shop"), warm)

    yield admin, c.PutUser(User("ann"))
    yield admin, c.RevokeUser("ann")
    yield admin, CloseAccount("user/ann")
    yield admin, InviteUser(User("ann"), ApiToken("a1", issuer=admin), 60_000, reused_at_ms=1_500)
    factor, key = factors.SecondFactor("user/ann", "f1", 7, ("r1", "r2")), factors.key_name("user/ann")
    yield admin, factors.PutSecondFactor(factor, SealedKey(key, "", b"sealed", 0), session_id="s1")
    yield admin, factors.DeleteSecondFactor("user/ann", session_id="s1")
    yield admin, factors.PutSecondFactor(factor, SealedKey(key, "", b"sealed", 0))
    yield admin, factors.PutSecondFactor(factors.SecondFactor("user/ann", recovery_sha256=("r3", "r4")), replaces="f1")
    yield "anonymous", factors.TrySecondFactor("user/ann", "f1", 8)
    yield "anonymous", factors.TrySecondFactor("user/ann", "f1", 8)  # used up
    yield "anonymous", factors.TrySecondFactor("user/ann", "f1", recovery_sha256="r3")
    yield admin, factors.SetSecondFactorRequirement(required=True)
    yield from _differing_files()
    ada = Audience(("10.0.0.0/8",), True, ("10.1.0.0/16",), ("ada",), ("staff",), "users", "http://sso", "a key", ALL)
    port = KnownBypass("port 80", "/", Audience(networks=(), devices=True), ("data",), agreed=True)
    by_hand = IngressSpec(allow_from=("10.0.0.0/8",))
    guard = HostGuard("shop.example.org", "/", ada, by_hand, True, "shop", "web", ("volume/data",), (port,))
    for namespace in ("shop", "other"):
        yield admin, SetHostAudience(namespace, guard.host, HostAudienceSpec((guard,)), 0, ("shop",))
    yield admin, SetHostAudience("shop", guard.host, expected_revision=0)  # rejected: it exists
    yield admin, SetHostAudience("other", guard.host)
    yield admin, PutApp(s.Metadata("site", "shop"))
    yield admin, AddAppRevision("shop", "site", AppRevision(1, watched_routes=("web",)))
    yield admin, RecordAppGit("shop", "site", AppGitState(), AppGitState(effects=("it opens a port",)))  # refused
    routed = AppUpdateState((AppUpdate(1, watched_routes=("web",)),))
    yield admin, AdvanceAppUpdate("shop", "site", 10**6, routed)
    yield admin, AdvanceAppUpdate("shop", "site", 10**6, AppUpdateState((AppUpdate(2, restores="5f" * 6),)))
    yield from offsite_cover.commands()
    yield admin, BeginSnapshotCheck("shop", "absent", urgent=True)
