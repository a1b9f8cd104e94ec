"""Route tables and statuses through a real coordinator, with scripted agents and the CLI."""

import asyncio
import contextlib
import json
from types import SimpleNamespace

import pytest

from cloudless.api.v1 import ingress_pb2, ingress_pb2_grpc, session_pb2, session_pb2_grpc
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.client import AsyncClient
from cloudless.coordinator.core.commands import RemoveNode, UpdateNode
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.ingress import shares
from cloudless.coordinator.network.ingress import table as tables
from cloudless.coordinator.network.public_hosts import public_host
from cloudless.core.model import Coordinator
from cloudless.core.service import Service, ServiceEndpoint
from cloudless.errors import DeadlineExceeded, Unavailable
from cloudless.host import dns
from cloudless.resources.ingress.backend_checks import backend_id, endpoint_id
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.coordinator import running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread
from cloudless.testing.waiting import eventually

HEAD = "apiVersion: cloudless.dev/v1\nkind: "
SERVICE = HEAD + "Service\nmetadata: {name: web}\nspec: {ports: [{port: 80}], backends: [{addresses: [192.0.2.9]}]}\n"
HASH = "$2y$05$" + "a" * 53
SETTINGS = {"session__heartbeat_interval_ms": 60_000}  # the scripted agents send none


def ingress(rule="", more="", name="web"):
    rules = f"[{{host: {name}.example.org, service: web, {rule}}}]"
    return HEAD + f"Ingress\nmetadata: {{name: {name}}}\nspec: {{rules: {rules}, tls: [{{issuer: none}}], {more}}}\n"


class Agent:
    def __init__(self, call):
        self.call, self.tables = call, []

    async def until(self, wanted):
        async with asyncio.timeout(60):
            while True:
                message = await self.call.read()
                if message.HasField("ingress"):
                    self.tables.append(message.ingress)
                if wanted(message):
                    return message

    async def table(self, wanted=lambda table: True):
        return (await self.until(lambda message: message.HasField("ingress") and wanted(message.ingress))).ingress

    async def catch_up(self):
        """Everything that was due has been sent before a heartbeat is acknowledged by a current coordinator."""
        while True:
            await self.call.write(session_pb2.ConnectRequest(heartbeat={"sequence": 1}))
            if (await self.until(lambda message: message.HasField("heartbeat_ack"))).heartbeat_ack.HasField("storage"):
                return

    async def report(self, **fields):
        await self.call.write(session_pb2.ConnectRequest(ingress=pb.IngressReport(**fields)))


@contextlib.asynccontextmanager
async def connected(coordinator, credentials, **hello):
    async with coordinator.channel(credentials) as channel:
        call = session_pb2_grpc.SessionServiceStub(channel).Connect()
        await call.write(session_pb2.ConnectRequest(hello={"instance_id": "i", "ingress": True, **hello}))
        yield Agent(call)
        call.cancel()


async def label(coordinator, node):
    await coordinator.store.propose(UpdateNode(node, set_labels={INGRESS_LABEL: "true"}), actor="user/admin")


@pytest.fixture
async def coordinator(tmp_path, monkeypatch):
    monkeypatch.setattr(dns, "addresses_of", lambda name: {"127.0.0.1"})
    async with running_coordinator(tmp_path, **SETTINGS) as running:
        yield running


@pytest.fixture
def ctl(coordinator):
    async def run(line, stdin="", code=0):
        done = await in_thread(coordinator.admin_context, *line.split(), stdin=stdin)
        assert code is None or done.code == code, done
        return done.out + done.err

    return run


@pytest.fixture
async def vps(coordinator):
    credentials = await coordinator.node("vps")
    await label(coordinator, "vps")
    async with connected(coordinator, credentials) as agent:
        yield agent


async def test_only_a_node_that_an_administrator_labelled_gets_tables(coordinator, ctl):
    await ctl("apply -f -", ingress())
    vps, old = await coordinator.node("vps"), await coordinator.node("old")
    await label(coordinator, "old")
    async with connected(coordinator, old, ingress=False) as agent:
        await agent.catch_up()
        assert not agent.tables
    async with connected(coordinator, vps, device={"labels": {INGRESS_LABEL: "true"}}) as agent:
        await agent.report(revision=1, addresses=[":80"])
        await agent.catch_up()
        assert not agent.tables
        assert json.loads(await ctl("get ingress -o json"))["items"][0]["status"]["addresses"] == []
        await label(coordinator, "vps")
        assert [route.id for route in (await agent.table()).routes] == ["default/web/0"]
        await ctl(f"label node vps {INGRESS_LABEL}-")
        assert not (await agent.table(lambda table: not table.enabled)).routes
    async with connected(coordinator, vps, ingress_running=True) as agent:
        assert not (await agent.table()).enabled
        await label(coordinator, "vps")
        assert (await agent.table()).enabled
        await coordinator.store.propose(RemoveNode("vps"), actor="user/admin")
        await agent.table(lambda table: not table.enabled)


@pytest.mark.slow
async def test_every_coordinator_sends_tables_and_shows_reports(tmp_path):
    async with running_coordinators(tmp_path, 2, **SETTINGS) as cluster:
        one, other = cluster.members.values()
        assert (await in_thread(one.admin_context, "apply", "-f", "-", stdin=ingress())).code == 0
        credentials = await one.node("vps")
        assert (await in_thread(one.admin_context, "label", "node", "vps", f"{INGRESS_LABEL}=true")).code == 0
        async with connected(other, credentials) as agent:
            assert (
                await in_thread(one.admin_context, "apply", "-f", "-", stdin=SERVICE + "---\n" + ingress("path: /a"))
            ).code == 0
            table = await agent.table(lambda table: table.routes[0].path == "/a")
            await agent.report(revision=table.revision, addresses=[":80"])
            assert (await in_thread(one.admin_context, "wait", "ingress/web", "--for", "ready")).code == 0


async def test_a_firewall_that_blocks_the_sites_is_a_problem(coordinator, ctl):
    await ctl("apply -f -", SERVICE + "---\n" + ingress("port: 80"))
    credentials = await coordinator.node("vps")
    await label(coordinator, "vps")
    http = {"scheme": "http", "port": 80, "reason": "PortBlocked", "cause": "ufw blocks it", "remedy": "ufw allow 80"}
    listening = {"revision": 10**6, "addresses": [":80"], "https_addresses": [":443"]}
    async with connected(coordinator, credentials) as vps:
        for closed, ready in (([http], True), ([http, http | {"scheme": "https", "port": 443}], False), ([], True)):
            await vps.report(**listening, closed=closed)

            def is_shown(text, closed=closed, ready=ready):
                status = json.loads(text)["items"][0]["status"]
                named = [each["remedy"] for each in status.get("problems", ()) if each["reason"] == "PortBlocked"]
                return (status.get("ready", False), "".join(named).count("ufw allow")) == (ready, len(closed))

            await eventually(lambda: ctl("get ingress -o json"), is_shown)
            assert ("cannot reach port 80 (HTTP) of node vps" in await ctl("get problems -o wide")) is bool(closed)


@pytest.mark.parametrize(
    ("advertised", "seen_at", "shown"),
    [
        (("vps.example.org", "10.0.0.7"), "10.0.0.7", "vps.example.org"),
        (("203.0.113.5", "10.0.0.7"), "10.0.0.7", "203.0.113.5"),
        (("203.0.113.5", "10.0.0.7"), "203.0.113.5", "203.0.113.5"),
        (("203.0.113.5", "10.0.0.7"), "10.0.0.8", "10.0.0.8"),
        (("127.0.0.1", "10.0.0.7"), "10.0.0.7", "10.0.0.7"),
    ],
)
def test_a_node_behind_nat_has_the_public_address_of_the_coordinator_beside_it(advertised, seen_at, shown):
    coordinator = Coordinator("c1", api_addresses=tuple(f"{host}:8443" for host in advertised))
    assert public_host(SimpleNamespace(coordinators={"c1": coordinator}), seen_at) == shown


async def test_the_status_says_why_a_name_does_not_work(coordinator, ctl):
    assert "no node is labelled for ingress" in await ctl("apply -f - --wait", ingress("port: http"), code=1)
    credentials = await coordinator.node("vps")
    await label(coordinator, "vps")
    async with connected(coordinator, credentials) as vps, coordinator.channel() as channel:
        watch = ingress_pb2_grpc.IngressServiceStub(channel).WatchIngresses(ingress_pb2.WatchIngressesRequest())

        async def shown(*reasons):
            async with asyncio.timeout(60):
                while True:
                    seen = await watch.read()
                    if seen.HasField("ingress") and reasons == tuple(p.reason for p in seen.ingress.status.problems):
                        return

        await shown("NodeSilent", "ServiceMissing")
        await vps.report(reason="PortTaken", message="port 80 is in use")
        await shown("PortTaken", "ServiceMissing")
        while "default/web" not in (found := await ctl("doctor", code=1)):
            assert "reachable" in found, found
            assert "c1 answers" not in found, found  # doctor gives a coordinator only seconds
        assert "default/web: node vps runs no proxy: port 80 is in use" in found
        await vps.report(revision=(await vps.table()).revision, addresses=[":8080"])
        await ctl("apply -f -", SERVICE.replace("backends: [{addresses: [192.0.2.9]}]", "workload: web"))
        await shown("PortMissing")
        assert "name one of its ports in the rule: 80" in await ctl("describe ingress web")
        await ctl("apply -f -", ingress("path: /new"))
        await shown("NotApplied", "NoReadyReplica")
        assert "has not applied" in await ctl("wait ingress/web --for ready --timeout 1ms", code=None)
        revision = (await vps.table(lambda table: table.routes[0].path == "/new")).revision
        await vps.report(revision=revision, addresses=[":8080"], rejected=[{"id": "default/web/0", "message": "no"}])
        await ctl("apply -f -", SERVICE)
        await shown("RouteRejected")
        await vps.report(revision=revision, addresses=[":8080"])
        await shown()
        assert "ingress/web serves web.example.org at 127.0.0.1:8080" in await ctl(
            "apply -f - --wait", ingress("path: /new")
        )
        assert json.loads(await ctl("get ingress -o json"))["items"][0]["status"]["addresses"] == ["127.0.0.1:8080"]
        assert "+    path: /b" in (await ctl("diff -f -", ingress("path: /b"), code=1)).replace("      ", "    ")


async def test_whatever_is_wrong_with_the_secret_closes_the_route(ctl, vps):
    await ctl("apply -f -", ingress(more="basicAuth: {secret: users}"))
    write = "secret create generic users --from-file auth=-"
    for line, text, reason in (
        ("get ingress", "", "SecretMissing"),
        (write, "al:hunter2", "SecretInvalid"),
        (write, f"al:{HASH}", ""),
        (write + " --audience other", f"al:{HASH}", "SecretWrongAudience"),
        (write + " --audience web", f"al:{HASH}", ""),
        ("delete secret users", "", "SecretMissing"),
    ):
        await ctl(line, text)
        table = await vps.table(lambda table, reason=reason: [route.closed for route in table.routes] == [reason])
        users = [(user.name, user.password_hash) for each in table.user_lists for user in each.users]
        assert users == ([] if reason else [("al", HASH)])
        described = await ctl("describe ingress web")
        assert reason in described
        assert "hunter2" not in described
    assert all(route.closed or route.user_list for table in vps.tables for route in table.routes)


async def test_a_route_closes_when_its_secret_expires(coordinator, ctl, vps, monkeypatch):
    await ctl("secret create generic users --from-file auth=- --expires 1h", f"al:{HASH}")
    await ctl("apply -f -", ingress(more="basicAuth: {secret: users}"))
    await vps.table(lambda table: table.user_lists)
    feed = coordinator.hub._ingress
    at_ms = feed._built.stale_at_ms

    class Clock:
        monotonic_ms = feed._clock.monotonic_ms
        now_ms = iter([at_ms - 1] * 2 + [at_ms] * 100).__next__

    monkeypatch.setattr(feed, "_clock", Clock)
    feed.changed(None)
    assert (await vps.table()).routes[0].closed == "SecretExpired"


async def test_a_coordinator_without_the_master_key_takes_no_certificate_from_a_node(ctl, vps, monkeypatch):
    refusals = []

    def locked(state, envelope):
        refusals.append(1)
        raise Unavailable("no key", reason="MasterKeyUnavailable")

    await vps.table()
    monkeypatch.setattr(tables, "RETRY_MS", 50)
    monkeypatch.setattr(serving, "certificates", locked)
    await ctl("apply -f -", ingress())
    refusals.clear()
    await eventually(lambda: len(refusals), lambda count: count > 1, what="a retry")
    monkeypatch.setattr(serving, "certificates", lambda state, envelope: [(("web.example.org",), b"chain", b"key")])
    assert (await vps.table(lambda table: table.routes)).certificates


async def test_a_policy_against_secrets_also_binds_ingresses(ctl):
    rules = "[{name: s, effect: deny, volumes: {kinds: [secret]}}, {name: t, effect: deny, images: {tags: [latest]}}]"
    await ctl(
        "apply -f -",
        HEAD + f"Policy\nmetadata: {{name: strict}}\nspec: {{match: {{namespaces: [default]}}, rules: {rules}}}",
    )
    await ctl("apply -f -", ingress())
    with_tls = ingress().replace("issuer: none", "secret: tls")
    for text in (ingress(more="basicAuth: {secret: users}"), with_tls):
        assert "policy strict denies the use of secrets" in await ctl("apply -f -", text, code=4)
    await ctl("apply -f - -n free", ingress(more="basicAuth: {secret: users}", name="other"))
    assert "belongs to another namespace" in await ctl("apply -f - -n free --allow-wider", ingress(), code=None)


async def test_route_is_removed_with_its_label(ctl):
    def project(*paths):
        labels = {f"traefik.http.routers.r{n}.rule": f"PathPrefix(`{path}`)" for n, path in enumerate(paths)}
        return json.dumps({"name": "p", "services": {"web": {"image": "web:1", "expose": [80], "labels": labels}}})

    await ctl("apply -f -", ingress())
    for paths in (["/a", "/b"], ["/b"], []):
        await ctl("apply -f -", project(*paths))
        items = json.loads(await ctl("get ingress -o json"))["items"]
        assert [each["spec"]["rules"][0].get("path") for each in items] == [*paths, None]


def domains_policy(effect="allow", metadata="name: domains", domain="shop.example.org"):
    rules = f"[{{name: own, effect: {effect}, ingressHosts: {{domains: ['{domain}']}}}}]"
    return HEAD + f"Policy\nmetadata: {{{metadata}}}\nspec: {{match: {{namespaces: [default]}}, rules: {rules}}}"


async def test_a_policy_limits_a_namespace_to_its_domains_in_every_format(ctl):
    assert "own administrators" in await ctl("apply -f -", domains_policy(metadata="name: d, namespace: a"), code=None)
    assert "is not a domain" in await ctl("apply -f -", domains_policy(domain="Shop.example.org"), code=None)
    await ctl("apply -f -", domains_policy())

    def formats(host):
        backend = {"service": {"name": "web", "port": {"number": 80}}}
        rule = {"host": host, "http": {"paths": [{"path": "/k", "pathType": "Prefix", "backend": backend}]}}
        head = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "k"}}
        labels = {"traefik.http.routers.r.rule": f"Host(`{host}`) && PathPrefix(`/t`)"}
        yield ingress().replace("web.example.org", host)
        yield json.dumps(head | {"spec": {"rules": [rule]}})
        yield json.dumps({"name": "p", "services": {"web": {"image": "web:1", "expose": [80], "labels": labels}}})

    for text in formats("bank.example.org"):
        said = await ctl("apply -f -", text, code=4)
        assert "denied by policy domains, rule own: spec.rules[0].host: host bank.example.org" in said
    catch_all = HEAD + "Ingress\nmetadata: {name: rest}\nspec: {defaultBackend: {service: web}}"
    assert "a route for all hosts" in await ctl("apply -f - --dry-run=server", catch_all, code=4)
    assert json.loads(await ctl("get ingress -o json"))["items"] == []
    assert "security.policy_violation" in await ctl("events")
    for text in formats("www.shop.example.org"):
        await ctl("apply -f -", text)
    await ctl("apply -f - -n free", ingress(name="bank"))


async def test_an_ingress_that_a_new_policy_denies_keeps_only_its_own_hosts(ctl, vps):
    await ctl("apply -f -", domains_policy("audit", domain="example.org"))
    await ctl("apply -f -", ingress(more="defaultBackend: {service: web}"))
    assert "security.policy_audit" in await ctl("events")
    await vps.table(lambda table: {route.host for route in table.routes} == {"web.example.org", ""})
    await ctl("apply -f -", domains_policy())
    await vps.table(lambda table: {route.host for route in table.routes} == {"web.example.org"})
    assert "still served, but denied by policy domains" in await ctl("describe ingress web")
    await ctl("apply -f -", ingress(name="web").replace("web.example.org", "shop.example.org"))
    assert "denied" not in await ctl("describe ingress web")


async def test_concurrent_writes_do_not_exceed_the_share_of_a_namespace(coordinator, monkeypatch):
    monkeypatch.setattr(shares, "INGRESSES_MAX", 8)
    async with coordinator.channel() as channel:

        async def put(namespace, number):
            rules = [{"host": f"{namespace}{number}.example.org", "service": "web"}]
            request = ingress_pb2.PutIngressRequest(
                metadata={"name": f"i{number}", "namespace": namespace}, spec={"rules": rules}
            )
            return await ingress_pb2_grpc.IngressServiceStub(channel).PutIngress(request)

        answers = await asyncio.gather(*(put("greedy", number) for number in range(8)), return_exceptions=True)
        assert ["kept for other namespaces" in str(each) for each in answers].count(True) == 2
        assert (await put("other", 0)).changed == "created"


async def test_wait_says_serves_only_after_the_backend_has_answered(coordinator, ctl, vps, tmp_path):
    (file := tmp_path / "web.yaml").write_text(SERVICE + "---\n" + ingress())
    await ctl(f"app apply site -f {file}")
    service = coordinator.store.snapshot.state.table(Service)["default", "web"]
    backend = backend_id(namespace="default", ingress="web", service="web", port="", protocol="http")
    endpoint = endpoint_id(backend, service.ports[0], ServiceEndpoint(address="192.0.2.9"))

    async def report(status, **checks):
        await vps.report(revision=10**6, addresses=[":80"], backends=checks)
        await eventually(lambda: ctl("get ingress"), lambda shown: status in shown.split())

    await report("BackendPending", failures=[])
    assert "serves" not in await ctl(f"apply -f {file} --wait --timeout 100ms --take-over")
    await ctl(f"app apply site -f {file} --take-over")
    assert "has not answered yet" in await ctl("wait ingress/web --for ready --timeout 100ms", code=None)
    assert "ingress/web" not in await ctl("get problems")
    failure = {"backend": backend, "endpoint": endpoint, "cause": "Protocol", "detail": "https"}
    await report("BackendFailing", failures=[failure | {"endpoint_failing_s": 60, "backend_failing_s": 60}])
    cause = "service web speaks https on port 80, but the route uses http"
    for line in (f"app apply site -f {file} --wait", "get problems -o wide", "get apps -o json"):
        assert cause in (shown := await ctl(line, code=int("--wait" in line))), line
        assert "is ready" not in shown
    assert "Degraded" in await ctl("get apps")
    async with AsyncClient.from_context(config_file=coordinator.admin_context) as client:
        with pytest.raises(DeadlineExceeded, match=cause):
            await client.ingresses.wait("web", timeout_s=0.5)
        waiting = asyncio.create_task(client.ingresses.wait("web"))
        await report("Ready", answered=[endpoint])
        assert (await waiting).status.ready
    assert "app/site is ready" in await ctl(f"app apply site -f {file} --wait")
    assert "serves" in await ctl(f"apply -f {file} --wait --take-over")
