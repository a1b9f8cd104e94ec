"""Coordinators authenticate to etcd with a user name and a password."""

import asyncio
import subprocess

import grpc
import grpc.aio
import pytest

from cloudless.aio.clock import SystemClock
from cloudless.config import EtcdConfig, StoreConfig
from cloudless.coordinator.core.commands import PutUser
from cloudless.coordinator.etcd.api import rpc_pb2_grpc
from cloudless.coordinator.etcd.client import EtcdClient, put
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import Role, RoleBinding, User
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, Unavailable
from cloudless.testing.fixtures.etcd import running_etcd
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.xdist_group("etcd")
ROOT = "--user=root:of-root"
SOON_S = 30.0


def etcdctl(member, *arguments):
    command = ["etcdctl", f"--endpoints={member.endpoint}", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, env={"ETCDCTL_API": "3"}, check=False)
    assert done.returncode == 0, done.stderr


@pytest.fixture
def etcd(tmp_path):
    """Its user `cloudless` has the rights that docs/cluster.md names, and no others."""
    with running_etcd(tmp_path / "etcd") as (member,):
        etcdctl(member, "user", "add", "root:of-root")
        etcdctl(member, "role", "add", "cloudless")
        etcdctl(member, "role", "grant-permission", "cloudless", "--prefix=true", "readwrite", "/cloudless/")
        etcdctl(member, "user", "add", "cloudless:first")
        etcdctl(member, "user", "grant-role", "cloudless", "cloudless")
        yield member


@pytest.fixture
def config(etcd, tmp_path):
    (tmp_path / "password").write_text("first\n")
    return EtcdConfig(
        endpoints=(etcd.endpoint,), username="cloudless", password_file=tmp_path / "password", lease_ttl_ms=1000
    )


async def until_done(work):
    """Retries `work` until it is no longer refused, and returns its result."""
    return await eventually(work, lambda _: True, timeout_s=SOON_S, poll_s=0.05, retry=(CloudlessError,))


async def test_a_coordinator_works_while_authentication_begins_and_etcd_forgets_its_token(etcd, config, tmp_path):
    store = await Store.open(
        tmp_path / "c1",
        machine=FabricMachine("etcd.test"),
        clock=SystemClock(),
        config=StoreConfig(engine="etcd", etcd=config),
        member="c1",
    )

    async def written(name):
        """Writes with the leader's fencing."""

        async def write():
            term = store.status().term if store.leading else -1
            command = PutUser(User(name, (RoleBinding(Role.VIEWER, "ns"),)))
            return await store.propose(command, actor="user/test", term=term)

        await until_done(write)
        await store.read_barrier()
        assert name in store.snapshot.state.users

    try:
        await written("before")
        await asyncio.to_thread(etcdctl, etcd, "auth", "enable")
        await written("with-a-token")
        await asyncio.to_thread(etcdctl, etcd, ROOT, "role", "add", "another")  # this invalidates every token
        await written("with-a-new-token")
        await asyncio.to_thread(etcd.kill)  # etcd keeps its tokens only in memory
        await asyncio.to_thread(etcd.start)
        await written("after-a-restart")
    finally:
        await store.close()


async def test_wrong_password_is_reported_and_the_file_reloaded(etcd, config, tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.coordinator.etcd.auth._PAUSE_S", 0.1)
    await asyncio.to_thread(etcdctl, etcd, "auth", "enable")
    (tmp_path / "password").write_text("mistaken")
    client = EtcdClient(config)
    try:
        for _ in range(2):  # the second attempt fails without contacting etcd
            with pytest.raises(Unavailable) as refused:
                await client.range(b"/cloudless/a")
            assert refused.value.reason == "EtcdRefused"
            assert "store.etcd.password_file" in refused.value.remedy
            assert "mistaken" not in str(refused.value)
        (tmp_path / "password").write_text("first")
        assert (await until_done(lambda: client.txn([], [put(b"/cloudless/a", b"1")]))).succeeded
        with pytest.raises(Unavailable, match="permission denied"):
            await client.range(b"/others/a")
    finally:
        await client.close()


def test_user_without_a_password_is_rejected(tmp_path):
    for mistaken in ({"username": "cloudless"}, {"username": "cloudless", "password_file": tmp_path / "missing"}):
        with pytest.raises(InvalidArgument) as refused:
            EtcdClient(EtcdConfig(**mistaken))
        assert refused.value.reason == "BadSetting"


async def test_denied_compaction_does_not_switch_the_etcd_endpoint():
    """Newer etcd releases deny compaction when authentication is on. Debian's older release does not."""

    class Newer(rpc_pb2_grpc.KVServicer):
        async def Compact(self, request, context):
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")

    server = grpc.aio.server()
    rpc_pb2_grpc.add_KVServicer_to_server(Newer(), server)
    endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    client = EtcdClient(EtcdConfig(endpoints=(endpoint, "127.0.0.1:1")))
    try:
        with pytest.raises(PermissionDenied):
            await client.compact(5)
        assert client.endpoint == endpoint
    finally:
        await client.close()
        await server.stop(None)
