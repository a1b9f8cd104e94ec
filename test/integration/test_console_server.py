"""The console's server under both of its hosts, on real coordinators."""

import asyncio
import base64
import contextlib
import json
import shutil
import ssl
import threading
from contextlib import closing

import aiohttp
import pytest

from cloudless import contexts
from cloudless.aio import work_pool
from cloudless.aio.clock import SystemClock
from cloudless.console import local, streams
from cloudless.console.projects import manifests
from cloudless.core.model import Role
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.identity.tls import MutualTls
from cloudless.testing.console_client import console_client, pasted
from cloudless.testing.coordinator import running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread
from cloudless.testing.releases import new_key, tiny_release
from cloudless.testing.waiting import eventually

WEB = {"metadata": {"name": "web"}, "spec": {"containers": [{"name": "main", "image": "docker.io/library/web:1"}]}}
COMPOSE = "services:\n  web:\n    image: web:${TAG:-1}\n"
HTTP = {"listen__http": "127.0.0.1:0"}


def origin_of(coordinator):
    return f"https://{coordinator.coordinator.rpc.http_address}"


def trusting(coordinator):
    return ssl.create_default_context(cadata=coordinator.admin.bundle_pem.decode())


def local_host(coordinator, addresses, token="", clock=None):
    context = contexts.Context(
        "test", tuple(addresses), coordinator.trust_domain, bundle=coordinator.admin.bundle_pem.decode(), token=token
    )
    return local.LocalHost(context, namespace="default", clock=clock or SystemClock(), timeout_ms=90_000)


@contextlib.asynccontextmanager
async def logged_in(coordinator, host, token):
    if host == "coordinator":
        async with console_client(origin_of(coordinator), tls=trusting(coordinator)) as client:
            await client.log_in(token=token)
            yield client
    else:
        served = local_host(coordinator, [coordinator.api_address], token)
        async with local.serving(served) as origin, console_client(origin) as client:
            await client.log_in(key=served.new_key())
            yield client


@pytest.fixture
async def coordinator(tmp_path):
    async with running_coordinator(tmp_path, **HTTP) as running:
        yield running


@pytest.fixture(params=["coordinator", "cloudlessctl"])
def host(request):
    return request.param


@pytest.fixture
async def console(coordinator, host):
    async with logged_in(coordinator, host, await coordinator.api_token((Role.ADMIN, "*"))) as client:
        yield client


async def frames(socket, until):
    """Without keepalives, up to the first one that satisfies `until`."""
    found = []
    while not (found and until(found[-1])):
        found += filter(None, [await socket.receive_json(timeout=90)])
    return found


async def test_a_session_needs_both_halves_its_own_origin_and_a_known_host(console, host):
    assert "HttpOnly" in console.set_cookie
    assert "SameSite=Strict" in console.set_cookie
    assert ("Secure" in console.set_cookie) == (host == "coordinator")
    assert "clt_" not in console.cookie
    other_port = console.origin.rpartition(":")[0] + ":1"
    for headers, status, reason in (
        ({"Cookie": ""}, 401, "NotLoggedIn"),
        ({"X-Cloudless-CSRF": "guess"}, 401, "NotLoggedIn"),
        ({"Origin": other_port}, 403, "WebPage"),
        ({"Origin": "null"}, 403, "WebPage"),
        ({"Sec-Fetch-Site": "same-site"}, 403, "WebPage"),
        ({"Host": "rebound.example", "Origin": "http://rebound.example"}, 403, "HostUnknown"),
    ):
        for verb, path, body in (("POST", "/v1/workloads", WEB), ("GET", "/console/session", None)):
            assert (await console.json(verb, path, body, status=status, headers=headers))["reason"] == reason
    crowded = {"Cookie": f'broken="a; b\\; {console.cookie}'}  # of another program on this host
    assert (await console.json("GET", "/v1/workloads", headers=crowded))["workloads"] == []

    with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
        async with console.socket("/console/streams", origin=other_port):
            pass
    for path, more in (("/console/streams", {}), ("/console/terminal", {"replicaId": "web-1"})):
        async with console.socket(path, csrfToken="guess", **more) as socket:
            assert (await socket.receive_json(timeout=90))["error"]["reason"] == "NotLoggedIn"
    assert (await console.json("GET", "/console/download?ticket=guess", status=403))["reason"] == "LinkExpired"


async def test_pages_have_a_strict_policy_and_paths_reach_no_other_file(console):
    async with console.http.get(console.origin + "/nodes/n1", headers={"Accept": "text/html"}) as page:
        assert (page.status, page.content_type) == (200, "text/html")
        policy = dict(part.split(" ", 1) for part in page.headers["Content-Security-Policy"].split("; "))
    assert [policy[name] for name in ("script-src", "default-src", "frame-ancestors")] == ["'self'", "'none'", "'none'"]
    assert (await console.json("GET", "/assets/..%2f..%2fserver.py", status=404))["reason"] == "RouteUnknown"


async def test_a_viewer_reads_but_cannot_write_and_the_audit_log_names_the_user(coordinator, console, host):
    token = await coordinator.api_token((Role.VIEWER, "shop"), by=await coordinator.user("vic", (Role.VIEWER, "shop")))
    async with logged_in(coordinator, host, token) as viewer:
        allowed = set((await viewer.json("GET", "/console/permissions?namespace=shop"))["allowed"])
        assert {"ListWorkloads", "WatchReplicas"} <= allowed
        assert not {"ScaleWorkload", "Exec", "IssueBucketKey", "PutUser"} & allowed
        assert "ListWorkloads" not in (await viewer.json("GET", "/console/permissions?namespace=other"))["allowed"]
        assert await viewer.json("GET", "/console/namespaces") == {"namespaces": ["shop"]}
        await viewer.json("POST", "/v1/workloads?namespace=shop", WEB, status=403)
        await viewer.json("POST", "/console/manifests:apply", {"text": COMPOSE, "namespace": "shop"}, status=403)
        await viewer.json("POST", "/console/join", {}, status=403)
        async with viewer.socket("/console/terminal", namespace="shop", replicaId="web-1") as socket:
            assert (await socket.receive_json(timeout=90))["error"]["code"] == "permission_denied"
    assert not coordinator.state.workloads
    result = await eventually(
        lambda: console.json("GET", "/v1/audit?namespace=shop&action=CreateWorkload"),
        lambda result: result["records"],
        timeout_s=90,
        poll_s=0.1,
    )
    denied = result["records"]
    assert (denied[0]["actor"], denied[0]["outcome"], denied[0]["source"]) == ("user/vic", "denied", "127.0.0.1")


@pytest.mark.parametrize("path", ["/console/manifests:plan", "/v1/workloads"])
async def test_a_viewer_is_refused_before_a_large_body_is_read(coordinator, host, path):
    refused = asyncio.Event()

    async def body():
        yield b'{"text": "'
        await refused.wait()

    async with logged_in(coordinator, host, await coordinator.api_token((Role.VIEWER, "shop"))) as viewer:
        async with viewer.request("POST", path, data=body()) as answer:
            assert (answer.status, (await answer.json())["error"]["reason"]) == (403, "RoleRequired")
        refused.set()


async def test_a_parse_of_one_namespace_does_not_hold_up_another(coordinator, monkeypatch):
    began, finish, read = threading.Event(), threading.Event(), manifests.read

    def slow_in_busy(form, namespace, *rest):
        if namespace == "busy":
            began.set()
            finish.wait()
        return read(form, namespace, *rest)

    async def plan(namespace):
        token = await coordinator.api_token((Role.OPERATOR, namespace))
        async with logged_in(coordinator, "coordinator", token) as user:
            return await user.json("POST", "/console/manifests:plan", pasted(COMPOSE, name="a", namespace=namespace))

    monkeypatch.setattr(manifests, "read", slow_in_busy)
    busy = asyncio.gather(*(plan("busy") for _ in range(work_pool.THREADS + 1)))
    try:
        await asyncio.to_thread(began.wait, 90)
        assert (await plan("shop"))["resources"][0]["changed"] == "created"
        assert not busy.done()
    finally:
        finish.set()
        await busy


async def test_a_write_that_the_page_retries_is_applied_once(console):
    first = await console.json("POST", "/v1/workloads", WEB, headers={"Idempotency-Key": "k1"})
    again = {"Idempotency-Key": "k1", "Cloudless-Request-Age": "50"}
    repeated = await console.json("POST", "/v1/workloads", WEB, headers=again)
    assert repeated["workload"]["metadata"] == first["workload"]["metadata"]
    await console.json("POST", "/v1/workloads", WEB, status=409, headers={"Idempotency-Key": "k2"})


async def test_one_socket_carries_many_streams_up_to_a_limit_until_logout(console, monkeypatch):
    monkeypatch.setattr(streams, "STREAMS_MAX", 2)
    async with console.socket("/console/streams") as socket:
        for number, target in enumerate(("/v1/workloads", "/v1/nothing:watch")):
            await socket.send_json({"id": number, "open": target})
            assert (await frames(socket, lambda frame: "end" in frame))[-1]["error"]["reason"] in (
                "NotStream",
                "RouteUnknown",
            )
        for number in (2, 3, 4):
            await socket.send_json({"id": number, "open": "/v1/workloads:watch?namespace=shop"})
        last = (await frames(socket, lambda frame: "end" in frame))[-1]
        assert (last["id"], last["error"]["reason"]) == (4, "TooManyStreams")
        await socket.send_json({"id": 2, "close": True})
        await socket.send_json({"id": 5, "open": "/v1/nodes:watch"})
        await frames(socket, lambda frame: frame["id"] == 5 and frame["messages"][-1]["synced"])
        await console.json("POST", "/v1/workloads?namespace=shop", WEB)
        last = (await frames(socket, lambda frame: "web" in json.dumps(frame)))[-1]
        assert last["id"] == 3
        assert await console.json("GET", "/console/namespaces") == {"namespaces": ["default", "shop"]}

        async def drained():
            return [frame async for frame in socket]

        async with asyncio.timeout(90):
            await asyncio.gather(console.json("POST", "/console/logout"), drained())


SHOP = """\
services:
  web:
    image: web:${TAG:-1}
    user: "1000"
    env_file: .env
    secrets: [key]
    volumes: [./data:/data, ./settings:/settings, ./site.conf:/etc/site.conf:ro, /etc/localtime:/etc/localtime:ro]
  proxy:
    image: proxy:1
    volumes: [./conf:/conf:ro]
secrets: {key: {file: ./key.txt}}
"""
SHOP_FILES = {
    "compose.yaml": SHOP,
    ".env": "PASSWORD=one\nMODE=fast\n",
    "key.txt": "s3cr3t",
    "site.conf": "listen 80\n",
    "settings/a.ini": "a=1",
    **{f"conf/{name}": name for name in ("z", "a/one", "a/deep/two", "b/three", "private")},
}


@pytest.fixture
async def shop(coordinator, tmp_path, monkeypatch):
    """An app from `compose up`, with each kind of mounted file. Returns a function that gives the workloads' specs."""
    monkeypatch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)  # there is no node
    monkeypatch.setattr("cloudless.ctl.commands.compose.front_end.Terminal.upload", lambda *_: None)
    monkeypatch.setenv("TAG", "7")
    for name, text in SHOP_FILES.items():
        (path := tmp_path / "shop" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod({"conf/private": 0o600, "site.conf": 0o600, "conf/z": 0o755}.get(name, 0o644))
    done = await in_thread(coordinator.admin_context, "compose", "-f", str(tmp_path / "shop/compose.yaml"), "up", "-d")
    assert done.code == 0, done
    shutil.rmtree(tmp_path / "shop")
    monkeypatch.setenv("TAG", "of-the-server")
    return lambda: {name: each.spec for (_, name), each in coordinator.state.workloads.items()}


async def test_a_page_gets_the_findings_on_its_write(console, shop):
    async with console.request("DELETE", "/v1/workloads/shop-web") as answer:
        (finding,) = json.loads(answer.headers["Cloudless-Findings"])
    assert finding.startswith("workload/shop-web belongs to app shop, whose next deployment creates it again")


async def test_an_app_from_a_directory_is_edited_without_that_directory(console, shop):
    named, before = {"namespace": "default", "name": "shop"}, shop()

    async def send(verb, files, *, revision=1, status=200):
        body = pasted(None, files, **named, revision=revision)
        return await console.json("POST", f"/console/manifests:{verb}", body, status=status)

    def lines(found):
        return {each["name"]: [line for line in each["lines"] if line[0] in "+-"] for each in found}

    source = await console.json("POST", "/console/app:source", named)
    assert not source["readOnly"]
    assert {each["name"]: each["text"] for each in source["files"]}.items() >= SHOP_FILES.items()
    same = await send("plan", {})
    assert {each["changed"] for each in same["resources"] if each["kind"] != "App"} == {"unchanged"}, same
    assert not same["diffs"]

    edits = {".env": "PASSWORD=two\nMODE=fast\n", "site.conf": "listen 81\n"}
    planned, expected = await send("plan", edits), {".env": ["-PASSWORD=one", "+PASSWORD=two"]}
    expected["site.conf"] = ["-listen 80", "+listen 81"]
    assert lines(planned["diffs"]) == expected
    assert [each.split()[-1] for each in lines(planned["resourceDiffs"])["workload/shop-web"]] == ["one", "two"]
    assert shop() == before
    await send("apply", edits)
    assert shop()["shop-proxy"] == before["shop-proxy"]
    assert shop()["shop-web"].volumes == before["shop-web"].volumes
    assert shop()["shop-web"].containers[0].image == before["shop-web"].containers[0].image
    assert lines((await console.json("POST", "/console/app:diff", {**named, "before": 1}))["diffs"]) == expected

    stale = await send("apply", {".env": "A=b"})
    assert stale["resources"][0]["error"]["reason"] == "RevisionMismatch"
    moved = {"compose.yaml": SHOP.replace("./data", "./other")}
    assert (await send("apply", moved, revision=2, status=409))["reason"] == "DataDetached"
    assert "another app" in str((await send("apply", {"compose.yaml": "name: blog\n" + SHOP}, revision=2))["problems"])
    again = await console.json("POST", "/console/manifests:apply", pasted(COMPOSE, name="shop"), status=409)
    assert "already has an app shop" in again["message"]
    smaller = {
        "compose.yaml": SHOP.replace("  proxy:\n", "  proxy:\n    profiles: [off]\n").replace("proxy:\n", "x:\n")
    }
    assert ("shop-proxy", "deleted") in [
        (each["name"], each["changed"]) for each in (await send("plan", smaller, revision=2))["resources"]
    ]


async def test_a_viewer_reads_no_variable_or_mounted_file_of_a_compose_app(coordinator, console, host):
    text = (
        COMPOSE
        + """\
    env_file: .env
    command: [serve, $WORD]
    healthcheck: {test: ping $WORD}
    post_start: [{command: login $WORD}]
    labels: {users: $WORD, "not a key": $WORD}
    volumes: [./site.conf:/site.conf:ro, ./data:/data]
"""
    )
    files = {".env": "WORD=tweet", "site.conf": "tweet", "data/rows": "\0\0\0tweet!"}
    await console.json("POST", "/console/manifests:apply", pasted(text, files, name="shop"))
    await console.json("POST", "/v1/workloads", WEB | {"metadata": {"name": "web", "annotations": {"a": "plain"}}})
    maps = [each["metadata"]["name"] for each in (await console.json("GET", "/v1/configmaps"))["configmaps"]]
    paths = ["workloads", "workloads/shop-web", "workloads/shop-web/revisions", "workloads:watch", "configmaps"]
    paths += ["configmaps:watch", *(f"configmaps/{name}" for name in maps)]

    async def shows(client, path):
        async with client.request("GET", f"/v1/{path}") as answer:
            assert answer.status == 200
            seen = b""
            while b'"synced":true' not in seen.replace(b" ", b"") and (more := await answer.content.readany()):
                seen += more
        return b"tweet" in seen or base64.b64encode(b"tweet!") in seen

    async with logged_in(coordinator, host, await coordinator.api_token((Role.VIEWER, "default"))) as viewer:
        for path in paths:
            assert (await shows(console, path), await shows(viewer, path)) == (True, False), path
        assert "plain" in str(await viewer.json("GET", "/v1/workloads/web"))


async def test_pasted_files_become_an_app_and_manifests_without_a_name_do_not(coordinator, console, monkeypatch):
    monkeypatch.setenv("TAG", "of-the-server")
    text = COMPOSE + "    volumes: [data:/data]\nvolumes: {data: }\n"
    planned = await console.json("POST", "/console/manifests:plan", pasted(text, name="shop"))
    assert {each["kind"] for each in planned["resources"] if each["changed"] == "created"} >= {"App", "Volume"}
    assert [change["change"] for change in planned["plan"]["changes"]] == ["pending"]
    assert not coordinator.state.workloads
    for revision, files in enumerate(({"compose.yaml": text}, {".env": "TAG=2"})):
        await console.json("POST", "/console/manifests:apply", pasted(None, files, name="shop", revision=revision))
        assert coordinator.state.workloads["default", "shop-web"].spec.containers[0].image.endswith(f":{revision + 1}")

    def manifest(metadata, body):
        return f"{{apiVersion: cloudless.dev/v1, metadata: {metadata}, {body}}}"

    owned = "{name: own, labels: {com.docker.compose.project: blog}}"
    for body in ("kind: Secret, stringData: {a: b}", "kind: ConfigMap, spec: {}", "kind: Volume, spec: {}",
                 "kind: NetworkPolicy, spec: {selector: {}, ingress: {allow: []}}"):  # fmt: skip
        for metadata, status in ((owned, 200), ("{name: own}", 409)):
            await console.json("POST", "/console/manifests:apply", pasted(manifest(metadata, body)), status=status)
    one, two = ({"a.yaml": manifest("{name: c}", f"kind: ConfigMap, spec: {{data: {{a: {x}}}}}")} for x in "xy")
    await console.json("POST", "/console/manifests:apply", pasted(None, one, name="plain"))
    planned = await console.json("POST", "/console/manifests:plan", pasted(None, two, name="plain", revision=1))
    assert [each["name"] for each in planned["diffs"] + planned["resourceDiffs"]] == ["a.yaml", "configmap/c"]
    await console.json("POST", "/console/manifests:plan", pasted("#" * (2**20 + 1)), status=400)


async def test_an_app_follows_a_repository_with_a_new_deploy_key(console):
    asked = {"namespace": "default", "name": "shop", "url": "git@127.0.0.1:shop.git", "variables": "A=b", "isNew": True}
    await console.json("POST", "/console/app:follow", {**asked, "path": "../up"}, status=400)
    assert not (await console.json("GET", "/v1/secrets"))["secrets"]
    assert (await console.json("POST", "/console/app:follow", asked))["deployKey"].startswith("ssh-ed25519 ")
    await console.json("POST", "/console/app:follow", asked, status=409)
    before = (await console.json("GET", "/v1/apps/shop"))["app"]
    assert not (await console.json("POST", "/console/app:follow", {**asked, "variables": "", "isNew": False}))[
        "deployKey"
    ]
    after = (await console.json("GET", "/v1/apps/shop"))["app"]
    assert after["spec"] == before["spec"]
    assert after["git"]["envVersion"] != before["git"]["envVersion"]


async def test_a_key_logs_in_once_and_a_session_ends_with_its_logout(coordinator):
    class Clock(SystemClock):
        ahead_ms = 0

        def monotonic_ms(self):
            return super().monotonic_ms() + self.ahead_ms

    clock = Clock()
    served = local_host(coordinator, [coordinator.api_address], await coordinator.api_token((Role.VIEWER, "*")), clock)
    async with local.serving(served) as origin, console_client(origin) as client:
        used, late = served.new_key(), served.new_key()
        await client.log_in(key=used)
        assert (await client.json("POST", "/console/login", {"key": used}, status=401))["reason"] == "KeyRefused"
        clock.ahead_ms = local.KEY_TTL_MS + 1
        await client.json("POST", "/console/login", {"key": late}, status=401)
        await client.json("POST", "/console/logout")
        await client.json("GET", "/v1/nodes", status=401)


async def test_coordinator_rejects_browser_certificates_and_revoked_tokens(coordinator):
    token = await coordinator.api_token((Role.VIEWER, "*"))
    async with console_client(origin_of(coordinator), tls=MutualTls.of(coordinator.admin).dialling) as client:
        await client.json("GET", "/v1/nodes", status=401)
        await client.json("POST", "/console/login", {"token": token[:-4] + "AAAA"}, status=401)
        await client.log_in(token=token)
        await client.json("POST", "/v1/workloads", WEB, status=403)
        user = (await client.json("GET", "/console/session"))["user"]
        async with client.socket("/console/streams") as socket:
            await socket.send_json({"id": 1, "open": "/v1/nodes:watch"})
            await frames(socket, lambda frame: "messages" in frame)
            await client.json("DELETE", f"/v1/apitokens/{user['tokenId']}")
            async with asyncio.timeout(90):
                ended = (await frames(socket, lambda frame: "end" in frame))[-1]
            assert ended["error"]["code"] == "unauthenticated"
        await client.json("GET", "/console/session", status=401)


async def test_a_copied_cookie_ends_with_the_logout_and_the_pasted_token_does_not(coordinator):
    token = await coordinator.api_token((Role.VIEWER, "*"))
    async with logged_in(coordinator, "coordinator", token) as copy:
        first = copy.cookie, copy.csrf_token
        for _ in range(2):
            await copy.json("GET", "/v1/nodes")
            await copy.json("POST", "/console/logout")  # the client keeps its cookie
            for path in ("/v1/nodes", "/console/session"):
                assert (await copy.json("GET", path, status=401))["reason"] == "NotLoggedIn"
            await copy.log_in(token=token)
        copy.cookie, copy.csrf_token = first
        await copy.json("GET", "/v1/nodes", status=401)


async def test_a_coordinator_makes_no_recovery_key(coordinator):
    async with logged_in(coordinator, "coordinator", await coordinator.api_token((Role.ADMIN, "*"))) as client:
        await client.json("POST", "/console/recovery-key", {}, status=403)


async def test_sessions_outlive_the_leader(tmp_path):
    async with running_coordinators(tmp_path, **HTTP) as cluster:
        leader = await cluster.leader()
        survivor = next(each for each in cluster.members.values() if each is not leader)
        token = await leader.api_token((Role.ADMIN, "*"))
        served = local_host(leader, [leader.api_address, survivor.api_address], token)
        async with (
            local.serving(served) as origin,
            console_client(origin) as ctl,
            console_client(origin_of(leader), tls=trusting(leader)) as direct,
        ):
            await ctl.log_in(key=served.new_key())
            # One name for all coordinators, as behind a load balancer.
            shared = {"Host": "localhost", "Origin": "https://localhost"}
            await direct.log_in(token=token, headers=shared)
            await cluster.kill(leader.config.id)
            await ctl.json("POST", "/v1/workloads", WEB)
            direct.origin = origin_of(survivor)
            async with asyncio.timeout(90):
                while True:
                    async with direct.request("GET", "/v1/workloads/web", headers=shared) as answer:
                        if answer.status not in (503, 504):
                            break
            assert answer.status == 200


async def test_the_released_form_of_a_pasted_file_is_applied(coordinator, console):
    pasted = {"text": "services: {web: {image: 'web:${TAG}'}}", "variables": {"TAG": "2"}}
    assert (await console.json("POST", "/console/manifests:apply", pasted))["problems"] == []
    (workload,) = coordinator.state.workloads.values()
    assert workload.spec.containers[0].image.endswith("web:2")
    stateful = {"text": "services: {db: {image: 'db:1', volumes: ['data:/data']}}\nvolumes: {data: }"}
    assert "needs a name" in str((await console.json("POST", "/console/manifests:plan", stateful))["problems"])
    assert (await console.json("POST", "/console/manifests:plan", stateful | {"project": "shop"}))["problems"] == []
    manifest = {"text": "{apiVersion: v1, kind: ConfigMap, metadata: {name: notes}, data: {a: b}}"}
    (created,) = (await console.json("POST", "/console/manifests:apply", manifest))["resources"]
    assert (created["kind"], created["changed"]) == ("ConfigMap", "created")


async def test_no_join_command_is_shown_that_cannot_work(coordinator):
    async with logged_in(coordinator, "coordinator", await coordinator.api_token((Role.ADMIN, "*"))) as admin:
        refusal = await admin.json("POST", "/console/join", {}, status=400)
        assert (refusal["reason"], "cloudlessctl start" in refusal["remedy"]) == ("FabricOnLoopback", True)
        assert [token["revoked"] for token in (await admin.json("GET", "/v1/tokens"))["tokens"]] == [True]


async def test_there_is_a_join_command_for_each_system(coordinator, tmp_path):
    tiny_release(tmp_path / "release", new_key(tmp_path))
    with closing(App(environment={"CLOUDLESS_CONFIG": str(coordinator.admin_context)})) as app:
        await asyncio.to_thread(upload, app, tmp_path / "release", current=True)
    async with logged_in(coordinator, "coordinator", await coordinator.api_token((Role.ADMIN, "*"))) as admin:
        made = await admin.json("POST", "/console/join", {"node": "air"})
        lines = made["hostCommands"]
        assert (len(made["command"]) < 300, "+m" in lines["macos"], "--name=air" in lines["windows"]) == (True,) * 3


async def test_the_join_command_comes_with_the_ports_that_it_opens(coordinator):
    service = {"metadata": {"name": "db"}, "spec": {"workload": "db", "ports": [{"port": 80, "nodePort": 5432}]}}
    form = {"archive": "https://example.org/source.tar.gz"}
    async with logged_in(coordinator, "coordinator", await coordinator.api_token((Role.ADMIN, "*"))) as admin:
        manifest = json.dumps({"apiVersion": "cloudless.dev/v1", "kind": "Service", **service})
        await admin.json("POST", "/console/manifests:apply", {"text": manifest})
        assert "port 5432 (default/db)" in (await admin.json("POST", "/console/join", form))["limits"][0]
        form["labels"] = {"network.cloudless.io/node-ports": "false"}
        assert (await admin.json("POST", "/console/join", form))["limits"] == []
