"""etcd with TLS and users of its own: certificates are renewed while the coordinators run."""

import asyncio
import datetime
import ipaddress
import socket

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from cloudless.config import EtcdConfig
from cloudless.coordinator.etcd.client import EtcdClient, put
from cloudless.errors import Unavailable
from cloudless.testing.fixtures.etcd import running_etcd
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.xdist_group("etcd")
DAY = datetime.timedelta(days=1)


class Authority:
    """A CA for local processes, which writes certificates to a directory."""

    def __init__(self, directory):
        self.directory = directory
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "etcd's authority")])
        self._write("ca", self.name, self.key, until=DAY, ca=True)

    def issue(self, file, name, *, until=DAY):
        """Writes FILE.pem and FILE.key. `until` is relative to now."""
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self._write(file, subject, ec.generate_private_key(ec.SECP256R1()), until=until)

    def _write(self, file, subject, key, *, until, ca=False):
        now = datetime.datetime.now(datetime.UTC)
        here = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
        certificate = (
            x509.CertificateBuilder(self.name, subject, key.public_key(), x509.random_serial_number())
            .not_valid_before(now - 2 * DAY)
            .not_valid_after(now + until)
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
            .add_extension(here, critical=False)
            .sign(self.key, hashes.SHA256())
        )
        pem = key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        (self.directory / f"{file}.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
        (self.directory / f"{file}.key").write_bytes(pem)


async def test_a_renewed_certificate_is_used_without_a_restart(tmp_path):
    authority = Authority(tmp_path)
    authority.issue("server", "etcd")
    authority.issue("client", "cloudless")
    with running_etcd(tmp_path / "own", tls=tmp_path) as (etcd,):
        client = EtcdClient(
            EtcdConfig(
                endpoints=(etcd.tls_endpoint,),
                ca_file=tmp_path / "ca.pem",
                cert_file=tmp_path / "client.pem",
                key_file=tmp_path / "client.key",
            )
        )

        async def answered():
            return await eventually(lambda: client.txn([], [put(b"/a", b"1")]), lambda _: True, retry=(Unavailable,))

        watching = asyncio.create_task(anext(client.watch(b"/a", from_revision=1)))
        try:
            await answered()
            await watching
            # The connection's certificate expires and etcd restarts. A new CA simulates this quickly.
            other = Authority(tmp_path)
            other.issue("server", "etcd")
            await asyncio.to_thread(etcd.kill)
            await asyncio.to_thread(etcd.start)
            await asyncio.to_thread(etcd.wait_ready)
            with pytest.raises(Unavailable) as refused:
                await client.range(b"/a")
            assert "certificate" in refused.value.remedy
            other.issue("client", "cloudless")
            assert (await answered()).succeeded
        finally:
            watching.cancel()
            await client.close()


async def test_watch_leaves_a_member_that_fails_another_call(tmp_path):
    with running_etcd(tmp_path) as (etcd,):
        client = EtcdClient(EtcdConfig(endpoints=(etcd.endpoint, etcd.endpoint)))
        try:
            watch = client.watch(b"/a", from_revision=1)
            assert (await anext(watch)).created
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.sleep(0)
            client._avoid(etcd.endpoint)
            async with asyncio.timeout(10):
                with pytest.raises(Unavailable):
                    await waiting

            watch = client.watch(b"/a", from_revision=1)
            assert (await anext(watch)).created
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.sleep(0)
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
        finally:
            await client.close()


async def test_connecting_watch_ends_when_its_endpoint_is_abandoned():
    """Otherwise this coordinator would stop following the log."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f"127.0.0.1:{silent.getsockname()[1]}"
        client = EtcdClient(EtcdConfig(endpoints=(endpoint, endpoint)))
        waiting = asyncio.ensure_future(anext(client.watch(b"/a", from_revision=1)))
        try:
            await asyncio.sleep(0)
            client._avoid(endpoint)
            async with asyncio.timeout(10):
                with pytest.raises(Unavailable):
                    await waiting
        finally:
            waiting.cancel()
            await client.close()
