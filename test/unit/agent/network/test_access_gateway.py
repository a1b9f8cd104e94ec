"""A gateway's saved table, its DNS answers, and its advice for other firewalls."""

from __future__ import annotations

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from cloudless.agent.access import devices, names, wireguard
from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import ServiceResolver
from cloudless.agent.network.firewall import diagnosis
from cloudless.agent.network.firewall.rule_evaluation import BaseChain, Ruleset
from cloudless.api.v1.access_pb2 import AccessTable
from cloudless.core.service import CatalogueService
from cloudless.errors import FailedPrecondition

GOLDEN = Path(__file__).parents[3] / "golden/access-table-1"
KEY, PHONE = "B" * 42 + "A=", "10.193.0.2"
TABLE = AccessTable(
    network="10.193.0.0/20",
    peers=[
        {"public_key": KEY, "address": PHONE, "namespaces": ["photos"], "expires_at_ms": 2000},
        {"public_key": KEY, "address": "192.168.1.2", "namespaces": ["*"]},
        {"public_key": "no key", "address": "10.193.0.3", "namespaces": ["*"]},
    ],
    hosts={"*.home.test": "photos", "www.home.test": "", "books.test": "books"},
)


def test_only_valid_devices_are_admitted_until_they_expire():
    assert list(devices.admitted(TABLE, now_ms=1999).by_address) == [PHONE]
    assert not devices.admitted(TABLE, now_ms=2000).by_address


def test_only_an_intact_table_of_this_fabric_is_loaded(tmp_path):
    assert devices.load(GOLDEN, fabric="ab" * 32) == TABLE
    assert devices.load(GOLDEN, fabric="cd" * 32) is None
    (tmp_path / "cut").write_bytes(GOLDEN.read_bytes()[:-1])
    assert devices.load(tmp_path / "cut", fabric="ab" * 32) is None


def test_the_key_is_private_and_is_never_replaced(tmp_path):
    path = tmp_path / "key"
    assert wireguard.private_key(path) == wireguard.private_key(path)
    assert path.stat().st_mode & 0o077 == 0
    path.write_bytes(b"\xff")
    with pytest.raises(FailedPrecondition, match="not a WireGuard key"):
        wireguard.private_key(path)


@pytest.mark.parametrize(
    ("source", "name", "kind", "expected"),
    [
        (PHONE, "web.photos.svc.cloudless", dns.A, (dns.NO_ERROR, {"10.192.0.1"})),
        (PHONE, "web.books.svc.cloudless", dns.A, (dns.NO_SUCH_NAME, set())),
        (PHONE, "web.books.svc.cluster.local", dns.A, (dns.NO_SUCH_NAME, set())),
        (PHONE, "Album.home.test", dns.A, (dns.NO_ERROR, {"10.193.0.1"})),
        (PHONE, "album.home.test", dns.AAAA, (dns.NO_ERROR, set())),
        (PHONE, "www.home.test", dns.A, None),
        (PHONE, "books.test", dns.A, None),
        (PHONE, "2.0.192.10.in-addr.arpa", dns.PTR, None),
        ("10.193.0.3", "example.org", dns.A, (dns.REFUSED, set())),
    ],
)
def test_a_device_resolves_only_the_names_of_its_namespaces(source, name, kind, expected):
    known = (CatalogueService("photos", "web", "10.192.0.1"), CatalogueService("books", "web", "10.192.0.2"))
    services = ServiceResolver({each.key: each for each in known})
    services.renew(IPv4Network("10.192.0.0/16"))
    query = dns.read_query(dns.question(name.split("."), kind))
    found = names.answer(devices.admitted(TABLE, now_ms=0), services, query, source, 512)
    assert (found and (dns.read_upstream(found).code, dns.read_addresses(found)[1])) == expected


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("album.photos.svc.cloudless", {"10.192.0.1"}),
        ("diary.photos.svc.cloudless", set()),
        ("album.books.svc.cloudless", set()),
        ("album.test", {"10.193.0.1"}),
        ("diary.test", None),
    ],
)
def test_a_device_of_one_app_resolves_only_its_names(name, expected):
    peer = {"public_key": KEY, "address": PHONE, "services": ["photos/album"], "hosts": ["album.test"]}
    table = AccessTable(network=TABLE.network, peers=[peer], hosts={"album.test": "photos", "diary.test": "photos"})
    keys = (("photos", "album"), ("photos", "diary"), ("books", "album"))
    services = ServiceResolver({key: CatalogueService(*key, f"10.192.0.{at}") for at, key in enumerate(keys, 1)})
    services.renew(IPv4Network("10.192.0.0/16"))
    query = dns.read_query(dns.question(name.split("."), dns.A))
    found = names.answer(devices.admitted(table, now_ms=0), services, query, PHONE, 512)
    assert (found and dns.read_addresses(found)[1]) == expected


def test_the_advice_for_firewalld_opens_the_port_without_trusting_the_uplink():
    closed = Ruleset("nft", "inet firewalld", (BaseChain("filter_INPUT", "input", True),), {"filter_INPUT": []})
    (block,) = diagnosis.blockages([closed], list(diagnosis.device_flows("cl0", uplink="eth0", port=51820)))
    assert block.command.split(" && ") == [
        "firewall-cmd --permanent --zone=trusted --change-interface=cl0-w",
        "firewall-cmd --permanent --add-port=51820/udp",
        "firewall-cmd --reload",
    ]
