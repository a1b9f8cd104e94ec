"""Kubernetes' Ingress and Traefik's labels route as they did, and never lose a protection silently."""

from __future__ import annotations

import pytest
import yaml

from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.manifest import Source, parse
from cloudless.resources.ingress.hosts import tls_of
from cloudless.resources.ingress.matching import match
from cloudless.resources.ingress.model import TIMEOUT_MS_NONE, IngressBasicAuth

NGINX = "nginx.ingress.kubernetes.io/"
HASH = "$apr1$12345678$" + "a" * 22
USERS = f"al:{HASH}".replace("$", "$$")
HOST = "routers.r.rule=Host(`a.test`)"


def read(*documents, name="k.yaml"):
    return parse([Source(name, yaml.safe_dump_all(documents, sort_keys=False))])


def of_kind(parsed, kind="Ingress"):
    assert parsed.problems == ()
    return [each for each in parsed.documents if each.kind.name == kind]


def route(parsed, host, path="/"):
    return match(routes_message({each.key: each.spec for each in of_kind(parsed)}), host, path)


def said(problems):
    return "\n".join(map(str, problems))


def backend(name="web", **port):
    return {"service": {"name": name, "port": port or {"number": 80}}}


def rule(host="a.example.org", path="/", path_type="Prefix", **port):
    return {"host": host, "http": {"paths": [{"path": path, "pathType": path_type, "backend": backend(**port)}]}}


def ingress(annotations=None, name="web", **spec):
    metadata = {"name": name, "annotations": annotations or {}}
    spec = {"rules": [rule()], **spec}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}


def compose(*labels, more=None, **fields):
    listed = [label if label.startswith("traefik.") else f"traefik.http.{label}" for label in labels]
    web = {"image": "web:1", "expose": [80], "labels": listed, **fields}
    return read({"name": "p", "services": {"web": web, **(more or {})}}, name="compose.yaml")


def test_rules_and_a_default_backend():
    rules = [
        rule(path="/a", path_type="Exact"),
        rule("*.example.com", "/b", "ImplementationSpecific"),
        {"host": "bare"},
    ]
    parsed = read(ingress(rules=rules, defaultBackend=backend("rest", number=81)))
    requests = [("a.example.org", "/a"), ("a.example.org", "/a/"), ("x.example.com", "/bc"), ("bare", "/"), ("z", "/")]
    assert [route(parsed, *each).service for each in requests] == ["web", "rest", "web", "rest", "rest"]
    assert {each.issuer for each in tls_of(of_kind(parsed)[0].spec).values()} == {"none"}


def test_protected_routes_are_applied_first():
    guarded = ingress({NGINX + "allowlist-source-range": "10.0.0.0/8"}, "x", rules=[rule(path="/admin")])
    assert [each.metadata.name for each in of_kind(read(ingress(), guarded))] == ["x", "web"]


def test_unknown_hosts_do_not_bypass_a_protected_route():
    guarded = ingress({NGINX + "allowlist-source-range": "10.0.0.0/8"}, "admin", rules=[rule(path="/admin")])
    assert route(read(guarded, ingress(defaultBackend=backend())), "unknown", "/admin") is None


@pytest.mark.parametrize(
    ("annotations", "issuers"),
    [({}, ["secret", "secret", "none"]), ({"cert-manager.io/cluster-issuer": "le"}, ["acme", "secret", "none"])],
)
def test_tls(annotations, issuers):
    rules = [rule(), rule("*.example.org"), rule("")]
    (made,) = of_kind(read(ingress(annotations, rules=rules, tls=[{"hosts": ["*.example.org"], "secretName": "s"}])))
    assert [each.issuer for each in tls_of(made.spec).values()] == issuers


def test_annotations_that_are_honoured():
    stated = {
        "auth-type": "basic",
        "auth-secret": "default/users",
        "auth-realm": 'The "site"',
        "whitelist-source-range": "10.0.0.0/8, 192.0.2.1",
        "proxy-body-size": "8m",
        "proxy-read-timeout": "300",
        "backend-protocol": "GRPC",
        "force-ssl-redirect": "true",
        "proxy-buffer-size": "8k",
    }
    parsed = read(ingress({NGINX + key: value for key, value in stated.items()}))
    spec = of_kind(parsed)[0].spec
    assert (spec.basic_auth, spec.allow_from) == (IngressBasicAuth("users", "The site"), ("10.0.0.0/8", "192.0.2.1"))
    assert (spec.max_body_size_bytes, spec.timeout_ms, spec.redirect_to_https) == (8 * 2**20, 300_000, True)
    assert spec.rules[0].protocol == "h2c"
    assert "proxy-buffer-size: ignored" in said(parsed.warnings)


def test_the_service_declares_its_ports_protocol():
    spec = {"selector": {"a": "b"}, "ports": [{"name": "api", "port": 80, "appProtocol": "kubernetes.io/h2c"}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    assert route(read(ingress(), service), "a.example.org").protocol == "h2c"


@pytest.mark.parametrize(
    ("path", "target", "expected"),
    [
        ("/app(/|$)(.*)", "/$2", ("/app", "Prefix", "/app")),
        ("/app/(.*)", "/$1", ("/app/", "StringPrefix", "/app")),
        ("/?(.*)", "/$1", ("/", "Prefix", "")),
        ("/", "/", ("/", "Prefix", "")),
    ],
)
def test_rewrites_that_strip_a_prefix(path, target, expected):
    parsed = read(
        ingress({NGINX + "rewrite-target": target}, rules=[rule(path=path, path_type="ImplementationSpecific")])
    )
    (made,) = of_kind(parsed)[0].spec.rules
    assert (made.path, made.path_type, made.strip_prefix) == expected


@pytest.mark.parametrize(
    "annotations",
    [
        *({NGINX + key: "x"} for key in ("auth-url", "auth-tls-secret", "configuration-snippet", "limit-rps", "new")),
        {NGINX + "auth-secret": "s"},
        {NGINX + "auth-url": ""},
        {NGINX + "auth-url": "http://sso/", NGINX + "ssl-passthrough": "true"},
        {NGINX + "auth-url": "http://sso/", NGINX + "auth-snippet": "proxy_set_header X-Group admins;"},
        {NGINX + "configuration-snippet": 'more_set_headers "A: b"; deny all;'},
        {NGINX + "backend-protocol": "HTTPS", NGINX + "proxy-ssl-verify": "on"},
        {NGINX + "whitelist-source-range": ""},
        {NGINX + "enable-modsecurity": "true"},
        {NGINX + "satisfy": "any"},
        {NGINX + "auth-type": "digest", NGINX + "auth-secret": "s"},
        {NGINX + "auth-type": "basic", NGINX + "auth-secret": "other/s"},
        {NGINX + "backend-protocol": "FCGI", NGINX + "whitelist-source-range": "10.0.0.0/8"},
        {"traefik.ingress.kubernetes.io/router.middlewares": "default-auth@kubernetescrd"},
        {"traefik.ingress.kubernetes.io/router.tls.options": "mtls"},
        {"traefik.ingress.kubernetes.io/router.entrypoints": "vpn"},
        {"alb.ingress.kubernetes.io/auth-type": "oidc"},
        {"alb.ingress.kubernetes.io/auth-session-timeout": "5"},
        {"alb.ingress.kubernetes.io/scheme": "internal"},
        {"haproxy.org/allow-list": "10.0.0.0/8"},
        {"konghq.com/plugins": "key-auth"},
        *({f"k8s.ngrok.com/{key}": "x"} for key in ("modules", "traffic-policy")),
        *({f"bunkerweb.io/{key}": "yes"} for key in ("USE_AUTH_BASIC", "WHITELIST_IP", "USE_MODSECURITY")),
        *({f"higress.io/{key}": "x"} for key in ("blacklist-source-range", "authorization", "clientCert", "waf")),
        {"kubernetes.io/ingress.class": "nginx-internal"},
    ],
    ids=str,
)
def test_a_protection_that_cannot_be_honoured_is_refused(annotations):
    assert said(read(ingress(annotations)).problems).startswith("k.yaml:")


def test_other_unknown_annotations_are_warnings_unless_they_are_a_tools_notes():
    parsed = read(ingress({"example.org/author": "al", "helm.sh/resource-policy": "keep"}))
    assert len(of_kind(parsed)) == 1
    assert "author: ignored" in said(parsed.warnings)
    assert "resource-policy" not in said(parsed.warnings)


@pytest.mark.parametrize(("key", "value"), [("use-regex", "true"), ("rewrite-target", "/")])
def test_a_protected_path_that_nginx_matches_in_any_case_is_refused(key, value):
    guarded = {NGINX + key: value, NGINX + "allowlist-source-range": "10.0.0.0/8"}
    assert "/ADMIN" in said(read(ingress(guarded, rules=[rule(path="/admin")])).problems)
    assert of_kind(read(ingress(guarded)))
    assert of_kind(read(ingress({NGINX + key: value}, rules=[rule(path="/admin")])))


def test_an_ingress_that_cannot_work_is_skipped_unless_another_gets_its_requests():
    broken = ingress({NGINX + "canary": "true"}, "moved", rules=[rule(path="/old")])
    alone = read(broken, ingress(rules=[rule("b.example.org")]))
    assert [each.metadata.name for each in of_kind(alone)] == ["web"]
    assert "'moved' is not served: canary" in said(alone.warnings)
    for host in ("a.example.org", "*.example.org", ""):
        assert "canary is not supported" in said(read(broken, ingress(rules=[rule(host)])).problems)


@pytest.mark.parametrize(
    ("text", "served", "unserved"),
    [
        ("Host(`A.test`,`b.test`)", ["a.test/x", "b.test/"], ["c.test/"]),
        ('Host("a.test") && PathPrefix(`/api`)', ["a.test/api", "a.test/apis"], ["a.test/", "b.test/api"]),
        ("Host(`a.test`) || Host(`b.test`) && Path(`/x`)", ["a.test/y", "b.test/x"], ["b.test/x/", "b.test/y"]),
        ("(Host(`a.test`) || Host(`b.test`)) && (Path(`/x`) || PathPrefix(`/y`))", ["b.test/yz"], ["a.test/"]),
        ("PathPrefix(`/a`) && PathPrefix(`/a/b`)", ["any/a/b"], ["any/a/c"]),
        ("Host(`a.test`) && Host(`b.test`)", [], ["a.test/", "b.test/"]),
        ("Host(``)", [], ["any/"]),
    ],
)
def test_traefik_rules(text, served, unserved):
    parsed = compose(f"routers.r.rule={text}")
    for url in served + unserved:
        host, slash, path = url.partition("/")
        assert (route(parsed, host, slash + path) is not None) == (url in served), url


@pytest.mark.parametrize(
    ("labels", "is_reported"),
    [
        ([HOST], True),
        ([HOST, "routers.r.middlewares=login@docker"], False),
        ([HOST, "routers.r.middlewares=all", "middlewares.all.chain.middlewares=login"], False),
        ([], False),  # as on a proxy, for other projects
    ],
)
def test_a_login_that_no_router_names_is_reported(labels, is_reported):
    parsed = compose(f"middlewares.login.basicauth.users={USERS}", *labels)
    assert ("'login' protects no route" in said(parsed.warnings), parsed.problems) == (is_reported, ())


def test_middlewares_and_the_service():
    parsed = compose(
        "routers.r.rule=Host(`a.test`) && PathPrefix(`/app`)",
        "routers.r.middlewares=all@docker",
        "services.s.loadBalancer.server.port=9000",
        "services.s.loadbalancer.server.scheme=h2c",
        "middlewares.all.chain.middlewares=auth,lan,strip,small",
        f"middlewares.auth.basicAuth.users={USERS}",
        "middlewares.lan.ipallowlist.sourcerange=10.0.0.0/8, ::1",
        "middlewares.strip.stripprefix.prefixes=/other,/app",
        "middlewares.small.buffering.maxRequestBodyBytes=2000",
    )
    made = route(parsed, "a.test", "/app/x")
    assert (made.service, made.port, made.protocol, made.strip_prefix) == ("web", "9000", "h2c", "/app")
    assert (list(made.allow_from), made.max_body_size_bytes) == (["10.0.0.0/8", "::1/128"], 2000)
    assert made.user_list == "/".join(of_kind(parsed, "Secret")[0].key)
    assert [port.port for port in of_kind(parsed, "Service")[0].spec.ports] == [80, 9000]
    assert HASH not in str(of_kind(parsed, "Workload")[0].metadata)


TWIN = ("routers.s.rule=Host(`a.test`)", "routers.s.entrypoints=websecure", "routers.s.tls.certresolver=le")
TO_HTTPS = ("routers.r.entrypoints=web", "routers.r.middlewares=up", "middlewares.up.redirectscheme.scheme=https")


@pytest.mark.parametrize(
    ("labels", "issuer", "redirects"),
    [
        ((HOST,), "none", None),
        (TWIN, "fabric", True),
        ((HOST, *TWIN), "fabric", False),
        ((HOST, *TO_HTTPS, *TWIN), "fabric", True),
        (("routers.r.rule=HostRegexp(`.+`)", *TO_HTTPS, *TWIN), "fabric", True),
    ],
)
def test_entry_points(labels, issuer, redirects):
    (made,) = of_kind(compose(*labels))
    assert (tls_of(made.spec)["a.test"].issuer, made.spec.redirect_to_https) == (issuer, redirects)
    assert made.metadata.name == of_kind(compose(HOST))[0].metadata.name


AUTH = ("routers.r.middlewares=m", f"middlewares.m.basicauth.users={USERS}")


@pytest.mark.parametrize(
    ("labels", "cause"),
    [
        *(
            ((HOST, "routers.r.middlewares=m", f"middlewares.m.{setting}"), "cannot be honoured")
            for setting in ("digestauth.users=x", "plugin.a.b=c", "basicauth.usersfile=/u", "headers.allowedhosts=a")
        ),
        ((f"{HOST} && Country(`x`)",), "Country is not supported"),
        ((HOST, AUTH[0], "middlewares.m.forwardauth.trustforwardheader=true"), "has no address"),
        ((HOST, AUTH[0], "middlewares.m.headers.framedeny=yes"), "true or false"),
        ((HOST, "routers.r.middlewares=,gzip"), "entries is empty"),
        ((HOST, "routers.r.middleware=m"), "cannot be honoured"),
        ((HOST, "router.r.middlewares=m"), "unknown label"),
        ((HOST, "routers.r.tls.options=mtls@file"), "cannot be honoured"),
        ((HOST, "routers.r.priority=high"), "write a number"),
        ((HOST, AUTH[0], f"{AUTH[1]},b{USERS}", "middlewares.m.basicauth.headerfield=X-User"), "cannot be honoured"),
        ((HOST, AUTH[0], "middlewares.m.basicauth.users="), "users are not valid"),
        ((HOST, AUTH[0], "middlewares.m.basicauth.realm=x"), "has no users"),
        ((HOST, AUTH[0], "middlewares.m.ipallowlist.sourcerange="), "allow list is empty"),
        ((HOST, AUTH[0], "middlewares.m.chain.middlewares=m"), "cycle"),
        ((HOST, *AUTH, *TWIN), "treats them differently"),
        ((HOST, "routers.b.rule=Host(`a.test`) && Path(`/x`)", "routers.b.service=other@file"), "would go to"),
        (("routers.r.rule=" + "(" * 99,), "nested"),
        (("routers.r.rule=" + "||".join(f"Host(`h{n}`)" for n in range(200)),), "alternatives"),
    ],
)
def test_traefik_refusals(labels, cause):
    problems = said(compose(*labels).problems)
    assert cause in problems
    assert HASH not in problems


@pytest.mark.parametrize(
    ("label", "cause"),
    [
        ("traefik.enable=false", ""),
        ("routers.r.service=api@internal", "Traefik itself"),
        ("services.s.loadbalancer.server.scheme=ftp", "not ftp"),
        ("services.s.loadbalancer.server.port=", "port is not known"),
    ],
)
def test_routers_that_are_not_served(label, cause):
    parsed = compose(HOST, label)
    assert of_kind(parsed) == []
    assert cause in said(parsed.warnings)


def test_the_proxy_reaches_a_service_on_a_separate_network():
    labels = [f"traefik.http.{HOST}"]
    services = {"web": {"image": "a:1", "expose": [80], "labels": labels}, "db": {"image": "a:1", "networks": ["b"]}}
    parsed = read({"services": services, "networks": {"b": {}}}, name="compose.yaml")
    rules = [rule for each in of_kind(parsed, "NetworkPolicy") for rule in each.spec.ingress.allow]
    assert [[port.port for port in rule.ports] for rule in rules if not rule.peers] == [["80"]]


@pytest.mark.parametrize(
    "labels",
    [
        (HOST, "routers.r.priority=99", "routers.o.rule=Host(`a.test`) && Path(`/admin`)"),
        ("routers.r.rule=PathPrefix(`/admin`)", "routers.o.rule=Host(`a.test`)"),
        (f"{HOST} && Path(`/admin`)", "routers.o.rule=Host(`a.test`)", "routers.o.priority=99"),
    ],
)
def test_no_order_of_routers_costs_a_protection(labels):
    assert route(compose(*labels, *AUTH), "a.test", "/admin").user_list


@pytest.mark.parametrize(
    ("regex", "hosts"),
    [
        (r"^(www\.)?a\.org$$", {"www.a.org": "acme", "a.org": "acme"}),
        ("{name:[a-z]+}.a-b.org", {"*.a-b.org": "acme"}),
        (r"^.+\.a\.test$$", {"*.a.test": "fabric"}),
        (r"^app\..+", {"": "none"}),
    ],
)
def test_host_patterns_get_certificates_where_they_can(regex, hosts):
    made = of_kind(compose(f"routers.r.rule=HostRegexp(`{regex}`)", "routers.r.tls.domains[0].main=*.a.org"))
    assert {host: tls.issuer for each in made for host, tls in tls_of(each.spec).items()} == hosts


def service(**fields):
    return read({"name": "p", "services": {"web": {"image": "web:1", **fields}}}, name="compose.yaml")


TRAEFIK = {"traefik.http.routers.r.rule": "Host(`a.test`)"}
CADDY = {"caddy": "a.test", "caddy.reverse_proxy": "{{upstreams 80}}"}
VIRTUAL = {"VIRTUAL_HOST": "a.test"}


def test_each_origin_keeps_its_default_limits():
    def limits(parsed):
        (made,) = of_kind(parsed)
        return made.spec.timeout_ms, made.spec.max_body_size_bytes

    for parsed in (service(labels=TRAEFIK), service(labels=CADDY), read(ingress(ingressClassName="traefik"))):
        assert limits(parsed) == (86_400_000, 0)
    assert limits(service(environment=VIRTUAL)) == limits(read(ingress(ingressClassName="nginx"))) == (0, 2**20)
    assert limits(read(ingress())) == limits(read(ingress({NGINX + "proxy-body-size": "0"}))) == (0, 0)
    own = {"cloudless.dev/timeout": "none", "cloudless.dev/max-body-size": "0"}
    assert limits(service(environment=VIRTUAL, labels=own)) == (TIMEOUT_MS_NONE, 0)


def test_nginx_limits_and_affinity():
    (made,) = of_kind(read(ingress({NGINX + "limit-rpm": "10", NGINX + "affinity": "cookie"})))
    limit = made.spec.middlewares[0].rate_limit
    assert (limit.requests, limit.period_ms, limit.burst, made.spec.sticky_cookie.name) == (
        10,
        60_000,
        51,
        "INGRESSCOOKIE",
    )


def test_a_route_without_a_port_uses_that_of_the_image():
    parsed = service(labels=TRAEFIK)
    (port,) = of_kind(parsed, "Service")[0].spec.ports
    assert (port.name, port.target_port) == (route(parsed, "a.test").port, "image-port")


def test_a_checker_is_found_by_its_container_name():
    labels = (HOST, AUTH[0], "middlewares.m.forwardauth.address=http://my_sso:9091/verify?a=b")
    parsed = compose(*labels, more={"sso": {"image": "a:1", "container_name": "my_sso"}})
    assert of_kind(parsed)[0].spec.forward_auth.url == "http://sso:9091/verify?a=b"
    assert {each.key[1]: each.spec.ports[0].port for each in of_kind(parsed, "Service")} == {"web": 80, "sso": 9091}


@pytest.mark.parametrize(("labels", "environment"), [(TRAEFIK, {}), (CADDY, {}), ({}, VIRTUAL)])
def test_one_label_asks_for_a_login_or_shares_the_host(labels, environment):
    own = {"cloudless.dev/login-groups": "family, friends", "cloudless.dev/share-hosts-with": "blog"}
    parsed = service(labels=labels | own, environment=environment, ports=["80:80"])
    (made,) = of_kind(parsed)
    assert (made.spec.login.groups, made.spec.share_hosts_with) == (("family", "friends"), ("blog",))
    assert "published ports need no login" in said(parsed.warnings)


@pytest.mark.parametrize(
    ("labels", "cause"),
    [
        ({"cloudless.dev/login-users": "al"}, "the service has none"),
        (TRAEFIK | {"cloudless.dev/login": "true"}, "names nobody"),
        (TRAEFIK | {"cloudless.dev/login-users": ""}, "names nobody"),
        (CADDY | {"caddy.authorize": "with policy"}, "cannot be honoured"),
        (CADDY | {"caddy.import": "sso"}, "cannot be honoured"),
        (CADDY | {"caddy.tls.client_auth.mode": "require"}, "cannot be honoured"),
        (CADDY | {"caddy.abort": "@x", "caddy.@x.expression": "true"}, "cannot be honoured"),
        (CADDY | {"caddy.respond": "/admin/* closed"}, "would go to"),
        (CADDY | {"caddy.uri": "strip_prefix /a", "caddy.abort": "/admin"}, "after it is rewritten"),
        (CADDY | {"caddy.import": "a", "caddy_1": "(a)", "caddy_1.import": "a"}, "cycle"),
    ],
)
def test_other_labels_that_are_refused(labels, cause):
    assert cause in said(service(labels=labels).problems)


def test_caddys_credentials_stay_out_of_annotations():
    parsed = service(labels=CADDY | {"caddy.basicauth.al": USERS[3:], "caddy.tls.dns": "provider t0ken"})
    assert route(parsed, "a.test").user_list
    assert not any(each in str(of_kind(parsed, "Workload")[0].metadata) for each in (HASH, "t0ken"))


def test_an_internal_virtual_host_admits_only_private_networks():
    assert "10.0.0.0/8" in route(service(environment=VIRTUAL | {"NETWORK_ACCESS": "internal"}), "a.test").allow_from


def test_virtual_host_opens_no_way_around_the_labels_of_another_proxy():
    parsed = compose(HOST, "routers.r.tls=true", *AUTH, environment=VIRTUAL)
    assert [bool(each.spec.basic_auth) for each in of_kind(parsed)] == [True]
    assert "VIRTUAL_HOST gives no route" in said(parsed.warnings)


def test_a_private_entry_point_or_class_is_served_privately_on_request():
    private = {"cloudless.dev/private": "true"}
    labelled = service(labels=TRAEFIK | private | {"traefik.http.routers.r.entrypoints": "vpn"})
    for parsed in (labelled, read(ingress(private, ingressClassName="internal"))):
        assert [each.spec.private for each in of_kind(parsed)] == [True]


@pytest.mark.parametrize(
    "key", ["cloudless.io/private", "cloudless.dev/privat", "cloudless.private", "Cloudless.dev/Private"]
)
def test_a_misspelt_request_for_privacy_is_refused(key):
    for parsed in (service(labels=TRAEFIK | {key: "true"}), read(ingress({key: "true"}))):
        assert "would be public" in said(parsed.problems)


def test_the_published_ports_of_a_private_service_get_a_warning():
    parsed = service(labels=TRAEFIK | {"cloudless.dev/private": "true"}, ports=["8088:80"])
    assert "published ports are not private" in said(parsed.warnings)
