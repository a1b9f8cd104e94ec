"""Forward authentication through the real HAProxy, with a checker whose answers the test chooses."""

import asyncio
import contextlib
import ssl
from ipaddress import IPv4Network

import pytest
from aiohttp import web

from cloudless.agent.ingress.auth import addresses
from cloudless.agent.ingress.auth.checks import Checker
from cloudless.agent.ingress.health import probe
from cloudless.agent.ingress.routes import checked
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.core.replacing import replace
from cloudless.testing.addresses import free_port
from cloudless.testing.network.ingress_node import NAMESPACE, ask, output, route
from cloudless.testing.waiting import eventually

HOST = "app.test"


class FakeChecker:
    def __init__(self):
        self.asked = []
        self.reply = {"status": 200}
        self.chunked = False

    async def answer(self, request):
        assert await request.read() == b""
        if request.headers.get("User-Agent") != probe.USER_AGENT:  # a route to it is probed at any time
            self.asked.append(request)
        response = web.Response(**self.reply)
        if self.chunked:
            response.enable_chunked_encoding()
        return response


@contextlib.asynccontextmanager
async def running_checker(tls=None):
    fake = FakeChecker()
    runner = web.ServerRunner(web.Server(fake.answer, access_log=None), shutdown_timeout=1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    fake.port = runner.addresses[0][1]
    try:
        yield fake
    finally:
        await runner.cleanup()


@pytest.fixture
async def checker(ingress):
    async with running_checker() as fake:
        ingress.serve("auth", fake.port)
        yield fake


def guarded(path="/", url="http://auth/verify?a=1", **options):
    return route(HOST, path, forward_auth={"url": url, **options})


async def test_the_checker_learns_the_true_request_and_only_it_sets_the_identity(ingress, checker):
    await ingress.apply(guarded(response_headers=["Remote-User", "Remote-Groups", "X-Authentik-*"], cookies=["kept"]))
    cookies = [("Set-Cookie", "kept=1; Path=/"), ("Set-Cookie", "other=2")]
    checker.reply["headers"] = [("Remote-User", "ada"), ("X-Authentik-Uid", "7"), ("X-Else", "1"), *cookies]
    forged = "Remote-User Remote_User Remote.Groups Remote-Groups X-Authentik-Name"
    facts = "X-Forwarded-Uri X-Forwarded-Host X-Forwarded-Method X-Original-Url X-Cloudless-Checker"
    lines = [f"{name}: forged" for name in f"{forged} {facts}".split()]
    got = await ask(ingress.port, "APP.test.:80", "/a/../b?c=%20", "Cookie: s=1", *lines, method="DELETE")
    seen = {name: text for name, text in got.echo["headers"].items() if name.startswith(("remote", "x-auth", "x-else"))}
    assert seen == {"remote-user": "ada", "x-authentik-uid": "7"}
    assert got.headers["set-cookie"] == "kept=1; Path=/"
    (asked,) = checker.asked
    assert (asked.method, asked.host, asked.raw_path, asked.headers["Cookie"]) == ("GET", "auth", "/verify?a=1", "s=1")
    assert [asked.headers.getall(name, []) for name in facts.split()] == [["/b?c=%20"], [HOST], ["DELETE"], [], []]
    assert (asked.headers["X-Forwarded-Proto"], asked.headers["X-Forwarded-For"]) == ("http", "127.0.0.1")


async def test_bodies_websockets_and_concurrent_requests_pass_without_the_agent(ingress, checker, client):
    await ingress.apply(guarded(method="preserve", request_headers=["Cookie"]))
    await ingress.stop()
    async with client.post(ingress.url, data=bytes(900_000), headers={"Host": HOST, "X-Private": "1"}) as got:
        assert (await got.json())["size"] == 900_000
    assert checker.asked[0].method == "POST"
    assert "X-Private" not in checker.asked[0].headers
    async with client.ws_connect(ingress.url, headers={"Host": HOST}) as socket:
        await socket.send_str("hello")
        assert await socket.receive_str() == "a: hello"
    assert {each.status for each in await asyncio.gather(*(ask(ingress.port, HOST) for _ in range(50)))} == {200}


async def test_the_client_gets_a_refusal_as_the_checker_wrote_it(ingress, checker, client):
    await ingress.apply(guarded())
    page = bytes(range(256)) * 200
    headers = [("Location", "https://login.test/?rd=x"), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")]
    for status, checker.chunked, method in ((302, False, "GET"), (403, True, "POST"), (401, False, "HEAD")):
        checker.reply = {"status": status, "headers": headers, "body": page}
        async with client.request(method, ingress.url, headers={"Host": HOST}, allow_redirects=False) as got:
            assert (got.status, got.headers["Location"]) == (status, "https://login.test/?rd=x")
            assert got.headers.getall("Set-Cookie") == ["a=1", "b=2"]
            assert await got.read() == (b"" if method == "HEAD" else page)
    checker.reply = {"status": 302, "headers": headers, "body": page * 20}
    got = await ask(ingress.port, HOST)
    assert (got.status, got.headers["location"], got.body) == (302, "https://login.test/?rd=x", b"")


async def test_the_style_of_ingress_nginx(ingress, checker):
    options = {"url": "https://$host/oauth2/auth", "style": "nginx", "sign_in_url": "https://$host/oauth2/start"}
    await ingress.apply(route(HOST, "/oauth2", "auth"), guarded(**options))
    for answered, expected in ((202, 200), (403, 403), (302, 500), (404, 500), (401, 302)):
        checker.reply = {"status": answered, "headers": {"Set-Cookie": "s=1"}}
        got = await ask(ingress.port, f"{HOST}:8080", "/a?b=1&c=%2F")
        assert (got.status, got.headers["set-cookie"]) == (expected, "s=1")
    assert got.headers["location"] == "https://app.test/oauth2/start?rd=http://app.test:8080%2Fa%3Fb%3D1%26c%3D%252F"
    asked = checker.asked[-1]
    assert (asked.host, asked.path, asked.headers["X-Original-Method"]) == (HOST, "/oauth2/auth", "GET")
    assert asked.headers["X-Original-URL"] == "http://app.test:8080/a?b=1&c=%2F"


async def test_no_spelling_of_a_protected_path_avoids_the_checker(ingress, checker):
    await ingress.apply(guarded("/admin"), route(HOST))
    checker.reply = {"status": 401}
    for path in ("/%61dmin", "//admin", "/x/../admin", "/x/%2e%2e/admin", "/x/..%2fadmin", "/admin;x", "/admin%2fx"):
        assert (await ask(ingress.port, HOST, path)).status in (400, 401), path
    assert (await ask(ingress.port, HOST, "/open")).status == 200


@pytest.mark.slow
async def test_the_route_is_closed_while_the_checker_is_away(ingress, checker):
    ingress.serve("auth", free_port())
    await ingress.apply(guarded())
    assert (await ask(ingress.port, HOST)).status == 503
    ingress.serve("auth")
    await ingress.until(lambda: ingress.report.rejected)
    assert "service shop/auth has no ready replica" in ingress.report.rejected[0].message
    assert (await ask(ingress.port, HOST)).status == 503
    ingress.serve("auth", checker.port)
    await ingress.until(lambda: not ingress.report.rejected)
    assert (await ask(ingress.port, HOST)).status == 200


async def test_a_login_is_closed_without_a_coordinator(ingress):
    await ingress.apply(route(HOST, login=True))
    got = await ask(ingress.port, HOST, "/", "Cookie: cloudless-site=a_b")
    assert (got.status, b"CoordinatorUnreachable" in got.body) == (503, True)


async def test_an_external_address_of_a_service_is_no_checker(ingress, checker):
    service = ingress.catalogue.services[NAMESPACE, "auth"]
    outside = replace(service.endpoints[0], replica_id="", node_id="")
    ingress.catalogue.services[NAMESPACE, "auth"] = replace(service, endpoints=(outside,))
    await ingress.apply(guarded())
    await ingress.until(lambda: ingress.report.rejected)
    assert "not an external address" in ingress.report.rejected[0].message
    assert ((await ask(ingress.port, HOST)).status, checker.asked) == (503, [])


async def test_a_checker_of_another_namespace_must_allow_the_asking_one(ingress, checker):
    theirs = replace(ingress.catalogue.services[NAMESPACE, "auth"], namespace="sso", aliases=("the_portal",))
    ingress.catalogue.services[theirs.key] = theirs
    await ingress.apply(guarded(url="http://the_portal.sso.svc/"))
    await ingress.until(lambda: ingress.report.rejected)
    assert "does not list shop in allowFrom" in ingress.report.rejected[0].message
    assert ((await ask(ingress.port, HOST)).status, checker.asked) == (503, [])
    ingress.catalogue.services[theirs.key] = replace(theirs, allow_from=(NAMESPACE,))
    ingress.catalogue.announce()
    await ingress.until(lambda: not ingress.report.rejected)
    assert (await ask(ingress.port, HOST)).status == 200


@pytest.mark.slow
async def test_a_checker_with_https_is_verified_unless_it_is_a_service_that_opts_out(ingress, tmp_path, monkeypatch):
    pem, name = str(tmp_path / "checker.pem"), "auth.example.org"
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{pem}.key")
    await output("openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", pem)
    tls, greeted = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    tls.load_cert_chain(pem, f"{pem}.key")
    tls.sni_callback = lambda _socket, server_name, _context: greeted.append(server_name)
    monkeypatch.setattr(addresses, "resolve", {name: ("127.0.0.1",)}.__getitem__)
    async with running_checker(tls) as checker:
        ingress.serve("auth", checker.port)
        trusting = guarded("/trusting", "https://auth:80/", insecure_skip_verify=True)
        await ingress.apply(trusting, guarded("/outside", f"https://{name}:{checker.port}/"))

        async def greeted_after_a_refusal():
            assert (await ask(ingress.port, HOST, "/outside")).status == 503
            return greeted

        await eventually(greeted_after_a_refusal, lambda names: name in names)
        assert checker.asked == []
        assert (await ask(ingress.port, HOST, "/trusting")).status == 200


def test_a_name_yields_only_public_addresses_outside_the_nodes_networks():
    private = ["127.0.0.1", "10.0.0.1", "192.168.1.1", "169.254.0.9", "100.64.0.1", "224.0.0.1"]
    assert addresses.permitted([*private, "11.0.0.7", "11.0.1.7"], [IPv4Network("11.0.0.0/24")]) == ("11.0.1.7",)
    assert IPv4Network("127.0.0.0/8") in addresses.local_networks()
    assert addresses.resolve("localhost") == ()


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("http://authelia:9091/api", Checker(NAMESPACE, "authelia", "9091")),
        ("http://authelia.sso.svc.cluster.local/api", Checker("sso", "authelia", "80", guest=NAMESPACE)),
        ("http://authelia.sso:9091", Checker("sso", "authelia", "9091", guest=NAMESPACE)),
        ("https://ours.example.org/api", Checker(NAMESPACE, "portal", "")),
        ("https://theirs.example.org/api", Checker("", "", "443", "theirs.example.org")),
        ("http://theirs.example.org/api", None),
        ("https://router.internal/", None),
        ("https://$host/oauth2/auth", None),  # the application itself would answer
        ("http://127.0.0.1:9091/", None),
        ("http://auth/a b", None),
    ],
)
def test_where_a_url_leads(url, expected):
    others = [route("ours.example.org", service="portal"), route("theirs.example.org", namespace="other")]
    found = checked(IngressTable(routes=[guarded(url=url), *others])).routes[0]
    assert (found.closed, found.check and found.check.checker) == (expected is None, expected)
