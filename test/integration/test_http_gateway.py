"""The HTTP API on a real coordinator with real certificates: the same calls and permissions as gRPC."""

from __future__ import annotations

import asyncio
import json
import ssl

import aiohttp
import pytest
from structlog.testing import capture_logs

from cloudless.backups.control_plane import file_format as backup
from cloudless.core.model import Role
from cloudless.identity.spiffe import USER
from cloudless.identity.tls import MutualTls
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.identity import Fabric
from cloudless.testing.waiting import eventually

WEB = {
    "metadata": {"name": "web"},
    "spec": {"replicas": 2, "containers": [{"name": "main", "image": "docker.io/library/web:1"}]},
}


@pytest.fixture
async def coordinator(tmp_path):
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as running:
        yield running


async def answer_of(request, status=200):
    async with request as answer:
        text = await answer.text()
        assert answer.status == status, text
        assert answer.content_type == "application/json"
        return json.loads(text)


async def refusal_of(request, status):
    return (await answer_of(request, status))["error"]


async def test_a_workload_is_made_read_changed_and_deleted(coordinator):
    async with coordinator.http() as http:
        made = (await answer_of(http.post("/v1/workloads", json=WEB)))["workload"]
        assert (made["metadata"]["namespace"], made["spec"]["replicas"], made["generation"]) == ("default", 2, "1")
        assert (await answer_of(http.get("/v1/workloads/web")))["workload"]["spec"] == made["spec"]
        assert [w["metadata"]["name"] for w in (await answer_of(http.get("/v1/workloads")))["workloads"]] == ["web"]
        assert (await answer_of(http.get("/v1/workloads?namespace=shop")))["workloads"] == []
        scaled = await answer_of(http.post("/v1/workloads/web:scale", json={"replicas": 5}))
        assert scaled["workload"]["spec"]["replicas"] == 5
        # curl -d declares its body as a form
        plain = {"Content-Type": "application/x-www-form-urlencoded"}
        changed = http.put("/v1/workloads/web", data=json.dumps(WEB), headers=plain)
        assert (await answer_of(changed))["workload"]["spec"]["replicas"] == 2
        assert await answer_of(http.delete("/v1/workloads/web")) == {}
        missing = await refusal_of(http.get("/v1/workloads/web"), 404)
        assert (missing["code"], missing["reason"]) == ("not_found", "WorkloadNotFound")
        assert missing["requestId"]


async def test_a_manifest_is_applied_as_it_is_written(coordinator):
    text = "apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {name: web}\nspec: {containers: [%s]}"
    yaml = {"Content-Type": "application/yaml"}
    async with coordinator.http() as http:
        apply = "/v1/workloads:apply?namespace=shop"
        good = text % '{name: main, image: "web:1"}'
        for query, changed in (("&dryRun", "created"), ("", "created"), ("", "unchanged")):
            done = await answer_of(http.post(apply + query, data=good, headers=yaml))
            assert [(each["namespace"], each["changed"]) for each in done["outcomes"]] == [("shop", changed)]
        refused = await refusal_of(http.post(apply, data=text % "{nam: main}", headers=yaml), 400)
        assert "body:4: spec.containers[0].nam: unknown field 'nam'; did you mean 'name'?" in refused["message"]


async def test_a_kubernetes_body_includes_its_config_map_and_gets_warnings(coordinator):
    config = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: site}\ndata: {PRICE: $5}\n"
    pod = """apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  priorityClassName: high
  containers: [{name: main, image: "web:1", envFrom: [{configMapRef: {name: site}}]}]
  volumes: [{name: files, configMap: {name: site}}]
"""
    yaml = {"Content-Type": "application/yaml"}
    async with coordinator.http() as http:
        async with http.post("/v1/workloads:apply", data=f"{config}---\n{pod}", headers=yaml) as response:
            assert response.status == 200, await response.text()
            (warning,) = response.headers.getall("Warning")
        assert warning.startswith('299 - "body:10: spec.priorityClassName: ignored')
        spec = (await answer_of(http.get("/v1/workloads/web")))["workload"]["spec"]
        assert [(each["name"], each["value"]) for each in spec["containers"][0]["env"]] == [("PRICE", "$$5")]
        assert spec["volumes"][0]["config"]["files"] == {"PRICE": "$5"}
        refused = await refusal_of(http.post("/v1/workloads:apply", data=config, headers=yaml), 400)
        assert refused["message"] == "body:1: only workloads are accepted here"


async def test_large_list_does_not_block_other_requests(coordinator):
    many = {
        "workloads": [{**WEB, "metadata": {"name": f"web-{n}", "annotations": {"a": "x" * 900}}} for n in range(60)]
    }
    async with coordinator.http() as http:
        await answer_of(http.post("/v1/workloads:apply", json=many))
        assert len((await answer_of(http.get("/v1/workloads")))["workloads"]) == 60


async def test_a_repeated_write_has_one_effect(coordinator):
    async with coordinator.http() as http:
        for _ in range(2):
            made = await answer_of(http.post("/v1/tokens", json={}, headers={"Idempotency-Key": "once"}))
        assert [t["id"] for t in (await answer_of(http.get("/v1/tokens")))["tokens"]] == [made["token"]["id"]]


async def test_watch_streams_lines_and_ends_on_client_disconnect(coordinator):
    async with coordinator.http() as http:
        async with http.get("/v1/workloads:watch?name=web") as answer:
            assert answer.content_type == "application/x-ndjson"
            assert json.loads(await answer.content.readline())["synced"]
            await coordinator.put_workload("other")
            await coordinator.put_workload("web")
            change = json.loads(await answer.content.readline())
            assert change["workload"]["metadata"]["name"] == "web"
            authorization = coordinator.coordinator.rpc._authorization
            assert len(authorization._streams) == 1
            answer.close()
        await eventually(lambda: not authorization._streams, what="the watch to end")


async def test_terminated_stream_reports_the_reason_in_its_last_line(coordinator):
    ann = await coordinator.user("ann", (Role.VIEWER, "default"))
    async with coordinator.http(ann) as http, http.get("/v1/events:watch") as answer:
        assert answer.status == 200  # the headers arrive before the first message
        async with coordinator.http() as admin:
            await answer_of(admin.delete("/v1/users/ann"))
        *_, last = (await answer.text()).splitlines()
        assert json.loads(last)["error"]["reason"] == "UserRevoked"


async def test_events_resume_after_the_last_seen_event(coordinator):
    async with coordinator.http() as http:
        for name in ("a", "b"):
            await answer_of(http.post("/v1/tokens", json={"nodePattern": name}))
        seen, following, *_ = (await answer_of(http.get("/v1/events?allNamespaces")))["events"]
        position = f"fromIndex={seen['index']}&fromSequence={seen['sequence']}"
        async with http.get(f"/v1/events:watch?allNamespaces&{position}") as answer:
            assert json.loads(await answer.content.readline())["event"] == following


async def test_backup_is_served_as_raw_bytes(coordinator, tmp_path):
    async with coordinator.http() as http, http.get("/v1/backup") as answer:
        assert answer.content_type == "application/octet-stream"
        (file := tmp_path / "fabric.backup").write_bytes(await answer.read())
    assert backup.verify(file).trust_domain == coordinator.trust_domain


async def test_http_roles_match_grpc_roles(coordinator):
    ann = await coordinator.user("ann", (Role.VIEWER, "shop"))
    async with coordinator.http(ann) as http:
        assert (await answer_of(http.get("/v1/workloads?namespace=shop")))["workloads"] == []
        denied = await refusal_of(http.post("/v1/workloads", json=WEB), 403)
        assert (denied["reason"], denied["remedy"]) == ("RoleRequired", "ask an administrator for the role")
    async with coordinator.http(await coordinator.node("n1")) as http:
        assert (await refusal_of(http.get("/v1/workloads"), 403))["reason"] == "NotForThisCaller"
    async with coordinator.http() as http:
        await answer_of(http.delete("/v1/users/ann"))
    async with coordinator.http(ann) as http:
        for path in ("/v1/workloads", "/v1/openapi.json"):
            assert (await refusal_of(http.get(path), 401))["reason"] == "UserRevoked"


async def test_unauthorized_caller_is_refused_before_the_body_is_read(coordinator):
    """Any holder of a certificate from this fabric can repeat the request, so rejecting it must be cheap."""
    vera = await coordinator.user("vera", (Role.VIEWER, "default"))
    gone = await coordinator.user("gone", (Role.ADMIN, "*"))
    async with coordinator.http() as http:
        await answer_of(http.delete("/v1/users/gone"))
    yaml, never = {"Content-Type": "application/yaml"}, asyncio.Event()

    async def endless():
        yield b"kind: Workload"
        await never.wait()

    node = await coordinator.node("n1")
    for credentials, status, reason in (
        (node, 403, "NotForThisCaller"),
        (vera, 403, "RoleRequired"),
        (gone, 401, "UserRevoked"),
    ):
        async with asyncio.timeout(60), coordinator.http(credentials) as http:
            refused = await refusal_of(http.post("/v1/workloads:apply", data=endless(), headers=yaml), status)
            assert refused["reason"] == reason


async def test_expect_100_continue_is_answered(coordinator):
    """curl sends `Expect: 100-continue` with large request bodies."""
    vera = await coordinator.user("vera", (Role.VIEWER, "default"))
    async with asyncio.timeout(60), coordinator.http() as http:
        made = await answer_of(http.post("/v1/workloads", json=WEB, expect100=True))
        assert made["workload"]["metadata"]["name"] == "web"
    async with asyncio.timeout(60), coordinator.http(vera) as http:
        assert (await refusal_of(http.post("/v1/workloads", json=WEB, expect100=True), 403))["reason"] == "RoleRequired"


async def test_malformed_request_is_logged_without_a_traceback(coordinator, caplog):
    tls = MutualTls.of(coordinator.admin).dialling
    port = coordinator.coordinator.rpc.http_address.rpartition(":")[2]
    with capture_logs() as lines:
        reader, writer = await asyncio.open_connection("localhost", port, ssl=tls)
        writer.write(b"GET /v1/nodes HTTP/1.1\r\nHost: localhost\r\nX: " + b"x" * 10_000 + b"\r\n\r\n")
        assert (await reader.readline()).split()[1] == b"400"
        writer.close()
    assert [line["log_level"] for line in lines if line["event"] == "http.malformed"] == ["debug"]
    assert caplog.records == []  # a library's log records would go to stderr unformatted


async def test_request_without_a_fabric_certificate_gets_no_response(coordinator, tmp_path):
    bare, stranger = ssl.create_default_context(), ssl.create_default_context()
    for context in (bare, stranger):
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    other = Fabric(tmp_path / "other", trust_domain=coordinator.trust_domain).member(USER, "admin")
    (file := tmp_path / "stranger.pem").write_bytes(other.chain_pem + other.key_pem)
    stranger.load_cert_chain(file)
    async with coordinator.http(tls=stranger) as http:
        for path in ("/", "/v1/openapi.json", "/v1/workloads"):
            with pytest.raises((aiohttp.ClientError, ssl.SSLError)):
                await http.get(path)
    async with coordinator.http(tls=bare) as http:
        for path in ("/v1/openapi.json", "/v1/workloads"):
            answer = await http.get(path)
            assert (answer.status, (await answer.json())["error"]["reason"]) == (401, "CertificateMissing")
            assert answer.headers["WWW-Authenticate"].startswith("Bearer")


@pytest.mark.parametrize(
    "path",
    [
        "/v1/openapi.json",
        "/v1/workloads",
        "/v1/workloads/none",
        "/v1/workloads:watch",
        "/v1/events:watch",
    ],
)
async def test_head_matches_get(coordinator, path):
    async with asyncio.timeout(60), coordinator.http() as http:
        async with http.get(path) as wanted, http.head(path) as answer:
            assert (answer.status, answer.content_type) == (wanted.status, wanted.content_type)
            assert (answer.content_length is None) == (wanted.content_length is None)
            assert await answer.read() == b""
        # The connection is still usable for the next request.
        assert (await answer_of(http.get("/v1/workloads")))["workloads"] == []
    authorization = coordinator.coordinator.rpc._authorization
    await eventually(lambda: not authorization._streams, what="the streams to end")


async def test_each_path_reports_its_allowed_methods(coordinator):
    async with coordinator.http() as http:
        async with http.options("/v1/workloads") as answer:
            assert (answer.status, answer.headers["Allow"]) == (204, "GET, POST, HEAD, OPTIONS")
        async with http.delete("/v1/openapi.json") as answer:
            assert (answer.status, answer.headers["Allow"]) == (405, "GET, HEAD, OPTIONS")
        assert (await refusal_of(http.options("/v1/pods"), 404))["reason"] == "RouteUnknown"


async def test_invalid_requests_get_descriptive_errors(coordinator):
    async with coordinator.http() as http:
        unknown = await refusal_of(http.get("/v1/pods"), 404)
        assert unknown["message"] == "there is no GET /v1/pods"
        other = await refusal_of(http.patch("/v1/workloads/web", json={}), 405)
        assert other["remedy"] == "the allowed methods are GET, PUT, DELETE, HEAD, OPTIONS"
        assert (await refusal_of(http.get("/v1/nodes", data=b"{}"), 400))["reason"] == "BadJson"
        assert (await refusal_of(http.get("/v1/nodes?color=red"), 400))["reason"] == "UnknownField"
        assert (await refusal_of(http.post("/v1/workloads", data=b"{"), 400))["reason"] == "BadJson"
        assert (await refusal_of(http.post("/v1/workloads", data=bytes(9 * 2**20)), 413))["reason"] == "TooLarge"
        yaml = {"Content-Type": "application/yaml"}
        assert (await refusal_of(http.post("/v1/workloads:apply", data=bytes(2**20 + 1), headers=yaml), 413))[
            "reason"
        ] == "TooLarge"
        key = {"Idempotency-Key": "two words"}
        assert (await refusal_of(http.post("/v1/tokens", headers=key), 400))["reason"] == "BadRequestId"


@pytest.mark.parametrize("headers", [{"Origin": "https://example.org"}, {"Sec-Fetch-Site": "cross-site"}])
async def test_cross_site_browser_requests_are_refused(coordinator, headers):
    async with coordinator.http() as http:
        refused = await refusal_of(http.post("/v1/workloads/web:restart", headers=headers), 403)
        assert refused["reason"] == "WebPage"


async def test_in_flight_requests_finish_before_shutdown(tmp_path):
    running = running_coordinator(tmp_path, listen__http="127.0.0.1:0")
    async with running as coordinator, coordinator.http() as http, http.get("/v1/nodes:watch") as watch:
        await watch.content.readline()
        async with asyncio.timeout(60):
            await coordinator.coordinator.stop(grace_s=2)
            *_, last = (await watch.text()).splitlines()
        assert json.loads(last)["error"]["reason"] == "ShuttingDown"
