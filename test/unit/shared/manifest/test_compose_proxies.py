"""The ingress replaces a project's own proxy, and keeps the protections of its configuration."""

from __future__ import annotations

import pytest
import yaml

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.manifest import Source, parse
from cloudless.manifest.workstation import Workstation
from cloudless.testing.network.projects import effective_specs

ROUTER = {"traefik.http.routers.r.rule": "Host(`a.test`)"}
LAN = {"traefik.http.middlewares.lan.ipallowlist.sourcerange": "10.0.0.0/8"}
WEB = "--entryPoints.web.address=:80"
FILES = {
    "static.yml": "entryPoints: {web: {address: ':80', http: {middlewares: [lan@docker]}}}",
    "etc/traefik.toml": "[entryPoints.web]\naddress=':80'\nhttp.middlewares=['all@file']\n"
    "[providers.file]\ndirectory='/etc/traefik/more'",
    "etc/more/a.yml": "http: {middlewares: {all: {chain: {middlewares: [own, gzip]}}, gzip: {compress: {}},"
    " own: {ipAllowList: {sourceRange: [10.0.0.0/8]}}}}",
    "mtls.yml": "tls: {options: {default: {clientAuth: {caFiles: [ca]}}}}",
    "router.yml": "http: {routers: {admin: {service: web@docker, middlewares: [lan@docker]}}}",
    "path.yml": "http: {routers: {admin: {rule: 'Host(`a.test`) && Path(`/a`)', service: s, middlewares: [lan]}}}",
    "broken": "a: [",
}


@pytest.fixture
def read(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)

    def read(web=None, volumes=(), **fields):
        mounts = ["/var/run/docker.sock:/var/run/docker.sock:ro", *volumes]
        proxy = {"image": "traefik:v3", "ports": ["80:80", "443:443"], "volumes": mounts, "labels": LAN, **fields}
        services = {"proxy": proxy, "web": {"image": "web:1", "depends_on": ["proxy"], **(web or {"labels": ROUTER})}}
        source = Source("compose.yaml", yaml.safe_dump({"name": "p", "services": services}))
        return parse([source], workstation=Workstation(tmp_path, {}, ComposeSettings()))

    return read


def ingresses(parsed):
    assert parsed.problems == ()
    assert [each.metadata.name for each in parsed.manifests] == ["web"]
    return list(effective_specs(parsed.documents).values())


@pytest.mark.parametrize(
    ("image", "web"),
    [
        ("traefik", {"labels": ROUTER}),
        ("a/caddy-docker-proxy:2", {"labels": {"caddy": "a.test", "caddy.reverse_proxy": "{{upstreams}}"}}),
        ("nginxproxy/nginx-proxy", {"environment": {"VIRTUAL_HOST": "a.test"}}),
    ],
)
def test_the_proxy_is_replaced(read, image, web):
    (made,) = ingresses(read(web, image=image, volumes=["./vhost.d:/etc/nginx/vhost.d"]))
    assert [(each.host, each.service) for each in made.rules] == [("a.test", "web")]


@pytest.mark.parametrize(
    "proxy",
    [
        {"command": [WEB, "--entrypoints.web.http.middlewares=lan@docker"]},
        {"command": f"traefik {WEB} --entrypoints.web.http.middlewares lan@docker"},
        {"environment": ["TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=:80", "TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES=lan@docker"]},
        {"command": [WEB], "volumes": ["./static.yml:/traefik.yml"]},
        {"command": ["--configFile=/c/static.yml"], "volumes": [".:/c"]},
        {"volumes": ["./etc:/etc/traefik"]},
    ],
)
def test_an_entry_point_protects_its_routers(read, proxy):
    assert [each.allow_from for each in ingresses(read(**proxy))] == [("10.0.0.0/8",)]


def test_an_entry_point_redirects(read):
    flags = [WEB, "--entrypoints.websecure.address=:443"]
    assert not ingresses(read(command=flags))[0].redirect_to_https
    flags.append("--entrypoints.web.http.redirections.entrypoint.to=websecure")
    assert ingresses(read(command=flags))[0].redirect_to_https


def test_only_enabled_services_are_exposed(read):
    flags = ["--providers.docker.exposedByDefault=false"]
    assert not ingresses(read(command=flags))
    assert ingresses(read({"labels": ROUTER | {"traefik.enable": "true"}}, command=flags))


def test_a_router_of_the_proxy_can_only_redirect(read):
    labels = {"traefik.http.routers.own.rule": "Host(`b.test`)"}
    assert len(ingresses(read(labels=labels))) == 1
    labels["traefik.http.routers.own.middlewares"] = "to"
    labels["traefik.http.middlewares.to.redirectregex.regex"] = "^http://b"
    labels["traefik.http.middlewares.to.redirectregex.replacement"] = "http://a"
    assert {each.rules[0].service for each in ingresses(read(labels=labels))} == {"", "web"}


def test_labels_of_the_proxy_apply_to_the_project(read):
    labels = {"cloudless.dev/private": "true", "cloudless.dev/trusted-proxies": "10.0.0.0/8"}
    (made,) = ingresses(read(labels=labels, ports=[]))
    assert (made.private, made.trusted_proxies) == (True, ("10.0.0.0/8",))


@pytest.mark.parametrize(
    ("proxy", "message"),
    [
        ({"ports": ["127.0.0.1:80:80"]}, "publishes no port"),
        ({"ports": ["127.0.0.1:80:80", "8080:8080"]}, "not published on all"),
        ({"command": ["--entrypoints.web.address=10.0.0.1:80"]}, "not published on all"),
        ({"command": ["--providers.docker.constraints=Tag(`a`)"]}, "constraints"),
        ({"command": [WEB, "--entrypoints.web.http.tls.options=mtls@file"]}, "tls.options"),
        ({"command": ["--providers.file.filename=/c/mtls.yml"], "volumes": [".:/c"]}, "clientAuth"),
        ({"command": ["--providers.file.filename=/c/router.yml"], "volumes": [".:/c"]}, "http.routers.admin"),
        ({"command": ["--providers.file.filename=/c/path.yml"], "volumes": [".:/c"]}, "http.routers.admin"),
        ({"command": ["--configfile=/none.yml"]}, "is mounted at /none.yml"),
        ({"entrypoint": "sh -c start"}, "a script"),
        ({"volumes": ["/srv/traefik:/etc/traefik"]}, "cannot be read"),
        ({"volumes": ["./absent.yml:/traefik.yml"]}, "cannot be read"),
        ({"configs": ["traefik.yml"]}, "cannot be read"),
        ({"volumes": ["./broken:/traefik.yml"]}, "cannot be parsed"),
        ({"volumes": ["./broken:/traefik.toml"]}, "cannot be parsed"),
        ({"image": "nginx-proxy", "volumes": ["./etc:/etc/nginx/htpasswd"]}, "may protect"),
        ({"image": "traefik/whoami"}, "nodes do not run Docker"),
        ({"web": {"network_mode": "service:proxy"}}, "no network or volumes"),
        ({"command": [WEB, "--entrypoints.web.http.middlewares=,lan@docker"]}, "is empty"),
    ],
)
def test_refusals(read, proxy, message):
    assert message in "\n".join(map(str, read(**proxy).problems))
