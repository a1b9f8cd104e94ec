"""Real coordinators get certificates from Pebble, which validates at Knot. There is no ingress node."""

import asyncio
import base64
import json
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.certificates.state import find
from cloudless.coordinator.network.ingress.issuance import renewal_info
from cloudless.coordinator.network.ingress.issuance.acme_client import AcmeClient
from cloudless.coordinator.network.ingress.issuance.dns01 import lookup, solver
from cloudless.coordinator.network.ingress.issuance.dns01.change import Change
from cloudless.coordinator.network.ingress.issuance.failure import AcmeFailure
from cloudless.core.access.certificate import NAMESPACE, HostCertificate
from cloudless.testing.coordinator import running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread
from cloudless.testing.network.knot import running_knot
from cloudless.testing.network.pebble import running_pebble
from cloudless.testing.waiting import eventually

WILDCARD, NAME = "*.example.org", "_acme-challenge.example.org"
RECORDS = (
    "_acme-challenge TXT foreign",
    "* CNAME dynamic.example.net.",
    "_acme-challenge.alias CNAME delegated.challenges",
    "challenges TXT exists",
    "_acme-challenge.far CNAME far.example.net.",
    "_acme-challenge.loop CNAME _acme-challenge.loop",
)


@pytest.fixture
def knot(tmp_path, monkeypatch):
    with running_knot(tmp_path / "knot", *RECORDS) as knot:
        monkeypatch.setattr(lookup, "PORT", knot.port)
        monkeypatch.setattr(lookup, "TIMEOUT_S", 60)
        monkeypatch.setattr("cloudless.host.dns.addresses_of", lambda name: set())
        yield knot


@pytest.fixture
def pebble(tmp_path, knot):
    with running_pebble(tmp_path / "pebble", resolver=knot.address) as pebble:
        yield pebble


def settings(pebble, knot, **changes):
    own = {"dns_domains": {"example.org": "dns"}, "dns_resolvers": (knot.address,), "dns_delay_ms": 0, "retry_ms": 1000}
    return pebble.settings | {f"acme__{name}": value for name, value in (own | changes).items()}


async def put_secret(c, tmp_path, options):
    (tmp_path / "dns.env").write_text("".join(f"{name}={value}\n" for name, value in options.items()))
    command = ("secret", "create", "generic", "dns", "-n", NAMESPACE, "--from-env-file", str(tmp_path / "dns.env"))
    outcome = await in_thread(c.admin_context, *command)
    assert outcome.code == 0, outcome.err


async def apply(c, *hosts, namespace="default"):
    spec = {"rules": [{"host": host, "service": "web"} for host in hosts], "tls": [{"issuer": "acme"}]}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Ingress", "metadata": {"name": "web"}, "spec": spec}
    return await in_thread(c.admin_context, "apply", "-n", namespace, "-f", "-", stdin=json.dumps(manifest))


def chain_of(c, host):
    served = serving.certificates(c.state, Envelope.of(c.coordinator.keyring))
    return next((chain for hosts, chain, _ in served if host in hosts), None)


def error_of(c, host):
    return serving.status_of(c.state, "default", host, now_ms=c.store.now_ms()).last_error


async def issued(c, pebble, host, *, instead_of=None):
    await eventually(
        lambda: chain_of(c, host),
        lambda seen: seen not in (None, instead_of),
        what=f"the certificate of {host}",
        timeout_s=120,
    )
    leaf, *others = x509.load_pem_x509_certificates(chain_of(c, host))
    roots = Store(x509.load_pem_x509_certificates(pebble.root_pem().encode()))
    PolicyBuilder().store(roots).build_server_verifier(x509.DNSName(host.replace("*", "any"))).verify(leaf, others)
    await eventually(lambda: not find(c.state, host).dns_records, what="the removal of its record", timeout_s=120)
    return chain_of(c, host)


@pytest.mark.soak
async def test_a_wildcard_and_its_apex_are_issued_and_renewed(tmp_path, knot, pebble, monkeypatch):
    due = set()  # Debian's Pebble has no renewal information
    monkeypatch.setattr(
        AcmeClient, "renewal", lambda _, id: renewal_info.RenewalInfo((1, 2) if id in due else None, 500)
    )
    hosts = (WILDCARD, "example.org", "alias.example.org", "under-a-wildcard-alias.example.org")
    async with running_coordinator(tmp_path, **settings(pebble, knot)) as c:
        assert (await apply(c, *hosts, "*.example.net")).code == 0
        await eventually(
            lambda: error_of(c, WILDCARD),
            lambda seen: "does not exist" in seen,
            what="the missing secret",
            timeout_s=120,
        )
        await put_secret(c, tmp_path, knot.options)
        first, *_ = [await issued(c, pebble, host) for host in hosts]
        assert "needs a DNS-01 challenge" in error_of(c, "*.example.net")
        for host in (WILDCARD, "other.example.org", "example.org"):
            assert "another namespace" in (await apply(c, host, namespace="tenant")).err

        due.add(renewal_info.certificate_id(first))
        await issued(c, pebble, WILDCARD, instead_of=first)
        assert (knot.values(NAME), knot.values("delegated.challenges.example.org")) == (["foreign"], [])


@pytest.mark.soak
async def test_a_wrong_key_is_reported_and_its_correction_resumes_the_order_despite_split_dns(tmp_path, knot, pebble):
    wrong = base64.b64encode(b"wrong" * 4).decode()
    with running_knot(tmp_path / "internal", "ns2 A 127.0.0.2", "@ NS ns2", host="127.0.0.2", port=knot.port) as view:
        changed = settings(pebble, view, retry_ms=3_600_000, dns_timeout_ms=300)
        async with running_coordinator(tmp_path, **changed) as c:
            await put_secret(c, tmp_path, knot.options | {"tsig_secret": wrong})
            await apply(c, WILDCARD)
            await eventually(lambda: error_of(c, WILDCARD), what="the failure", timeout_s=120)
            described = (await in_thread(c.admin_context, "describe", "ingress", "web")).out
            assert f"cannot create the TXT record {NAME}: PeerBadSignature" in described
            assert wrong not in described
            await put_secret(c, tmp_path, knot.options)
            await issued(c, pebble, WILDCARD)
            assert pebble.orders == 1


@pytest.mark.parametrize("deleted", [False, True])
@pytest.mark.soak
async def test_a_new_leader_takes_over_a_record_that_was_never_confirmed(tmp_path, knot, pebble, monkeypatch, deleted):
    run_updater, resume = solver.run_updater, asyncio.Event()

    async def stalls(change):
        cause = await run_updater(change)
        await resume.wait()
        return cause

    monkeypatch.setattr(solver, "run_updater", stalls)
    async with running_coordinators(tmp_path, 3, **settings(pebble, knot)) as cluster:
        c = await cluster.leader()
        await put_secret(c, tmp_path, knot.options)
        await apply(c, WILDCARD)
        await eventually(lambda: len(knot.values(NAME)), lambda count: count == 2, what="the record", timeout_s=120)
        if deleted:
            assert (await in_thread(c.admin_context, "delete", "ingress", "web")).code == 0
        await cluster.kill((await cluster.leader()).config.id)
        c = await cluster.leader()
        resume.set()
        if not deleted:
            await issued(c, pebble, WILDCARD)
        await eventually(lambda: knot.values(NAME), lambda seen: seen == ["foreign"], what="the removal", timeout_s=120)
        await eventually(
            lambda: len(c.state.table(HostCertificate)),
            lambda count: count == (not deleted),
            what="the host's record",
            timeout_s=120,
        )


@pytest.mark.soak
async def test_a_provider_with_one_value_gets_one_challenge_at_a_time(tmp_path, knot, pebble, monkeypatch):
    run_updater, adds = solver.run_updater, []
    monkeypatch.setattr(solver, "run_updater", lambda change: adds.append(change.add) or run_updater(change))
    monkeypatch.setattr(solver, "_ONE_VALUE", ("rfc2136",))
    monkeypatch.setattr("cloudless.coordinator.network.ingress.issuance.controller._DNS_POLL_MS", 200)
    async with running_coordinator(tmp_path, **settings(pebble, knot)) as c:
        await put_secret(c, tmp_path, knot.options)
        await apply(c, WILDCARD, "example.org")
        for host in (WILDCARD, "example.org"):
            await issued(c, pebble, host)
        assert adds[:4] == [True, False, True, False]


async def test_delegation_is_followed_into_another_zone(knot):
    dns = lookup.Lookup([knot.address])
    assert await dns.record_name("*.far.example.org") == "far.example.net"
    assert await dns.zone("far.example.net") == "example.net"
    with pytest.raises(AcmeFailure, match="loop"):
        await dns.record_name("loop.example.org")


async def test_a_record_is_visible_once_every_name_server_has_it(tmp_path, knot):
    with running_knot(tmp_path / "second", "ns2 A 127.0.0.2", "@ NS ns2", host="127.0.0.2", port=knot.port) as second:
        dns = lookup.Lookup([second.address])
        for server in (second, knot):
            assert not await dns.is_visible(NAME, "-value")
            assert await solver.run_updater(Change(True, NAME, "-value", [NAME, "example.org"], server.options)) == ""
        assert await dns.is_visible(NAME, "-value")


@pytest.mark.soak
async def test_a_wildcard_is_renewed_after_two_thirds_of_its_lifetime(tmp_path, knot):
    with running_pebble(tmp_path / "pebble", resolver=knot.address, lifetime_s=45) as pebble:
        async with running_coordinator(tmp_path, **settings(pebble, knot)) as c:
            await put_secret(c, tmp_path, knot.options)
            await apply(c, WILDCARD)
            await issued(c, pebble, WILDCARD, instead_of=await issued(c, pebble, WILDCARD))


@pytest.mark.soak
async def test_pebbles_renewal_information_brings_the_renewal_forward(tmp_path, knot, monkeypatch):
    monkeypatch.setattr(renewal_info, "_INTERVAL_MS_MAX", 500)
    with running_pebble(tmp_path / "pebble", resolver=knot.address, with_ari=True) as pebble:
        async with running_coordinator(tmp_path, **settings(pebble, knot)) as c:
            await put_secret(c, tmp_path, knot.options)
            await apply(c, WILDCARD)
            first = await issued(c, pebble, WILDCARD)
            await eventually(
                lambda: find(c.state, WILDCARD).stored.issued_at_ms, what="the usual window", timeout_s=120
            )
            assert 58 < (find(c.state, WILDCARD).stored.renew_at_ms - c.store.now_ms()) / 86_400_000 < 62
            pebble.suggest_renewal(first, *(datetime.now(UTC) - timedelta(hours=hours) for hours in (2, 1)))
            await issued(c, pebble, WILDCARD, instead_of=first)
            assert (pebble.orders, pebble.logged("marked as replaced")) == (2, 1)
