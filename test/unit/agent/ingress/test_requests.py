"""What the real HAProxy does with requests, in the agent's configuration."""

from __future__ import annotations

import asyncio
import base64
import json
import socket
import ssl
from collections import Counter
from pathlib import Path

import aiohttp
import grpc

from cloudless.api.v1.ingress_table_pb2 import IngressCertificate, IngressChallenge, IngressUser, IngressUserList
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.core.service import SessionAffinity
from cloudless.resources.ingress.model import IngressRule, IngressSpec
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.echo_server import grpc_echo
from cloudless.testing.network.ingress_cases import CASES, SPECS
from cloudless.testing.network.ingress_node import (
    NAMESPACE,
    LocalIngress,
    ask,
    local_ingress,
    output,
    require_haproxy,
    route,
)
from cloudless.testing.waiting import eventually

# By `openssl passwd` and libxcrypt. The password is "secret", unless `LONG` is the user.
LONG = "a-password-of-more-than-sixteen-bytes"
HASHES = {
    "apr1": "$apr1$cVRJ3c2h$81uUbIgbr2uyO6uTDV2ML.",
    LONG: "$apr1$4T7aDv9c$cy7m7l8mtDr3vy0D/nEAo0",
    "sha1": "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=",
    "md5": "$1$/hkb6mUi$6QcMcJ.rurMNROri4brtm/",
    'sha256 "#$HOME': "$5$MeH9sNt/NmYAZIB.$C2Nf5VvA4DqhfMHbODUnCULjfrwhYKoy2I/.h/D0m35",
    "bcrypt": "$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW",
}


def users(name: str, hashes: dict[str, str]) -> IngressUserList:
    return IngressUserList(id=name, users=[IngressUser(name=user, password_hash=each) for user, each in hashes.items()])


def basic(user: str, password: str) -> str:
    return f"Authorization: Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"


def certificate(name: str, hosts: list[str], *names: str) -> IngressCertificate:
    data = self_signed(*names)
    return IngressCertificate(
        id=name, hosts=hosts, chain_pem=data["tls.crt"].decode(), key_pem=data["tls.key"].decode()
    )


async def test_the_rules_of_kubernetes_hold(ingress: LocalIngress) -> None:
    await ingress.apply(*routes_message({(NAMESPACE, name): spec for name, spec in SPECS.items()}))
    for case in CASES:
        answer = await ask(ingress.port, case.host, case.path)
        assert (answer.status, answer.echo.get("name")) == (200 if case.service else 404, case.service), case


async def test_no_path_or_host_spelling_bypasses_a_protected_route(ingress: LocalIngress) -> None:
    private = {"allow_from": ["192.0.2.0/24"]}
    paths = ("/admin", "/a/b:c", "/caf%C3%A9")
    await ingress.apply(
        route("x.test", "/public", "b"), *(route("x.test", each, **private) for each in paths), route("x.test")
    )
    for target in (
        *("/admin", "/a/../admin", "/%61dmin", "//admin", "/./admin", "/../admin", "/public/%2e%2E/admin/x"),
        *("/a/b%3Ac", "/a//b:c", "/caf%c3%a9", "/public//../admin", "http://x.test/admin"),
    ):
        assert (await ask(ingress.port, "x.test", target)).status == 403, target
    for target in (
        *(
            "/admin%2Fx",
            "/%2fadmin",
            "/public/..%2Fadmin",
            "/public/..;/admin",
            "/admin;x/y",
            "/admin\\x",
            "/admin%5Cx",
        ),
        *("/public/..\\admin", "/a;%2Fx/b:c", "/;x/admin", "/admin%00", "/%%361dmin", "/admin#x"),
    ):
        assert (await ask(ingress.port, "x.test", target)).status == 400, target
    for host in ("x.test/public", 'x.test:80";for=1.2.3.4', "x.test, other.test"):
        assert (await ask(ingress.port, host, "/admin")).status == 400, host
    assert (await ask(ingress.port, "x.test", "/admin", "Host: other.test")).status in (400, 403)
    for target, forwarded in {
        "/public/./x//y?q=/../%61&r=5%": "/public/x/y?q=/../%61&r=5%",
        "/public/group%2Fproject;v=1": "/public/group%2Fproject;v=1",
        "/.well-known/a+b%20c": "/.well-known/a+b%20c",
    }.items():
        assert (await ask(ingress.port, "x.test", target)).echo["target"] == forwarded


async def test_stripping_half_a_segment_does_not_expose_a_protected_path(ingress: LocalIngress) -> None:
    stripping = {"path_type": "StringPrefix", "strip_prefix": "/app"}
    await ingress.apply(
        route("x.test", "/app/admin", allow_from=["192.0.2.0/24"], **stripping),
        route("x.test", "/app", **stripping),
        route("y.test", "/app", **stripping),
    )
    expected = {"/app": 200, "/app/x": 200, "/app/admin": 403, "/appadmin": 404, "/app./admin": 404}
    assert {target: (await ask(ingress.port, "x.test", target)).status for target in expected} == expected
    assert (await ask(ingress.port, "y.test", "/appadmin")).echo["target"] == "/admin"  # as in Traefik


async def test_a_prefix_to_strip_may_end_with_a_slash(ingress: LocalIngress) -> None:
    spec = IngressSpec((IngressRule("x.test", "/app/", service="a", strip_prefix="/app/"),))
    await ingress.apply(*routes_message({(NAMESPACE, "web"): spec}))
    assert (await ask(ingress.port, "x.test", "/app/x")).echo.get("target") == "/x"


async def test_a_client_gets_no_tunnel_for_requests_that_the_proxy_would_not_see(ingress: LocalIngress) -> None:
    await ingress.apply(route("x.test"))

    async def forwarded(protocols: str) -> str | None:
        echo = (await ask(ingress.port, "x.test", "/", "Connection: Upgrade", f"Upgrade: {protocols}")).echo
        return echo["headers"].get("upgrade")

    for protocols in ("h2c", "h2", "h2c, H2C", "other, H2C-14"):
        assert await forwarded(protocols) is None, protocols
    # The parser of HAProxy 3 removes h2c from a list before any rule sees it. The rest is an ordinary offer.
    assert await forwarded("other") == "other"
    assert await forwarded("other, H2C") in (None, "other")


async def test_connect_is_not_forwarded(ingress: LocalIngress) -> None:
    """Many servers answer any method with 200, which would open a tunnel."""
    await ingress.apply(route("x.test"))
    for target in ("/", "x.test:80", "x.test:80/", "http://x.test:80/"):
        answer = await ask(ingress.port, "x.test:80", target, method="CONNECT")
        assert (answer.status in (400, 405), "server" in answer.headers) == (True, False), (target, answer)


async def test_forwarded_headers_prefixes_redirects_and_challenges(ingress: LocalIngress) -> None:
    challenge = IngressChallenge(host="secure.test", token="t0k-en", key_authorization="t0k-en.thumb_print")
    await ingress.apply(
        route("x.test", "/caf%C3%A9/v1", strip_prefix="/caf%C3%A9"),
        route("x.test", "/app", strip_prefix="/app"),
        route("x.test"),
        route("secure.test", redirect_to_https=True),
        route("closed.test", closed="SecretMissing"),
        route("empty.test", service="nowhere"),
        route("slow.test", timeout_ms=50),
        challenges=[challenge],
    )
    lies = ("X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Prefix", "X_Forwarded_For", "X-Real-IP", "Forwarded")
    lies += ("X_Real_IP", "X-Real_IP")
    headers = (await ask(ingress.port, "x.test:81", "/", *(f"{name}: lie" for name in lies))).echo["headers"]
    assert {name: value for name, value in headers.items() if name != "connection"} == {
        "host": "x.test:81",
        "x-real-ip": "127.0.0.1",
        "x-forwarded-for": "127.0.0.1",
        "x-forwarded-proto": "http",
        "x-forwarded-host": "x.test:81",
        "x-forwarded-port": str(ingress.port),
        "forwarded": 'for=127.0.0.1;host="x.test:81";proto=http',
    }
    for target, (forwarded, prefix) in {
        "/app": ("/", "/app"),
        "/app?q=1": ("/?q=1", "/app"),
        "/%61pp/x/y?q": ("/x/y?q", "/app"),
        "/caf%c3%a9/v1/x": ("/v1/x", "/caf%C3%A9"),
    }.items():
        echo = (await ask(ingress.port, "x.test", target)).echo
        assert (echo["target"], echo["headers"]["x-forwarded-prefix"]) == (forwarded, prefix)
    moved = await ask(ingress.port, "Secure.test:80", "/a?b=c")
    assert (moved.status, moved.headers["location"]) == (308, f"https://secure.test:{ingress.https_port}/a?b=c")
    assert (await ask(ingress.port, "secure.test", "/.well-known/acme-challenge/t0k-en")).body == b"t0k-en.thumb_print"
    assert (await ask(ingress.port, "secure.test", "/.well-known/acme-challenge/other")).status == 308
    assert ingress.report.challenge_tokens == ["t0k-en"]
    statuses = [(await ask(ingress.port, f"{host}.test", "/hang")).status for host in ("closed", "empty", "slow")]
    assert statuses == [503, 503, 504]


async def test_an_allow_list_and_the_headers_tell_the_families_apart(tmp_path: Path, replicas: dict[str, int]) -> None:
    family = "::1" if socket.has_dualstack_ipv6() else "127.0.0.1"
    own, other = ("::1/128", "0.0.0.0/0") if family == "::1" else ("127.0.0.0/8", "::/0")
    async with local_ingress(tmp_path, listen="[::1]:0" if family == "::1" else "127.0.0.1:0") as ingress:
        ingress.serve("a", replicas["a"])
        many = [f"10.{number}.0.0/16" for number in range(200)]
        await ingress.apply(route("in.test", allow_from=[*many, own]), route("out.test", allow_from=[other]))
        port = int(ingress.report.addresses[0].rpartition(":")[2])
        assert (await ask(port, "out.test", "/", "X-Forwarded-For: 10.0.0.1", address=family)).status == 403
        forwarded = (await ask(port, "in.test", address=family)).echo["headers"]["forwarded"]
        assert forwarded.startswith('for="[::1]";' if family == "::1" else "for=127.0.0.1;")


async def test_basic_authentication_fails_closed(ingress: LocalIngress) -> None:
    unusable = {"plain": "secret", "costly": "$2y$20$" + HASHES["bcrypt"][7:]}
    await ingress.apply(
        route("x.test", user_list="all", realm="My $HOME #1 100%"),
        route("nobody.test", user_list="unusable"),
        route("lost.test", user_list="missing"),
        user_lists=[users("all", HASHES), users("unusable", unusable)],
    )
    asked = await ask(ingress.port, "x.test")
    assert (asked.status, asked.headers["www-authenticate"]) == (401, 'Basic realm="My $HOME #1 100%"')
    for _ in range(2):  # the second time, they are remembered
        for user in HASHES:
            right = basic(user, LONG if user == LONG else "secret")
            assert (await ask(ingress.port, "x.test", "/", right)).status == 200, user
    for host, wrong in (
        *(("x.test", basic(user, "Secret")) for user in ("apr1", "sha1", "bcrypt", "stranger")),
        ("x.test", basic("apr1", "")),
        ("x.test", "Authorization: Bearer secret"),
        ("nobody.test", basic("plain", "secret")),
        ("nobody.test", basic("bcrypt", "secret")),
    ):
        assert (await ask(ingress.port, host, "/", wrong)).status == 401, wrong
    assert (await ask(ingress.port, "x.test", "/", basic("bcrypt", "secret"), basic("a", "b"))).status == 401
    assert (await ask(ingress.port, "lost.test", "/", basic("bcrypt", "secret"))).status == 503
    assert [each.id for each in ingress.report.rejected] == ["lost.test/", "nobody.test/"]
    guess = basic("bcrypt", "guess")
    refused = await eventually(
        lambda: ask(ingress.port, "x.test", "/", guess), lambda each: each.status != 401, poll_s=0
    )
    assert refused.status == 429
    assert (await ask(ingress.port, "x.test", "/", basic("bcrypt", "secret"))).status == 200


async def test_an_ingress_cannot_choose_the_address_whose_wrong_passwords_count(ingress: LocalIngress) -> None:
    trusting = route("x.test", user_list="all", trusted_proxies=["127.0.0.1"])
    await ingress.apply(trusting, user_lists=[users("all", HASHES)])
    for number in range(250):
        answer = await ask(ingress.port, "x.test", "/", basic("sha1", "guess"), f"X-Forwarded-For: 192.0.2.{number}")
        if answer.status != 401:
            break
    assert answer.status == 429


async def test_the_size_of_a_body_is_limited_also_without_a_length(
    ingress: LocalIngress, client: aiohttp.ClientSession
) -> None:
    await ingress.apply(route("x.test", max_body_size_bytes=100_000))
    curl = ("curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "-H", "Host: x.test", "-H", "Expect:", ingress.url)
    streamed = ("200", "413") if require_haproxy().version >= (2, 6) else ("411", "411")
    for how, expected in (
        (("--data-binary", "@-"), ("200", "413")),
        (("-T", "-"), streamed),
        (("-T", "-", "--http2-prior-knowledge"), streamed),
    ):
        assert (*[await output(*curl, *how, stdin=bytes(size)) for size in (100_000, 100_001)],) == expected, how
    async with client.ws_connect(ingress.url, headers={"Host": "x.test"}) as websocket:
        await websocket.send_str("x" * 200_000)
        assert len(await websocket.receive_str()) == 200_003


async def test_tls_by_name_with_http2_and_grpc(ingress: LocalIngress, tmp_path: Path) -> None:
    # The first one also names a host that is not its own.
    own, greedy = certificate("own", ["*.x.test"], "*.x.test"), certificate("greedy", ["y.test"], "y.test", "a.x.test")
    mismatched = certificate("mismatched", ["z.test"], "z.test")
    mismatched.key_pem = own.key_pem
    garbage = IngressCertificate(id="garbage", hosts=["g.test"], chain_pem="x", key_pem="y")
    trusted = tmp_path / "own.pem"
    trusted.write_text(own.chain_pem)
    async with grpc_echo() as port:
        ingress.serve("rpc", port)
        routes = route("*.x.test", "/echo.Echo", "rpc", protocol="h2c"), route("*.x.test", redirect_to_https=True)
        await ingress.apply(*routes, certificates=[greedy, mismatched, garbage, own])
        assert [each.id for each in ingress.report.rejected] == ["garbage", "mismatched"]
        url, resolve = f"https://a.x.test:{ingress.https_port}/", f"a.x.test:{ingress.https_port}:127.0.0.1"
        for version in ("1.1", "2"):
            argv = ("curl", "-s", "--cacert", str(trusted), "--resolve", resolve, f"--http{version}", url)
            body, _, used = (await output(*argv, "-w", "\n%{http_version}")).rpartition("\n")
            assert (used, json.loads(body)["headers"]["x-forwarded-proto"]) == (version, "https")
        context = ssl.create_default_context(cadata=own.chain_pem)
        refusal = await asyncio.gather(
            asyncio.open_connection("127.0.0.1", ingress.https_port, ssl=context, server_hostname="other.test"),
            return_exceptions=True,
        )
        assert "UNRECOGNIZED_NAME" in str(refusal[0]) or "unrecognized name" in str(refusal[0])
        options = [("grpc.default_authority", "a.x.test"), ("grpc.enable_http_proxy", 0)]
        credentials = grpc.ssl_channel_credentials(own.chain_pem.encode())
        for channel in (
            grpc.aio.secure_channel(f"127.0.0.1:{ingress.https_port}", credentials, options),
            grpc.aio.insecure_channel(f"127.0.0.1:{ingress.port}", options),
        ):
            async with channel:
                assert await channel.unary_unary("/echo.Echo/Once")(b"hello") == b"hello"
                assert await channel.unary_unary("/echo.Echo/Once")(b"").code() is grpc.StatusCode.NOT_FOUND
                stream = channel.stream_stream("/echo.Echo/Stream")()
                for message in (b"one", bytes(1_000_000), b"three"):
                    await stream.write(message)
                    assert await stream.read() == message
                await stream.done_writing()
                assert await stream.code() is grpc.StatusCode.OK


async def test_a_certificate_without_a_host_is_the_default_and_takes_no_name(ingress: LocalIngress) -> None:
    own, default = certificate("own", ["*.x.test"], "*.x.test"), certificate("default", [""], "a.x.test", "other.test")
    await ingress.apply(route(""), certificates=[own, default])
    for name, expected in (("a.x.test", own), ("other.test", default)):
        context = ssl.create_default_context(cadata=expected.chain_pem)
        _, writer = await asyncio.open_connection("127.0.0.1", ingress.https_port, ssl=context, server_hostname=name)
        assert writer.get_extra_info("ssl_object").getpeercert(True) == ssl.PEM_cert_to_DER_cert(expected.chain_pem)
        writer.close()


async def test_requests_follow_weights_and_readiness_without_a_reload(
    ingress: LocalIngress, replicas: dict[str, int], client: aiohttp.ClientSession
) -> None:
    async def shares() -> Counter[str]:
        names: Counter[str] = Counter()
        for _ in range(50):  # on one connection
            async with client.get(ingress.url, headers={"Host": "x.test"}) as answer:
                names[(await answer.json())["name"] if answer.ok else str(answer.status)] += 1
        return names

    async def settles(**expected: int) -> None:
        def close(found: Counter[str]) -> bool:
            return found.keys() == expected.keys() and all(abs(found[name] - expected[name]) <= 1 for name in found)

        await eventually(shares, close)

    await ingress.apply(route("x.test"))
    pid, (a, b, c, d) = ingress.pid, (replicas[name] for name in "abcd")
    ingress.serve("a", a, b, c, weights=(90, 10, 0))
    await settles(a=45, b=5)
    ingress.serve("a", c, d)
    await settles(c=25, d=25)
    ingress.serve("a")
    await settles(**{"503": 50})
    assert ingress.pid == pid
    ingress.serve("a", *list(replicas.values())[:5])  # more than the backend has servers
    await settles(**dict.fromkeys(list(replicas)[:5], 10))
    ingress.serve("a", a, b, session_affinity=SessionAffinity.CLIENT_IP)
    await eventually(shares, lambda found: len(found) == 1)
