"""The usual projects of a proxy are accepted, so that their restrictions reach the other projects."""

import pytest
import yaml

from cloudless.exposure.audience import of_ingress
from cloudless.testing.network.projects import SOCKET, effective_routes, project, routed, traefik, translated

WEB, ENDPOINT = "--entrypoints.web.address=:80", "tcp://socket-proxy:2375"
STRICT, FILES = "--providers.docker.exposedbydefault=false", "--providers.file.directory=/rules"
SOCKET_PROXY = {"image": "tecnativa/docker-socket-proxy", "volumes": [SOCKET]}
RULES = """
tls: {options: {modern: {minVersion: VersionTLS12}, mutual: {clientAuth: {caFiles: [ca]}}}}
http:
  middlewares:
    lan: {ipAllowList: {sourceRange: ["{{ env "LAN" }}"]}}
    bouncer: {plugin: {crowdsec: {enabled: true}}}
  routers:
    nas: {rule: "Host(`nas.test`)", service: nas, middlewares: [lan]}
    www: {rule: "Host(`www.test`)", service: noop@internal, middlewares: [lan]}
"""


def outcomes(*read):
    assert [str(problem) for each in read for problem in each.problems] == []
    routes = effective_routes(document for each in read for document in each.documents).values()
    return [route.closed.reason if route.closed else str(of_ingress(route.spec)) for route in routes]


def other():
    return translated(project("app", admin=routed("admin")))


@pytest.mark.parametrize("image", ["tecnativa/docker-socket-proxy", "lscr.io/linuxserver/socket-proxy:3", None])
@pytest.mark.parametrize(
    "fields",
    [
        {"command": [STRICT, f"--providers.docker.endpoint={ENDPOINT}"]},
        {"command": [STRICT], "environment": {"DOCKER_HOST": ENDPOINT}},
        {"env_file": "traefik.env"},
        {"volumes": ["./traefik.yml:/etc/traefik/traefik.yml"]},
    ],
)
def test_traefik_behind_a_socket_proxy_is_replaced(tmp_path, image, fields):
    prefix = "TRAEFIK_PROVIDERS_DOCKER"
    (tmp_path / "traefik.env").write_text(f"{prefix}_ENDPOINT={ENDPOINT}\n{prefix}_EXPOSEDBYDEFAULT=false\n")
    (tmp_path / "traefik.yml").write_text(f"providers: {{docker: {{endpoint: '{ENDPOINT}', exposedByDefault: false}}}}")
    own = {"socket-proxy": SOCKET_PROXY | {"image": image}} if image else {}
    beside = {"image": "web:1", "depends_on": list(own)}
    proxy = traefik(**{"volumes": [], "depends_on": list(own), **fields})
    edge = translated(project("edge", proxy=proxy, beside=beside, **own), tmp_path)
    assert outcomes(edge, other()) == ["NotEnabled"]
    assert [each.metadata.name for each in edge.manifests] == ["beside"]


@pytest.mark.parametrize("image", ["a/caddy-docker-proxy:2", "nginxproxy/nginx-proxy"])
def test_other_proxies_behind_a_socket_proxy_are_replaced(image):
    proxy = {"image": image, "ports": ["80:80"], "environment": {"DOCKER_HOST": "tcp://api:2375"}}
    edge = translated(project("edge", proxy=proxy, api=SOCKET_PROXY))
    assert (edge.problems, [each.kind.name for each in edge.documents]) == ((), ["ProxyConfig"])


def test_a_proxy_that_watches_another_machine_still_runs():
    edge = translated(project("edge", proxy=traefik("--providers.docker.endpoint=tcp://192.0.2.7:2375", volumes=[])))
    assert [each.metadata.name for each in edge.manifests] == ["proxy"]


def test_another_user_of_the_socket_proxy_is_named():
    logs = {"image": "logs:1", "environment": {"DOCKER_HOST": ENDPOINT}}
    (problem,) = translated(project("edge", proxy=traefik(), logs=logs, **{"socket-proxy": SOCKET_PROXY})).problems
    assert "logs reads Docker through socket-proxy" in problem.message


@pytest.mark.parametrize(
    ("flag", "expected"),
    [
        ("http.middlewares=lan@file", "192.0.2.0/24"),
        ("http.tls.options=modern@file", "anyone"),
        ("http.tls.options=mutual@file", "ProxySettingUnsupported"),
        ("http.tls.options=absent@file", "ProxySettingUnsupported"),
        ("http.middlewares=bouncer@file", "ProxySettingUnsupported"),
        ("address=127.0.0.1:80", "EntryPointNotPublic"),
    ],
)
def test_a_shared_proxy_closes_what_it_cannot_honour(tmp_path, flag, expected):
    (tmp_path / "rules").mkdir()
    (tmp_path / "rules/all.yml").write_text(RULES)
    (tmp_path / "acme.json").touch()
    dashboard = routed("dashboard", ".service=api@internal", ".entrypoints=traefik")["labels"]
    proxy = traefik(WEB, FILES, "--entrypoints.traefik.address=:8080", f"--entrypoints.web.{flag}", networks=["proxy"])
    proxy |= {"volumes": [SOCKET, "./rules:/rules", "./acme.json:/acme.json"], "labels": dashboard}
    services = {"proxy": proxy | {"environment": {"LAN": "192.0.2.0/24"}}, "login": routed("login", networks=["proxy"])}
    text = yaml.safe_dump({"name": "edge", "services": services, "networks": {"proxy": {"external": True}}})
    assert outcomes(translated(text, tmp_path), other()) == [expected] * 2
