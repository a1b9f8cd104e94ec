"""`domain` and `exposure`, against a coordinator without nodes."""

import json

import pytest

from cloudless.coordinator.apps.domains import api, checks, listing
from cloudless.coordinator.core.commands import ReportedReplica, ReportNetwork, ReportNode, ReportReplicas
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.network.services.state import PutService
from cloudless.core.model import NodeState, ReplicaPhase, ReplicaStatus, Role
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.spec import Metadata, Protocol
from cloudless.resources.ingress.model import IngressBackend, IngressNodeStatus, IngressSpec, IngressStatus
from cloudless.resources.networkpolicy.model import NetworkPolicy
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import user as user
from cloudless.testing.fakes import fabric_model

SHOP = """
name: shop
services:
  web: {image: 'web:1', expose: [80]}
  db: {image: 'db:1'}
"""
ROUTED = SHOP.replace(
    "expose: [80]",
    """expose: [80], labels: {
    traefik.http.routers.a.rule: 'Host(`a.example`)',
    traefik.http.routers.b.rule: 'Host(`a.example`) && PathPrefix(`/admin`)',
    traefik.http.routers.b.middlewares: office,
    traefik.http.middlewares.office.ipallowlist.sourcerange: 10.0.0.0/8}""",
)
ADD = ("domain", "add", "shop", "a.example", "--no-wait")


async def run(user, *words):
    return await in_thread(user.c.admin_context, *words)


async def exposed(user, *words):
    done = await run(user, "exposure", "-o", "json", *words)
    return {each["address"]: each["openTo"] for each in json.loads(done.out)["items"]}


@pytest.mark.parametrize("entry", ["apply", "compose_up", "client", "console"])
async def test_a_domain_and_its_login_stay_through_deployments_and_rollbacks(user, entry):
    await user.compose_up(SHOP)
    added = await run(user, *ADD, "--user", "ada")
    assert "a.example is open to ada, and leads to service web, port 80" in added.out
    assert (await getattr(user, entry)(SHOP.replace("web:1", "web:2"))).is_applied
    await user.fabric.ctl("app", "rollback", "shop", "--no-wait")
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    await user.compose_up(SHOP)
    assert await exposed(user) == {"a.example": "ada"}
    await user.fabric.ctl("app", "delete", "shop")
    assert user.stored()[2] == {}


async def test_a_port_that_the_files_lack_gets_a_service_that_goes_with_the_domain(user):
    await user.compose_up(SHOP)
    before = user.stored()
    await user.fabric.ctl(*ADD, "--anyone", "--service", "db", "--port", "8081")
    (name,) = user.stored()[3].keys() - before[3].keys()
    assert (user.stored()[3][name].workload, user.stored()[2][name].rules[0].port) == ("shop-db", "8081")
    await user.fabric.ctl(*ADD, "--network", "10.0.0.0/8")
    assert (name in user.stored()[3], await exposed(user)) == (True, {"a.example": "10.0.0.0/8"})
    await user.fabric.ctl(*ADD, "--devices", "--replace", "--service", "web")
    assert (user.stored()[3], await exposed(user)) == (before[3], {"a.example": "private devices"})
    await user.fabric.ctl("domain", "remove", "shop", "a.example")
    assert user.stored() == before


async def test_the_proxy_reaches_a_service_on_a_separate_network(user):
    await user.compose_up(
        SHOP.replace("'}", "', networks: [b]}").replace("]}", "], networks: [a]}", 1) + "networks: {a: {}, b: {}}"
    )
    before = set(user.c.state.table(NetworkPolicy))
    assert "other networks, which need no login" in await user.fabric.ctl(*ADD, "--anyone")
    (key,) = set(user.c.state.table(NetworkPolicy)) - before
    (rule,) = user.c.state.table(NetworkPolicy)[key].spec.ingress.allow
    assert (rule.peers, [each.port for each in rule.ports]) == ((), ["80"])


async def test_the_audience_of_a_host_in_the_files_never_lifts_that_of_its_protected_path(user):
    await user.compose_up(ROUTED)
    await user.fabric.ctl(*ADD, "--user", "ada")
    await user.compose_up(ROUTED.replace("web:1", "web:2"))
    assert await exposed(user) == {"a.example": "ada", "a.example/admin": "ada, from 10.0.0.0/8"}
    said = await user.fabric.ctl(*ADD, "--anyone")
    assert await exposed(user, "--anyone") == {"a.example": "anyone"}
    assert "opens a.example to anyone, and not only to ada" in said
    assert "the app's files route a.example" in (await run(user, "domain", "remove", "shop", "a.example")).err


@pytest.mark.parametrize("text", ["https://Bücher.Example/", " xn--bcher-kva.example. "])
async def test_a_host_is_read_as_people_paste_it(user, text):
    await user.compose_up(SHOP)
    await user.fabric.ctl("domain", "add", "shop", text, "--anyone", "--no-wait")
    assert await exposed(user) == {"xn--bcher-kva.example": "anyone"}


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        (ADD, "needs an audience"),
        ((*ADD, "--anyone", "--user", "ada"), "excludes every other audience"),
        ((*ADD, "--network", ","), "is not an address"),
        ((*ADD, "--user", ","), "is not a name"),
        ((*ADD, "--network", "office"), "is not an address"),
        ((*ADD, "--anyone", "--service", "wbe"), "name one of: db, web"),
        ((*ADD, "--anyone", "--service", "db"), "declares no port"),
        ((*ADD, "--anyone", "--service", "db"), "--port PORT"),
        (("domain", "add", "shop", "a.example/admin", "--anyone"), "is not a host name"),
        (("domain", "add", "shpo", "a.example", "--anyone"), "shpo"),
        (("domain", "check", "a.example"), "has no domain a.example"),
    ],
)
async def test_a_mistake_publishes_nothing(user, words, cause):
    await user.compose_up(SHOP)
    done = await run(user, *words)
    assert (done.code != 0, cause in done.err, await exposed(user)) == (True, True, {}), done.err


async def test_a_service_resource_is_not_denied_and_its_workload_is_named(user, tmp_path):
    containers = [{"name": "main", "image": "web:1"}]
    resources = [
        ("Workload", "front", {"containers": containers}),
        ("Workload", "db", {"containers": containers}),
        ("Service", "web", {"workload": "front", "ports": [{"port": 80}]}),
    ]
    (file := tmp_path / "shop.yaml").write_text(
        "\n---\n".join(
            json.dumps({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
            for kind, name, spec in resources
        )
    )
    await user.fabric.ctl("app", "apply", "shop", "-f", str(file))
    done = await run(user, *ADD, "--anyone", "--service", "web")
    assert "a domain needs the name of the workload behind service/web" in done.err
    assert "name one of: front;" in done.err
    assert await exposed(user) == {}
    await user.fabric.ctl(*ADD, "--anyone", "--service", "front")
    assert await exposed(user) == {"a.example": "anyone"}


async def test_the_checks_name_a_missing_ingress_node_and_a_port_around_the_login(user):
    await user.compose_up(SHOP.replace("expose: [80]", "ports: ['8080:80']"))
    await user.fabric.ctl(*ADD, "--user", "ada")
    done = await run(user, "domain", "check", "a.example", "-o", "json")
    checks = {each["name"]: each for each in json.loads(done.out)["checks"]}
    assert (done.code, checks["Proxy"]["state"], checks["Backend"]["state"]) == (1, "failed", "failed")
    assert checks["Login"]["remedy"] == "cloudlessctl user invite ada"
    assert checks["Bypass"]["message"] == "port 8080 leads to the same service, and is open to anyone"


async def test_exposure_lists_each_kind_of_way_and_only_what_the_caller_may_see(user, tmp_path):
    ports = "ports: ['8080:80', '127.0.0.1:9090:90', '192.168.1.5:53:53/udp']"
    await user.compose_up(ROUTED.replace("'db:1'", f"'db:1', {ports}"))
    for name, access in (("closed", "blocked"), ("files", "read")):
        await user.fabric.ctl("bucket", "create", name, "--public-access", access, "-n", "other")
    assert await exposed(user) == {
        "a.example": "anyone",
        "port 8080": "anyone",
        "every object": "anyone",
        "a.example/admin": "10.0.0.0/8",
        "port 9090 of 127.0.0.1": "its own node",
        "port 53/udp of 192.168.1.5": "private networks",
    }
    (tmp_path / "token").write_text(await user.c.api_token((Role.VIEWER, "other")))
    assert await exposed(user, "--token-file", str(tmp_path / "token")) == {"every object": "anyone"}
    for words, text in (
        ("get ingress", "10.0.0.0/8"),
        ("get services", "its own node"),
        ("describe app shop", "anyone"),
    ):
        assert text in await user.fabric.ctl(*words.split())


@pytest.mark.parametrize("flags", [(), ("--service", "web", "--port", "81")])
async def test_a_deployment_needs_consent_to_remove_what_a_domain_leads_to(user, flags):
    await user.compose_up(SHOP)
    await user.fabric.ctl(*ADD, "--anyone", *flags)
    assert "gets no answer" not in (await user.compose_up(SHOP.replace("web:1", "web:2"))).text
    file = user.write(SHOP.replace("  web:", "  www:"))
    up = ("compose", "-f", file, "up", "-d", "--remove-orphans")
    assert "a.example would get no answer" in await user.fabric.ctl(*up, code=1)
    assert "a.example gets no answer" in await user.fabric.ctl(*up, "--erase-data")


async def test_a_path_that_the_files_add_to_a_domain_gets_its_login(user):
    await user.compose_up(SHOP)
    await user.fabric.ctl(*ADD, "--user", "Ada")
    rule = "traefik.http.routers.a.rule: 'Host(`a.example`) && PathPrefix(`/api`)'"
    await user.compose_up(SHOP.replace("expose: [80]", f"expose: [80], labels: {{{rule}}}"))
    assert await exposed(user) == {"a.example": "ada", "a.example/api": "ada"}


async def test_the_checks_name_a_public_bucket_behind_a_login(user):
    documents = (
        "{apiVersion: cloudless.dev/v1, kind: Bucket, metadata: {name: docs}, spec: {publicAccess: read}}",
        "{apiVersion: cloudless.dev/v1, kind: Ingress, metadata: {name: docs},"
        " spec: {rules: [{host: a.example, bucket: {name: docs, mode: site}}]}}",
    )
    assert (await user.app_apply("\n---\n".join(documents))).is_applied
    assert "the S3 endpoints serve the same objects to anyone" in await user.fabric.ctl(*ADD, "--user", "ada")


def test_a_backend_that_sleeps_is_not_called_ready():
    status = IngressStatus(nodes=(IngressNodeStatus("vps", serving=True),))
    *_, backend = checks.of_statuses("a.example", [status], now_ms=0, idle="workload/web sleeps")
    assert (backend.state, backend.message) == ("warning", "it is not checked, because workload/web sleeps")


def test_a_backend_on_a_disconnected_node_is_not_called_ready():
    fabric, web = fabric_model.Fabric(), Metadata("web", "default")
    fabric.join("pi")
    fabric.apply(ReportNetwork("pi", "10.160.0.0/16"))
    fabric.put("web", fabric_model.service(replicas=1))
    fabric.settle()
    status = ReplicaStatus(ReplicaPhase.READY, address="10.160.0.2", runtime="containerd")
    fabric.apply(ReportReplicas("pi", (ReportedReplica(fabric.replicas("web")[0].id, status),)))
    spec = ServiceSpec(workload="web", ports=(ServicePort(port=80, target_port="80", protocol=Protocol.TCP),))
    fabric.apply(PutService(web, spec, network="10.96.0.0/16"))
    fabric.apply(PutIngress(web, IngressSpec(default_backend=IngressBackend("web"))))

    def backend():
        away = api._absent_nodes(fabric.state, listing.ways_in(fabric.state, bool))
        served = IngressStatus(nodes=(IngressNodeStatus("vps", serving=True),))
        return list(checks.of_statuses("a.example", [served], now_ms=0, away=away))[-1]

    assert backend().state == "ok"
    fabric.apply(ReportNode("pi", NodeState.UNREACHABLE))
    assert (backend().state, backend().remedy) == ("warning", "cloudlessctl describe node pi")


async def test_a_new_device_is_told_of_the_ports_that_it_will_open(user):
    join = ("join", "--archive", "https://example.org/source.tar.gz")
    await user.compose_up(SHOP.replace("expose: [80]", "ports: ['127.0.0.1:8088:80']"))
    assert "published port" not in (await run(user, *join)).err
    await user.compose_up(SHOP.replace("expose: [80]", "ports: ['8089:80']"))
    assert "Anyone who reaches the new device can then use port 8089 (default/shop-web" in (await run(user, *join)).err
    assert "published port" not in (await run(user, *join, "--label", "network.cloudless.io/node-ports=false")).err
