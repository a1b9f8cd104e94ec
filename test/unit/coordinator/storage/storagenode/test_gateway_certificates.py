"""A gateway's certificate verifies for its own names with OpenSSL, and passes as nobody else."""

from __future__ import annotations

import contextlib
import ssl

import pytest

from cloudless.agent.storage.gateway_tls import GatewayTls
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.coordinator.storage.holders.certificates import allowed_names
from cloudless.errors import FailedPrecondition, Unauthenticated
from cloudless.identity import tls
from cloudless.identity.csr import make_csr, read_certificate
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.spiffe import COORDINATOR, NODE
from cloudless.testing.identity import Fabric

RESERVED = "coordinator.fabric.example"
DAY_MS = 86_400_000
ASKED = ("s3.example.org", "192.0.2.7", RESERVED, "fabric.example", "API.example.net", "192.0.2.1", "*.example.net")


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, host: str | None) -> None:
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = client.wrap_bio(down, up, server_hostname=host), server.wrap_bio(up, down, server_side=True)
    for side in sides * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert all(side.version() for side in sides)


def names(peer: str) -> list[str]:
    return allowed_names(ASKED, reserved=RESERVED, coordinators=("api.example.net", "192.0.2.1"), peer=peer)


def test_the_certificate_is_valid_for_the_gateways_names_only(tmp_path):
    fabric = Fabric(tmp_path)
    node, gateway, report = (
        fabric.member(NODE, "g"),
        GatewayTls(certificate_file="", key_file=""),
        pb.ConnectStorageRequest(),
    )
    urls = ["https://s3.example.org:1", "https://192.0.2.1:1"]
    gateway.maintain(report, urls, node, fabric.clock.now_ms())
    issued = fabric.ca.sign_server(report.csr_der, node.spiffe_id, 30 * DAY_MS, names("192.0.2.7"))
    gateway.take(issued.chain_pem, fabric.clock.now_ms())
    client = ssl.create_default_context(cadata=node.bundle_pem.decode())
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    for host in ("s3.example.org", "photos.s3.example.org", "192.0.2.7", "127.0.0.1", "localhost"):
        shake_hands(client, gateway.context, host)
    for host in (RESERVED, "api.example.net", "192.0.2.1"):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(client, gateway.context, host)
    assert gateway.usable(urls) == urls[:1]

    def asks(credentials, days):
        again = pb.ConnectStorageRequest()
        gateway.maintain(again, urls, credentials, fabric.clock.now_ms() + days * DAY_MS)
        return bool(again.csr_der)

    assert [asks(node, 1), asks(node, 11), asks(fabric.member(NODE, "g"), 1)] == [False, True, True]


def test_a_gateway_on_a_coordinators_machine_shares_its_hosts_but_never_the_reserved_name():
    for peer in ("192.0.2.1", "::ffff:127.0.0.1"):
        assert {"api.example.net", "192.0.2.1"} <= set(names(peer))
        assert not {RESERVED, "*.fabric.example", "*.example.net"} & set(names(peer))


def test_a_coordinators_wildcard_reserves_the_names_that_it_matches():
    allowed = allowed_names(ASKED, reserved=RESERVED, coordinators=("*.example.net",), peer="192.0.2.7")
    assert "s3.example.org" in allowed
    assert "api.example.net" not in allowed


def test_the_certificate_authenticates_no_member(tmp_path):
    fabric, key = Fabric(tmp_path), new_private_key()
    node = fabric.member(NODE, "g")
    chain = fabric.ca.sign_server(make_csr(key, node.spiffe_id), node.spiffe_id, DAY_MS, ["localhost"]).chain_pem
    with pytest.raises(Unauthenticated):
        read_certificate(chain)
    client = ssl.create_default_context(cadata=node.bundle_pem.decode())
    tls.load_pem(client, chain + key_pem(key))
    with pytest.raises(ssl.SSLCertVerificationError, match="purpose"):
        shake_hands(client, tls.MutualTls.of(fabric.member(COORDINATOR, "c1")).accepting, RESERVED)


def test_the_operators_certificate_is_reloaded_and_a_broken_one_is_not_taken(tmp_path):
    path, members = tmp_path / "own.pem", [Fabric(tmp_path / name).member(COORDINATOR, "c") for name in "ab"]
    with pytest.raises(FailedPrecondition, match=r"own\.pem"):
        GatewayTls(certificate_file=str(path), key_file="")
    path.write_bytes(members[0].chain_pem + members[0].key_pem)
    gateway, report = GatewayTls(certificate_file=str(path), key_file=""), pb.ConnectStorageRequest()
    for content, presented in ((b"half written", 0), (members[1].chain_pem + members[1].key_pem, 1)):
        path.write_bytes(content)
        gateway.maintain(report, ["https://a:1"], members[0], 0)
        shake_hands(
            ssl.create_default_context(cadata=members[presented].bundle_pem.decode()), gateway.context, RESERVED
        )
    assert not report.csr_der
