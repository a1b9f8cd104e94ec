"""Matching, validation, ownership and passwords."""

import itertools
import shutil
import subprocess

import pytest

from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.coordinator.access.core.policy.domains import Domains
from cloudless.coordinator.network.ingress.ownership import check_claim
from cloudless.coordinator.network.ingress.reports import report_of
from cloudless.coordinator.network.ingress.shares import check_shares
from cloudless.coordinator.network.ingress.table import parts_of, routes_message
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, ResourceExhausted
from cloudless.host import dns
from cloudless.resources.ingress import passwords
from cloudless.resources.ingress.hosts import tls_of
from cloudless.resources.ingress.matching import match
from cloudless.resources.ingress.model import (
    Ingress,
    IngressBackend,
    IngressBasicAuth,
    IngressRule,
    IngressSpec,
    IngressTls,
)
from cloudless.resources.ingress.validation import validate_ingress
from cloudless.testing.missing import missing
from cloudless.testing.network.ingress_cases import CASES, SPECS

BCRYPT = "$2y$05$" + "a" * 53


def spec_of(host="a.test", *, options=None, **rule):
    return IngressSpec((IngressRule(host, **{"service": "web", **rule}),), **(options or {}))


def problems(spec):
    return [str(each) for each in validate_ingress(Metadata("a", "default"), spec)]


def test_the_rules_of_kubernetes_hold_in_any_order():
    assert not any(map(problems, SPECS.values()))
    for step in (1, -1):
        specs = {("default", name): IngressSpec(s.rules[::step], s.default_backend) for name, s in SPECS.items()}
        routes = routes_message(specs)
        assert [(*case[:2], getattr(match(routes, *case[:2]), "service", None)) for case in CASES] == CASES


def test_a_default_backend_without_rules_gets_every_unnamed_host():
    routes = routes_message({("a", "a"): spec_of(path="/x"), ("b", "b"): IngressSpec((), IngressBackend("rest"))})
    assert match(routes, "b.test", "/any").service == "rest"
    assert match(routes, "a.test", "/any") is None


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        *((spec_of(host), "capital letters or a final dot") for host in ("A.test", "a.test.")),
        *((spec_of(host), "not a host name") for host in ("a.test:80", "a..test", "a.test\n", "-a.test", "a b")),
        *((spec_of(host), "not a wildcard") for host in ("*", "a.*.test", "*a.test", "*.*.test")),
        *((spec_of(path=path), "not a URL path") for path in ("a", "/a b", "/a?b", "/a\n", "/%61", "/%2F", '/"', "/é")),
        *((spec_of(path=path), "segment") for path in ("/a//b", "/a/../b", "/.")),
        *((spec_of(port=port), "not a port") for port in ("0", "080", "65536", "Http", "1" * 5000)),
        (spec_of("bücher.example.org"), "Punycode"),
        (spec_of("192.0.2.1"), "an address"),
        (spec_of("*.org"), "top-level"),
        (spec_of("a." * 130 + "test"), "at most 253"),
        (spec_of(path="/" + "a" * 512), "at most 512"),
        (spec_of(path_type="prefix"), "not a path type"),
        (spec_of(path="/a", strip_prefix="/b"), "does not start with"),
        (spec_of(service=""), "no service"),
        (spec_of(protocol="fastcgi"), "not a protocol"),
        (IngressSpec(), "needs rules"),
        (IngressSpec(tuple(IngressRule(path=path, service="a") for path in ("/a", "/a/"))), "same host and path"),
        (IngressSpec((IngressRule(service="a"),) * 1001), "at most 1000"),
        (spec_of(options={"tls": (IngressTls(issuer="acme"),)}), "a private name"),
        (spec_of(options={"tls": (IngressTls(("b.test",)),)}), "no rule has the host"),
        (spec_of(options={"tls": (IngressTls(issuer="acme", secret="s"),)}), "both"),
        (spec_of(options={"tls": (IngressTls(issuer="none"),), "redirect_to_https": True}), "no certificate"),
        (spec_of(options={"basic_auth": IngressBasicAuth()}), "not the name of a secret"),
        (spec_of(options={"basic_auth": IngressBasicAuth("s", 'a"\r\n')}), "realm"),
        (spec_of(options={"allow_from": ("10.0.0.0/33",)}), "not an address"),
        (spec_of(options={"timeout_ms": -1}), "out of range"),
    ],
)
def test_invalid_specs(spec, said):
    (problem,) = problems(spec)
    assert said in problem


@pytest.mark.parametrize(
    ("host", "issuer"),
    [
        *((host, "fabric") for host in ("nas", "a.local", "a.internal", "a.home.arpa", "a.localhost", "*.a.test")),
        *((host, "acme") for host in ("example.org", "local.example.org", "a.contest", "xn--bcher-kva.org")),
        *((host, "none") for host in ("", "*.example.org")),
    ],
)
def test_the_default_issuer_follows_from_the_name(host, issuer):
    assert not problems(spec_of(host))
    assert tls_of(spec_of(host))[host].issuer == issuer


def test_two_namespaces_never_compete_for_a_name():
    specs = {host: spec_of(host) for host in ("", "o.test", "a.o.test", "*.o.test", "b.a.o.test", "*.a.o.test", "nas")}
    specs["default"] = IngressSpec((), IngressBackend("web"))
    rivals = [{"", "default"}, {"a.o.test", "*.o.test"}, {"b.a.o.test", "*.a.o.test"}]
    for first, second in itertools.product(specs, repeat=2):
        held = {("owner", "x"): Ingress(Metadata("x", "owner"), specs[first])}
        check_claim(held, ("owner", "x"), specs[second])
        if first == second or {first, second} in rivals:
            with pytest.raises(AlreadyExists, match="another namespace") as refused:
                check_claim(held, ("other", "x"), specs[second])
            assert "owner" not in refused.value.message
        else:
            check_claim(held, ("other", "x"), specs[second])


def test_an_open_route_cannot_double_a_protected_one():
    held = {("a", "x"): Ingress(Metadata("x", "a"), spec_of(path="/admin"))}
    check_claim(held, ("a", "y"), spec_of(path="/"))
    with pytest.raises(AlreadyExists, match="ingress x already has the path /admin"):
        check_claim(held, ("a", "y"), spec_of(path="/admin/"))


@pytest.mark.parametrize("password", ["a", "correct horse", "x" * 32, "ü" * 70])
def test_password_hashes_agree_with_openssl(password):
    if not shutil.which("openssl"):
        missing("openssl")
    hashed = passwords.users_of({"username": b"al\n", "password": password.encode() + b"\n"}, seed="s")["al"]
    salt = hashed.removeprefix("$5$").rpartition("$")[0]
    command = ["openssl", "passwd", "-5", "-salt", salt, "-stdin"]
    assert (
        subprocess.run(command, input=password.encode(), capture_output=True, check=True).stdout.decode().strip()
        == hashed
    )
    assert not passwords.hash_problem(hashed)


def test_an_htpasswd_file_may_have_comments():
    text = f"# users\r\nal:{BCRYPT}:comment\r\n\nbo@example.org:{BCRYPT}"
    assert passwords.users_of({"auth": text.encode()}, seed="") == {"al": BCRYPT, "bo@example.org": BCRYPT}


@pytest.mark.parametrize(
    "values",
    [
        {},
        {"username": b"al", "password": b""},
        {"username": b"a l", "password": b"hunter2"},
        *({"auth": text.encode()} for text in ("", "al:hunter2", "hunter2", f"a l:{BCRYPT}", f"al:{BCRYPT} x")),
        {"users": f"al:{BCRYPT.replace('05', '31')}".encode()},
    ],
)
def test_bad_users_are_refused_without_quoting_them(values):
    with pytest.raises(passwords.BadUsers) as refused:
        passwords.users_of(values, seed="")
    assert "hunter2" not in str(refused.value)


def test_a_large_table_is_sent_in_parts_that_add_up():
    table = pb.IngressTable(enabled=True, routes=[{"id": "r"}], certificates=[{"key_pem": "k" * 5000}] * 1000)
    parts, whole = parts_of(table, 7), pb.IngressTable()
    for part in parts:
        whole.MergeFrom(part)
    assert [part.more for part in parts] == [True] * 4 + [False]
    assert (whole.routes, whole.certificates, whole.revision) == (table.routes, table.certificates, 7)


def test_a_report_is_bounded_and_cleaned():
    addresses = [":80", "[::]:81", "[2001:db8::1]:80", "vps.example.org:80", "a b:80", "a:0", "a"]
    rejected = [{"id": str(n), "message": "x" * 999} for n in range(999)]
    sent = pb.IngressReport(addresses=addresses, reason="Ready", message="a\x1b[2Jb", rejected=rejected)
    report = report_of("n", sent, seen_at="192.0.2.7").report
    assert report.addresses == ("192.0.2.7:80", "192.0.2.7:81", "[2001:db8::1]:80", "vps.example.org:80")
    assert (report.reason, report.message) == ("ProxyFailed", "a [2Jb")
    assert (len(report.rejected), len(report.rejected["0"])) == (256, 300)


def test_names_that_resolve_elsewhere(monkeypatch):
    ours = "192.0.2.1"
    known = {ours: {ours}, "ok": {ours, "2001:db8::1"}, "stray": {ours, "192.0.2.9"}, "six": {"2001:db8::1"}}
    monkeypatch.setattr(dns, "addresses_of", lambda name: known.get(name, set()))
    monkeypatch.setattr(dns, "TIMEOUT_S", 60)
    assert dns.misdirected(["ok", "stray", "six", "none", "*.a", "a.localhost"], [f"{ours}:80"]) == {
        "stray": f"stray resolves to 192.0.2.9, but ingress nodes answer at {ours}",
        "six": f"six resolves to 2001:db8::1, but ingress nodes answer at {ours}",
        "none": "none does not resolve on this machine",
    }


@pytest.mark.parametrize(
    ("domain", "host", "contained", "overlaps"),
    [
        ("a.org", "a.org", True, True),
        ("a.org", "x.y.a.org", True, True),
        ("a.org", "*.a.org", True, True),
        ("a.org", "xa.org", False, False),
        ("a.org", "a.org.b.org", False, False),
        ("a.org", "", False, True),
        ("x.a.org", "*.a.org", False, True),
        ("x.y.a.org", "*.a.org", False, False),
        ("*.a.org", "a.org", False, False),
        ("*.a.org", "*.a.org", True, True),
        ("*.x.a.org", "*.a.org", False, False),
        ("*", "", True, True),
    ],
)
def test_which_hosts_are_in_a_domain(domain, host, contained, overlaps):
    assert (Domains([domain]).contain(host), Domains([domain]).overlap(host)) == (contained, overlaps)


@pytest.mark.parametrize(("issuer", "ingresses", "pool"), [("none", 15, "rules"), ("fabric", 3, "certificates")])
def test_a_namespace_leaves_rules_and_certificates_for_the_others(issuer, ingresses, pool):
    def large(name):
        return IngressSpec(
            tuple(IngressRule(f"h{n}.{name}.test") for n in range(1000)), tls=(IngressTls(issuer=issuer),)
        )

    specs = {("greedy", f"i{n}"): large(f"i{n}") for n in range(ingresses)}
    with pytest.raises(ResourceExhausted, match=f"{pool} and may add 0, not 1"):
        check_shares(specs, ("greedy", "more"), spec_of())
    check_shares(specs, ("other", "web"), spec_of())
    specs["greedy", "from-before"] = large("from-before")
    check_shares(specs, ("greedy", "i0"), large("renamed"))
