"""What a proxy's project makes of the routes of other projects. In doubt, a route is closed."""

import json
from ipaddress import IPv4Network

import pytest

from cloudless.agent.access.devices import Devices
from cloudless.agent.ingress import private
from cloudless.agent.ingress.routes import checked
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.exposure.audience import of_ingress
from cloudless.manifest import Source, parse
from cloudless.resources.proxyconfig import constraints
from cloudless.testing.network.projects import effective_routes, project, routed, traefik, translated
from cloudless.testing.network.translated_sites import HASH

WEB, SECURE = "--entrypoints.web.address=:80", "--entrypoints.websecure.address=:443"
WG = "--entrypoints.websecure-wg.address=10.8.0.1:443"
GUARDED, STRICT = "--entrypoints.web.http.middlewares=office@docker", "--providers.docker.exposedbydefault=false"
ASKING = "--entrypoints.web.http.middlewares=sec"
ENABLED, PRIVATE = "traefik.enable=true", "cloudless.dev/private=true"
M = "traefik.http.middlewares"
LABELS = {
    f"{M}.office.ipallowlist.sourcerange": "192.0.2.0/24,10.193.0.0/24",
    f"{M}.sec.basicauth.users": f"al:{HASH}",
    f"{M}.both.chain.middlewares": "office,sec",
    f"{M}.bouncer.plugin.crowdsec.enabled": "true",
    f"{M}.loop.chain.middlewares": "other",
    f"{M}.to-https.redirectscheme.scheme": "https",
}
OFFICE = "192.0.2.0/24, 10.193.0.0/24"


def own_list(networks):
    return ".middlewares=own", f"{M}.own.ipallowlist.sourcerange={networks}"


def edge(*flags, name="edge", labels=LABELS, **fields):
    return project(name, proxy=traefik(*flags, labels=labels, **fields))


def routes(*projects):
    read = [translated(each) for each in projects]
    assert [problem for each in read for problem in each.problems] == []
    return list(effective_routes(document for each in read for document in each.documents).values())


def outcome(*projects):
    (route,) = routes(*projects)
    return route.closed.reason if route.closed else str(of_ingress(route.spec)).partition(" in secret")[0]


@pytest.mark.parametrize(
    ("flags", "labels", "expected"),
    [
        ((WEB,), (), "anyone"),
        ((WEB, GUARDED), (), OFFICE),
        ((WEB, SECURE, GUARDED), (".entrypoints=websecure",), "anyone"),
        ((WEB, GUARDED), own_list("192.0.2.128/25,198.51.100.0/24"), "192.0.2.128/25"),
        ((WEB, GUARDED), own_list("198.51.100.0/24"), "nobody"),
        ((WEB, GUARDED), (PRIVATE,), f"private devices in {OFFICE}"),
        ((WEB, GUARDED), (PRIVATE, *own_list("10.193.0.4")), "private devices in 10.193.0.4"),
        ((WEB,), (".middlewares=sec@docker",), "users with a password"),
        ((WEB, ASKING), (".middlewares=both",), "users with a password"),
        ((WEB, ASKING), (".middlewares=a", f"{M}.a.basicauth.users=b:{HASH}"), "ProxySettingUnsupported"),
        ((WEB,), (".middlewares=sec@file",), "MiddlewareMissing"),
        ((WEB,), (".middlewares=bouncer",), "ProxySettingUnsupported"),
        ((WEB, "--entrypoints.web.http.middlewares=bouncer"), (), "ProxySettingUnsupported"),
        ((WEB, "--entrypoints.web.http.tls.options=mtls"), (), "ProxySettingUnsupported"),
        ((WEB,), (".middlewares=loop",), "MiddlewareMissing"),
        ((WEB, STRICT), (), "NotEnabled"),
        ((WEB, "--providers.docker.exposedbydefault=no"), (), "NotEnabled"),
        ((WEB, STRICT), (ENABLED,), "anyone"),
        ((WEB, STRICT, GUARDED), (ENABLED,), "MiddlewareMissing"),  # the proxy's own labels are not enabled
        ((WEB, "--providers.docker.constraints=Label(`zone`,`out`)"), ("zone=in",), "NotEnabled"),
        ((WEB, "--providers.docker.constraints=Label(`zone`,`out`)"), ("zone=out",), "anyone"),
        ((WEB, "--providers.docker.constraints=!Label(`z`,`in`)"), (f"z={'x' * 300}",), "ProxySettingUnsupported"),
        ((WEB, WG), (".entrypoints=websecure-wg",), "EntryPointNotPublic"),
        ((WEB, WG), (".entrypoints=websecure-wg", PRIVATE), "private devices"),
        ((WEB, WG, "--entrypoints.websecure-wg.asdefault"), (), "EntryPointNotPublic"),
        (("--entrypoints.internal.address=:80",), (".entrypoints=internal",), "anyone"),
        (("--entrypoints.web.address=127.0.0.1:80",), (".entrypoints=web",), "EntryPointNotPublic"),
        ((WEB,), (".entrypoints=websecure",), "EntryPointMissing"),
        ((WEB, GUARDED), ("cloudless.dev/proxy=none",), "anyone"),
        ((WEB, GUARDED), ("cloudless.dev/proxy=other",), "ProxyConfigMissing"),
    ],
)  # fmt: skip
def test_a_proxy_applies_to_another_project(flags, labels, expected):
    assert outcome(edge(*flags), project("books", a=routed("a", *labels))) == expected


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ((), "anyone"),
        ((".entrypoints=websecure",), "anyone"),
        ((".entrypoints=websecure-wg",), "EntryPointMissing"),
        ((".entrypoints=public",), "EntryPointMissing"),
        ((".entrypoints=websecure-wg", PRIVATE), "private devices"),
        ((".middlewares=sec@docker",), "MiddlewareMissing"),
        ((PRIVATE, *own_list("192.168.0.0/16")), "private devices in 192.168.0.0/16"),
    ],
)
def test_without_a_proxy(labels, expected):
    assert outcome(project("books", a=routed("a", *labels))) == expected


@pytest.mark.parametrize(
    "label",
    [
        *(f"traefik.enable={value}" for value in ("", "no", "yes", "on", "tRUE", "true ", "false", "0")),
        ".priority=",
        "traefik.docker.lbswarm=",
    ],
)
def test_a_value_that_traefik_cannot_read_publishes_nothing(label):
    read = translated(project("books", a=routed("a", label)))
    assert not read.problems
    assert not effective_routes(read.documents)
    assert any("not served" in str(each) for each in read.warnings) == (not label.endswith(("false", "0")))


@pytest.mark.parametrize(
    "label", ["traefik.enabled=true", "Traefik.enable=true", ".tls=yes", ".middlewares=,gzip", ".entrypoints=,"]
)
def test_a_mistake_that_traefik_would_not_serve_is_refused(label):
    assert "Traefik cannot read" in str(translated(project("books", a=routed("a", label))).problems[0])


def test_an_entry_point_decides_on_https_whatever_its_name():
    flags = ("--entrypoints.plain.address=:80", "--entrypoints.out.address=:443", "--entrypoints.out.http.tls")
    (both,) = routes(edge(*flags), project("books", a=routed("a")))
    assert (both.spec.tls, both.spec.redirect_to_https) == ((), False)
    redirecting = edge(*flags, "--entrypoints.plain.http.redirections.entrypoint.to=out")
    for proxy, label in ((redirecting, "a=b"), (edge(*flags), ".middlewares=to-https")):
        (secure,) = routes(proxy, project("books", a=routed("a", label)))
        assert (secure.spec.tls, secure.spec.redirect_to_https) == ((), True)


def test_a_router_cannot_reach_a_service_that_is_not_enabled():
    admin = {"image": "a:1", "labels": ["traefik.http.services.admin.loadbalancer.server.port=80"]}
    books = project("books", a=routed("a", ENABLED, ".service=admin"), admin=admin)
    assert outcome(edge(WEB, STRICT), books) == "NotEnabled"


def test_the_network_chooses_among_several_proxies():
    def on(network, text):
        return text + json.dumps({"networks": {"default": {"name": network}}})[1:-1] + "\n"

    proxies = on("lan", edge(WEB, GUARDED, name="inner")), on("wan", edge(WEB, name="outer"))
    books = project("books", a=routed("a"))
    assert [outcome(*proxies, each) for each in (books, on("lan", books), on("wan", books))] == [
        *("ProxyAmbiguous", OFFICE, "anyone")
    ]


def test_a_project_without_a_proxy_shares_its_forward_authentication():
    checker = {"image": "authelia:4", "labels": [f"{M}.sso.forwardauth.address=http://checker:9091/verify"]}
    (route,) = routes(project("auth", checker=checker), project("books", a=routed("a", ".middlewares=sso@docker")))
    assert route.spec.forward_auth.url == "http://checker:9091/verify"


def test_a_proxy_in_another_profile_keeps_the_routes_closed():
    assert outcome(project("site", proxy=traefik(WEB, profiles=["prod"]), a=routed("a"))) == "ProxyConfigMissing"


def test_one_password_on_the_entry_point_and_the_router_counts_once():
    site = project("site", proxy=traefik(WEB, ASKING, labels=LABELS), a=routed("a", ".middlewares=both"))
    assert outcome(site) == "users with a password"


def test_a_password_hash_is_only_in_a_secret():
    kinds = [each.kind.name for each in translated(edge(WEB)).documents if HASH in str(each.body())]
    assert "ProxyConfig" not in kinds
    assert [each.data for each in translated(edge(WEB)).secrets] == [{"users": f"al:{HASH}\n".encode()}]


@pytest.mark.parametrize(
    ("image", "service"),
    [
        ("lucaslorentz/caddy-docker-proxy", {"labels": {"caddy": "a.test", "caddy.reverse_proxy": "{{upstreams}}"}}),
        ("nginxproxy/nginx-proxy", {"environment": {"VIRTUAL_HOST": "a.test"}}),
    ],
)
@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "anyone"),
        ({"ports": ["10.8.0.1:80:80", "10.8.0.1:443:443"]}, "EntryPointNotPublic"),
        ({"ports": ["10.8.0.1:80:80", "10.8.0.1:443:443", "2019:2019"]}, "EntryPointNotPublic"),
        ({"ports": [], "labels": {"cloudless.dev/private": "true"}}, "private devices"),
    ],
)
def test_the_other_proxies_apply_too(image, service, fields, expected):
    proxy = project("edge", proxy=traefik(image=image, **fields))
    assert outcome(proxy, project("books", a={"image": "a:1", **service})) == expected


def kubernetes(ingress_class, annotations):
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "a", "port": {"number": 80}}}}
    spec = {"ingressClassName": ingress_class, "rules": [{"host": "a.test", "http": {"paths": [path]}}]}
    metadata = {"name": "a", "annotations": annotations}
    document = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
    return parse([Source("a.json", json.dumps(document))])


def test_a_kubernetes_class_is_not_guessed_from_its_name():
    assert not kubernetes("nginx", {}).problems
    assert "may be private" in str(kubernetes("nginx-wg", {}).problems[0])
    assert not kubernetes("nginx-wg", {"cloudless.dev/private": "false"}).problems
    listed = {"cloudless.dev/private": "true", "nginx.ingress.kubernetes.io/whitelist-source-range": "10.193.0.0/24"}
    assert str(of_ingress(kubernetes("office", listed).documents[0].spec)) == "private devices in 10.193.0.0/24"


@pytest.mark.parametrize(
    ("allowed", "admitted"),
    [("192.168.0.0/16", []), ("10.0.0.0/8", ["10.193.0.0/20"]), ("10.193.0.4", ["10.193.0.4/32"])],
)
def test_a_gateway_admits_only_the_devices_in_the_allow_list(allowed, admitted):
    (made,) = routes(project("books", a=routed("a", PRIVATE, *own_list(allowed))))
    routing = checked(IngressTable(routes=routes_message({("default", "a"): made.spec})))
    (route,) = private.admitting(routing, Devices(IPv4Network("10.193.0.0/20"), {}, {})).routes
    assert list(map(str, route.allow_from)) == ["255.255.255.255/32", *admitted]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Label(`a`,`1`) && !Label(`b`, `2`)", True),
        ('Label("a","2") || (LabelRegex(`c`,`^x+$`) && Label(`none`,``))', True),
        ("!(Label(`a`,`1`) || Label(`b`,`9`))", False),
    ],
)
def test_constraints(text, expected):
    assert constraints.match(text, {"a": "1", "c": "xx"}) is expected


@pytest.mark.parametrize("text", ["Label(`a`)", "Label(`a`,`b`) &", "!" * 40, "Label(`traefik.http.routers.a.tls`,``)"])
def test_constraints_that_cannot_be_evaluated(text):
    assert constraints.problem(text)
