"""Caddy's labels, VIRTUAL_HOST and ingress-nginx's annotations, served by the real proxy."""

from __future__ import annotations

from pathlib import Path

from cloudless.testing.network.translated_sites import AUTHORIZATION, HASH, backends, exchange, serving


async def check(directory: Path, expected: dict[str, dict[str, str | None]], *documents: object) -> None:
    async with backends(directory) as ports, serving(directory, ports, *documents) as proxy:
        answers = {request: await exchange(proxy, request) for request in expected}
    assert {request: {key: answers[request].get(key) for key in each} for request, each in expected.items()} == expected


def project(key: str, **services: object) -> object:
    return {
        "name": "p",
        "services": {name: {"image": "a:1", "expose": [80], key: each} for name, each in services.items()},
    }


async def test_caddy(tmp_path: Path) -> None:
    web = {
        "caddy": "a.test, http://plain.test",
        "caddy.reverse_proxy": "{{upstreams 80}}",
        "caddy.reverse_proxy.header_up": "X-Set yes",
        "caddy.import": "strict",
        "caddy.basic_auth": "/admin/*",
        "caddy.basic_auth.al": HASH,
        "caddy.redir": "/old /new 301",
        "caddy.@outside.path": "/metrics",
        "caddy.@outside.not": "remote_ip 10.0.0.0/8",
        "caddy.respond": "@outside 403",
        "caddy_1": "(strict)",
        "caddy_1.header.X-A": '"b c"',
        "caddy_1.header.-X-Powered-By": "",
        "caddy_2": "www.a.test",
        "caddy_2.redir": "https://a.test{uri}",
    }
    api = {
        "caddy": "a.test",
        "caddy.handle_path": "/api/*",
        "caddy.handle_path.0_rewrite": "* /v1{uri}",
        "caddy.handle_path.1_reverse_proxy": "{{upstreams}}",
        "caddy_1": "sso.test",
        "caddy_1.forward_auth": "checker:80",
        "caddy_1.forward_auth.uri": "/verify",
        "caddy_1.forward_auth.copy_headers": "Remote-User",
        "caddy_1.reverse_proxy": "https://tls:80",
        "caddy_1.reverse_proxy.transport": "http",
        "caddy_1.reverse_proxy.transport.tls_insecure_skip_verify": "",
    }
    expected = {
        "http://a.test/": {"status": "308"},
        "http://plain.test/api/x": {"backend": "web"},
        "https://a.test/": {"backend": "web", "saw x-set": "yes", "x-a": "b c", "x-powered-by": None},
        "https://a.test/api/x?y": {"backend": "api", "target": "/v1/x?y", "x-a": "b c"},
        **{f"https://a.test/{path}/x": {"status": "401"} for path in ("admin", "ADMIN", "%41dmin", "/Admin")},
        f"https://a.test/admin/x | {AUTHORIZATION}": {"backend": "web"},
        "https://a.test/metrics": {"status": "403"},
        "https://a.test/old": {"status": "301", "location": "/new"},
        "https://www.a.test/x?y": {"status": "302", "location": "https://a.test/x?y"},
        "https://sso.test/": {"location": "https://login.test/"},
        "https://sso.test/ | Cookie: session=1": {"backend": "tls", "saw remote-user": "al"},
    }
    await check(tmp_path, expected, project("labels", web=web, api=api, tls={}, checker={}))


async def test_virtual_hosts(tmp_path: Path) -> None:
    web = {"VIRTUAL_HOST": "a.test,*.b.test", "LETSENCRYPT_HOST": "a.test"}
    api = {"VIRTUAL_HOST": "a.test", "VIRTUAL_PATH": "/api/", "VIRTUAL_DEST": "/"}
    tls = {"VIRTUAL_HOST_MULTIPORTS": "c.test:\n  /x: {port: 80, proto: https}"}
    expected = {
        "http://a.test/api/": {"status": "308"},
        "https://a.test/api/x?y": {"backend": "api", "target": "/x?y", "strict-transport-security": "max-age=31536000"},
        "http://x.b.test/": {"backend": "web"},
        f"PUT http://x.b.test/ | Content-Length: {2**20 + 1}": {"status": "413"},
        "http://c.test/x": {"backend": "tls"},
    }
    await check(tmp_path, expected, project("environment", web=web, api=api, tls=tls))


def ingress(name: str, paths: dict[str, str], **annotations: str) -> object:
    stated = {f"nginx.ingress.kubernetes.io/{key.replace('_', '-')}": value for key, value in annotations.items()}
    entries = [
        {"path": path, "backend": {"service": {"name": to, "port": {"number": 80}}}} for path, to in paths.items()
    ]
    spec = {"rules": [{"host": f"{name}.test", "http": {"paths": entries}}]}
    metadata = {"name": name, "annotations": stated}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}


async def test_ingress_nginx(tmp_path: Path) -> None:
    web, checker = {"/": "web"}, "http://checker.shop.svc.cluster.local/auth?deny=401"
    sign_in = "https://$host/start?rd=$escaped_request_uri"
    documents = [
        ingress(
            "sso", web, auth_url=checker, auth_signin=sign_in, auth_response_headers="Remote-User", enable_cors="true"
        ),
        ingress("rewrite", {"/v[0-9]+/(.*)": "api", "/(.*)": "web"}, rewrite_target="/app/$1"),
        ingress(
            "root", web, app_root="/ui", upstream_vhost="in.test", configuration_snippet='more_set_headers "X-A: b";'
        ),
        ingress("moved", web, permanent_redirect="https://new.test$request_uri"),
        ingress("denied", web, denylist_source_range="127.0.0.0/8"),
        ingress("https", {"/": "tls"}, backend_protocol="HTTPS"),
        ingress("passed", {"/": "tls"}, ssl_passthrough="true", backend_protocol="HTTPS", force_ssl_redirect="true"),
    ]
    expected = {
        "http://sso.test/x": {"location": "https://sso.test/start?rd=%2Fx"},
        "http://sso.test/x | Cookie: session=1 | Remote-User: root": {"saw remote-user": "al"},
        "OPTIONS http://sso.test/ | Origin: http://a | Access-Control-Request-Method: PUT": {
            "access-control-allow-origin": "*",
            "location": None,
        },
        "http://rewrite.test/v2/x?y": {"backend": "api", "target": "/app/x?y"},
        "http://rewrite.test/vx": {"backend": "web", "target": "/app/vx"},
        "http://root.test/": {"location": "http://root.test/ui"},
        "http://root.test/ui": {"saw host": "in.test", "x-a": "b"},
        "http://moved.test/a?b": {"status": "301", "location": "https://new.test/a?b"},
        "http://denied.test/": {"status": "403"},
        "http://https.test/": {"backend": "tls"},
        "https://passed.test/": {"backend": "tls", "saw x-forwarded-for": None},
    }
    await check(tmp_path, expected, *documents)
