"""A dedicated node answers from sealed copies while no coordinator can, and keeps no more than it may."""

import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from cloudless.agent.core.leases import Lease, TimePoint
from cloudless.agent.ingress import tables
from cloudless.agent.offline import systemd_creds
from cloudless.agent.offline.keeper import Keeper, Use
from cloudless.agent.offline.store import SealedStore
from cloudless.agent.supervisor.leases import LeaseTracker
from cloudless.api.v1.control_pb2 import NodeView
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.api.v1.session_pb2 import GetSecretDataResponse
from cloudless.api.v1.types_pb2 import NODE_STATE_READY, Node
from cloudless.core.model import Assignment
from cloudless.core.nodes import offline_boot
from cloudless.ctl.commands.doctor.findings import findings_of
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, PermissionDenied, Unavailable
from cloudless.problems.model import Facts
from cloudless.testing.missing import missing

DB = Use("shop", "db", "web-1")
NOW_MS = 1_800_000_000_000
GOLDEN = Path(__file__).parents[2] / "golden/sealed-1"


class Fabric:
    """The coordinators, and the nodes' seal."""

    def __init__(self, directory):
        self.directory, self.uses, self.refusal = directory, {DB}, ""
        self.online = self.has_quorum = True
        self.revision, self.value, self.fetched, self.machine = 7, b"hunter2", 0, b"A"

    async def secret(self, namespace, name, replica_id):
        if not self.online:
            raise FailedPrecondition("no coordinator", reason="SecretUnavailable")
        if self.revision == 0:
            raise NotFound("deleted", reason="SecretMissing")
        if self.revision < 0:
            raise PermissionDenied("refused", reason="SecretNotAssigned")
        self.fetched += 1
        return GetSecretDataResponse(data={"password": self.value}, version=1, revision=self.revision)

    async def secret_revisions(self, uses):
        if not (self.online and self.has_quorum):
            raise Unavailable("no leader")
        return [self.revision for _ in uses]

    def unseal(self, sealed):
        if not sealed.startswith(self.machine):
            raise OSError(5, "the TPM refuses")
        return sealed[1:]

    def boot(self, *, online):
        self.online = online
        keeper = Keeper(self.directory, "fabric", self)
        keeper.refusal, keeper.uses, keeper.is_connected = lambda: self.refusal, lambda: self.uses, lambda: self.online
        keeper.learn_membership(is_member=True)
        return keeper

    async def offline(self, use=DB):
        """What a replica gets after a reboot without a coordinator."""
        keeper = self.boot(online=False)
        await keeper.sync()
        try:
            return (await keeper.read(*use))["password"]
        except CloudlessError as error:
            return error.reason


@pytest.fixture
def fabric(tmp_path, monkeypatch):
    made = Fabric(tmp_path / "sealed")
    monkeypatch.setattr(systemd_creds, "has_tpm", lambda: False)
    monkeypatch.setattr(systemd_creds, "seal", lambda key, kind: made.machine + key)
    monkeypatch.setattr(systemd_creds, "unseal", made.unseal)
    return made


async def test_only_the_replica_that_had_a_secret_gets_it_offline(fabric):
    keeper = fabric.boot(online=True)
    await keeper.read(*DB)
    await keeper.sync()
    assert (fabric.fetched, keeper.feature.available) == (1, True)
    assert await fabric.offline() == b"hunter2"
    assert await fabric.offline(DB._replace(replica_id="web-2")) == "SecretUnavailable"
    assert not any(b"hunter2" in each.read_bytes() for each in fabric.directory.iterdir())


@pytest.mark.parametrize(
    ("change", "result"),
    [
        ({"revision": 8, "value": b"rotated"}, b"rotated"),
        ({"revision": 0}, "SecretMissing"),
        ({"revision": offline_boot.REFUSED}, "SecretUnavailable"),
        ({"revision": offline_boot.REFUSED, "has_quorum": False}, b"hunter2"),
        ({"uses": set()}, "SecretUnavailable"),
        ({"refusal": None}, b"hunter2"),
    ],
)
async def test_the_copy_follows_the_coordinators(fabric, change, result):
    keeper = fabric.boot(online=True)
    await keeper.sync()  # as after an opt-in: the replica already runs
    vars(fabric).update(change)
    await keeper.sync()
    fabric.uses = {DB}
    assert await fabric.offline() == result


async def test_a_refusal_counts_only_with_a_quorum(fabric):
    await fabric.boot(online=True).sync()
    fabric.revision, fabric.has_quorum = offline_boot.REFUSED, False
    assert await fabric.boot(online=True).read(*DB) == {"password": b"hunter2"}
    fabric.has_quorum = True
    with pytest.raises(PermissionDenied):
        await fabric.boot(online=True).read(*DB)


@pytest.mark.parametrize("event", ["lent", "removed"])
async def test_a_lent_or_removed_node_keeps_nothing(fabric, event):
    keeper = fabric.boot(online=True)
    await keeper.sync()
    assert fabric.directory.exists()
    if event == "lent":
        fabric.refusal = offline_boot.LENT
    else:
        keeper.learn_membership(is_member=False)
    await keeper.sync()
    await keeper.read(*DB)
    assert (fabric.directory.exists(), keeper.feature.available) == (False, False)


async def test_a_key_that_does_not_unseal_stays_until_a_coordinator_is_back(fabric):
    await fabric.boot(online=True).sync()
    fabric.machine = b"B"
    assert await fabric.offline() == "SecretUnavailable"
    fabric.machine = b"A"
    assert await fabric.offline() == b"hunter2"
    fabric.machine = b"B"
    await fabric.boot(online=True).read(*DB)
    assert await fabric.offline() == b"hunter2"


async def test_a_failure_to_seal_stops_no_replica_and_is_reported(fabric, monkeypatch):
    monkeypatch.setattr(systemd_creds, "seal", lambda key, kind: fabric.unseal(b""))
    keeper = fabric.boot(online=True)
    assert await keeper.read(*DB) == {"password": b"hunter2"}
    await keeper.sync()
    assert keeper.feature.detail == offline_boot.FAILED + "the TPM refuses"


async def test_the_tpm_is_used_as_soon_as_it_works(fabric, monkeypatch):
    monkeypatch.setattr(systemd_creds, "has_tpm", lambda: True)
    with monkeypatch.context() as patch:
        patch.setattr(systemd_creds, "seal", lambda key, kind: b"A" + key if kind == "host" else fabric.unseal(b""))
        await (keeper := fabric.boot(online=True)).sync()
    assert keeper.feature.detail == f"{offline_boot.BY_HOST_KEY}{offline_boot.TPM_UNUSED}the TPM refuses"
    await (keeper := fabric.boot(online=True)).sync()
    assert (keeper.feature.detail, fabric.fetched) == (offline_boot.BY_TPM, 1)


async def test_an_ingress_keeps_its_certificates_but_never_older_routes(fabric):
    table = IngressTable(revision=5, enabled=True, routes=[{"id": "open"}], certificates=[{}], user_lists=[{}])
    keeper = fabric.boot(online=True)
    keeper.learn_table(table)
    await keeper.sync()
    sealed = await fabric.boot(online=False).ingress_table()
    assert tables.with_sealed(IngressTable(revision=5), sealed) == table
    newer = IngressTable(revision=6, routes=[{"id": "closed"}])
    assert tables.with_sealed(newer, sealed) == IngressTable(revision=6, routes=[{"id": "closed"}], certificates=[{}])
    keeper.learn_table(IngressTable(revision=7))
    await keeper.sync()
    assert await fabric.boot(online=False).ingress_table() is None


@pytest.mark.parametrize(
    ("dedicated", "term", "is_new", "keeps"),
    [
        (True, "auto", True, True),
        (True, "auto", False, False),
        (True, "sealed", False, True),
        (True, "never", True, False),
        (False, "sealed", True, False),
    ],
)
def test_new_dedicated_nodes_keep_and_existing_ones_opt_in(dedicated, term, is_new, keeps):
    assert keeps != bool(offline_boot.refusal(dedicated=dedicated, keep_secrets=term, is_new=is_new, has_systemd=True))


@pytest.mark.parametrize(("hardware_ms", "waits"), [(0, True), (NOW_MS + 1, False)])
def test_a_device_without_a_clock_does_not_trust_a_fencing_lease_after_a_reboot(hardware_ms, waits):
    clock = SimpleNamespace(now_ms=lambda: NOW_MS)
    lease, fenced = Lease(1, b"", NOW_MS, NOW_MS + 10**9), Assignment(fails_over=True)
    saved = TimePoint(NOW_MS, 500, "first")
    for boot_id, expired in (("first", False), ("second", waits), ("second", waits)):  # the agent restarts too
        tracker = LeaseTracker(clock, boottime=lambda: 1000, boot_id=boot_id, hardware_ms=hardware_ms)
        tracker.resume(lease, saved)
        assert (tracker.expired(fenced), tracker.expired(Assignment())) == (expired, False)
        saved = TimePoint(tracker.now_ms(), 1000, boot_id)
    renewed = replace(lease, issued_at_ms=NOW_MS + 2000)
    assert tracker.worth_saving(renewed, [fenced]) == waits
    tracker.take(renewed)
    assert not tracker.expired(fenced)


async def test_version_1_of_the_store_is_read(fabric):
    shutil.copytree(GOLDEN, fabric.directory)
    assert await fabric.offline() == b"hunter2"


def test_systemd_creds_binds_the_store_to_the_host_key(tmp_path, monkeypatch):
    if not shutil.which("systemd-creds"):
        missing("systemd-creds")
    monkeypatch.setattr(systemd_creds, "has_tpm", lambda: False)
    monkeypatch.setenv("SYSTEMD_CREDENTIAL_SECRET", str(tmp_path / "host-key"))
    first, second = (SealedStore(tmp_path / "sealed", fabric="f") for _ in range(2))
    first.create()
    first.put("large", value := bytes(2 * 2**20))
    second.open()
    assert second.get("large") == value
    (tmp_path / "host-key").unlink()
    with pytest.raises(OSError, match="systemd-creds decrypt: "):
        second.open()


@pytest.mark.parametrize(
    ("available", "detail", "said"),
    [
        (True, offline_boot.BY_TPM, "ok pi: secrets and certificates are sealed with the TPM"),
        (True, offline_boot.BY_HOST_KEY + offline_boot.TPM_UNUSED, "tpm2-tools"),
        (False, offline_boot.NOT_OPTED_IN, "owner set --keep-secrets sealed"),
        (False, offline_boot.FAILED + "no space", "warning cannot keep its secrets: no space"),
        (False, offline_boot.LENT, ""),
    ],
)
def test_doctor_tells_how_each_dedicated_node_boots(available, detail, said):
    feature = {"name": offline_boot.FEATURE, "available": available, "detail": detail}
    node = Node(id="pi", state=NODE_STATE_READY, device={"features": [feature]})
    view = NodeView(node=node, heartbeat_age_ms=-1)
    found = [each for each in findings_of(Facts(now_ms=0, nodes=[view])) if each.check in ("offline boot", "node pi")]
    assert len(found) == bool(said)
    assert said in "".join(f"{each.level} {each.text} {each.remedy}" for each in found)


@pytest.mark.parametrize("is_rootless", [False, True])
def test_root_of_a_user_namespace_is_not_expected_to_seal(monkeypatch, is_rootless):
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("os.path.isdir", lambda path: True)
    monkeypatch.setattr(systemd_creds.host, "is_rootless", lambda: is_rootless)
    assert systemd_creds.is_expected() != is_rootless
