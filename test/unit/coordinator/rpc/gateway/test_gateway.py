"""The HTTP gateway: the route table, and the mapping of path, query and body to a message."""

from __future__ import annotations

import json
from importlib import resources

import pytest

from cloudless.api.v1 import control_pb2, discovery_pb2, secret_pb2, types_pb2
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.gateway.manifests import fill_workloads
from cloudless.coordinator.rpc.gateway.routes import ROUTES, find
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.errors import InvalidArgument
from cloudless.identity.spiffe import USER
from cloudless.transcoding.messages import fill, to_json

BOTH_WAYS = {
    "WorkloadService/Exec",
    "WorkloadService/PortForward",
    "WorkloadService/Copy",
    "ImageService/ImportImage",
    "ReleaseService/UploadRelease",
}
# HTTP reaches these through Airflow's own routes.
BEHIND_AIRFLOW = {"AirflowService/ListDags", "AirflowService/SearchDagRuns", "AirflowService/ListTaskInstances"}
BEHIND_INBOUND = {"WebhookService/CallWebhook"}  # served at /inbound, with any body
BEHIND_LOGOUT = {"ApiTokenService/EndConsoleSessions"}  # of the console


def test_every_user_rpc_has_a_route_unless_it_is_client_streaming():
    wanted = {
        name.removeprefix(access.API)
        for name, method in METHODS.items()
        if name.startswith(access.API) and ({USER, "secrettoken"} & method.access.kinds or "LoginService/" in name)
    }
    routed = {route.method.removeprefix(access.API) for route in ROUTES}
    assert routed == wanted - BOTH_WAYS - BEHIND_AIRFLOW - BEHIND_LOGOUT - BEHIND_INBOUND


def test_each_path_matches_only_its_own_route():
    for route in ROUTES:
        path = route.path
        for variable in route.variables:
            path = path.replace(f"{{{variable}}}", "web-1.a%2Fb")
        found, variables = find(path)[route.verb]
        assert found is route
        assert variables == dict.fromkeys(route.variables, "web-1.a/b")
    assert len({(route.verb, route.path) for route in ROUTES}) == len(ROUTES)


@pytest.mark.parametrize(
    "path", ["/", "/v1", "/v1/workloads/", "/v1/workloads/a/b/c", "/v1/workloads/web:", "/v2/nodes"]
)
def test_unknown_path_matches_no_route(path):
    assert find(path) == {}


def filled(message, body=None, **parameters):
    text = b"" if body is None else json.dumps(body).encode()
    fill(message, [(name.replace("__", "."), value) for name, value in parameters.items()], text)
    return message


def test_parameters_accept_snake_case_camel_case_and_unqualified_names():
    request = control_pb2.ListReplicasRequest
    wanted = request(options=control_pb2.ListOptions(namespace="shop", page_size=7, all_namespaces=True), node_id="n1")
    assert filled(request(), namespace="shop", page_size="7", all_namespaces="", node_id="n1") == wanted
    assert filled(request(), options__namespace="shop", pageSize="7", allNamespaces="true", nodeId="n1") == wanted


def test_values_of_every_kind():
    usage = filled(control_pb2.GetUsageRequest(), replica_ids="a")
    fill(usage, [("replicaIds", "b")], b"")
    assert list(usage.replica_ids) == ["a", "b"]
    rollout = filled(control_pb2.ControlRolloutRequest(), action="undo", to_generation="3")
    assert (rollout.action, rollout.to_generation) == (types_pb2.ROLLOUT_ACTION_UNDO, 3)
    assert filled(control_pb2.PutUserRequest(), csr_der="AAE=").csr_der == b"\0\1"


@pytest.mark.parametrize("value", ["c2VjcmV0IQ==", "c2VjcmV0IQ", "c2Vj\ncmV0IQ==\n"])
def test_secrets_are_base64(value):
    assert filled(secret_pb2.PutSecretRequest(), {"data": {"password": value}}).data["password"] == b"secret!"


@pytest.mark.parametrize("data", [{"password": "p@ssw0rd"}, {"password": "pässword"}, {"password": "p"}, "p@ssw0rd"])
def test_invalid_base64_secret_is_refused_and_not_quoted(data):
    """A lenient decode would store a different secret, which nobody could inspect."""
    with pytest.raises(InvalidArgument) as refused:
        filled(secret_pb2.PutSecretRequest(), {"data": data})
    assert refused.value.reason == "BadValue"
    assert "base64" in refused.value.message
    assert "ssw" not in str(refused.value)


def test_path_and_body_make_one_request():
    body = {"metadata": {"namespace": "shop", "labels": {"a": "b"}}, "spec": {"ports": [{"port": 80}]}}
    request = filled(discovery_pb2.PutServiceRequest(), body, name="web")
    assert (request.metadata.name, request.metadata.namespace) == ("web", "shop")
    assert filled(discovery_pb2.PutServiceRequest(), {"metadata": {"name": "web"}}, name="web").metadata.name == "web"


@pytest.mark.parametrize(
    ("body", "parameters", "reason", "words"),
    [
        (b"{", {}, "BadJson", "not JSON"),
        (b"[]", {}, "BadJson", "not a JSON object"),
        (b"\xff", {}, "BadJson", "not JSON"),
        (b'{"name": "a", "name": "b"}', {}, "BadJson", "'name' occurs twice"),
        (b"[" * 100_000, {}, "BadJson", "not JSON"),
        (b'{"replicas": "many"}', {}, "BadValue", "replicas"),
        (b'{"colour": 1}', {}, "BadValue", "colour"),
        (b'{"name": "api"}', {"name": "web"}, "Contradiction", "'web' in the URL and 'api' in the body"),
        (b"", {"colour": "1"}, "UnknownField", "ScaleWorkloadRequest has no field 'colour'"),
        (b"", {"name.x": "1"}, "UnknownField", "no field 'name.x'"),
        (b"", {"": "1"}, "UnknownField", "no field ''"),
        (b"", {"replicas": "many"}, "BadValue", "replicas must be an integer, not 'many'"),
        (b"", {"replicas": "1_0"}, "BadValue", "replicas must be an integer"),
        (b"", {"replicas": str(2**40)}, "BadValue", "replicas"),
        (b"", {"name": "\udc80"}, "BadValue", "name"),
    ],
)
def test_bad_request_error_names_the_cause(body, parameters, reason, words):
    with pytest.raises(InvalidArgument) as refused:
        fill(control_pb2.ScaleWorkloadRequest(), parameters.items(), body)
    assert refused.value.reason == reason
    assert words in refused.value.message


@pytest.mark.parametrize(
    ("message", "parameters", "words"),
    [
        (control_pb2.ListNodesRequest, {"options": "x"}, "options is an object: send it in the body"),
        (control_pb2.ListNodesRequest, {"all_namespaces": "yes"}, "all_namespaces must be true or false, not 'yes'"),
        (control_pb2.PutUserRequest, {"csr_der": "%"}, "csr_der must be base64"),
        (control_pb2.ControlRolloutRequest, {"action": "stop"}, "action must be one of pause, resume, promote, undo"),
    ],
)
def test_bad_value_error_names_the_accepted_values(message, parameters, words):
    with pytest.raises(InvalidArgument, match=words):
        fill(message(), parameters.items(), b"")


MANIFEST = b"""\
kind: Workload
apiVersion: cloudless.dev/v1
metadata: {name: web}
spec: {replicas: 2, containers: [{name: main, image: "web:1", resources: {limits: {cpu: 100m}}}]}
"""
NODE = b"""\
---
kind: Node
apiVersion: cloudless.dev/v1
metadata: {name: pi-1, labels: {room: attic}}
"""


def test_yaml_manifests_are_accepted():
    request = control_pb2.ApplyWorkloadsRequest()
    assert fill_workloads(request, MANIFEST, [("namespace", "shop"), ("dryRun", "")]) == [("dryRun", "")]
    (workload,) = request.workloads
    assert (workload.metadata.namespace, workload.spec.containers[0].resources.limits.cpu_millis) == ("shop", 100)


@pytest.mark.parametrize(
    ("kind", "body", "words"),
    [
        (control_pb2.ApplyWorkloadsRequest, MANIFEST.replace(b"replicas", b"replica"), "body:4: spec.replica"),
        (control_pb2.ApplyWorkloadsRequest, MANIFEST.replace(b"Workload", b"Deployment"), "body:1"),
        (control_pb2.ApplyWorkloadsRequest, b"a: [" * 20, "body:"),
        (control_pb2.ApplyWorkloadsRequest, b"# nothing", "contains no manifest"),
        (control_pb2.CreateWorkloadRequest, MANIFEST, "does not accept manifests"),
        (control_pb2.ApplyWorkloadsRequest, MANIFEST + NODE, "body:6: only workloads"),
    ],
)
def test_invalid_manifest_is_refused_with_the_cause(kind, body, words):
    with pytest.raises(InvalidArgument, match=words) as refused:
        fill_workloads(kind(), body, [])
    assert refused.value.reason == "BadManifest"


def references(tree):
    if isinstance(tree, dict):
        yield from ([tree["$ref"]] if isinstance(tree.get("$ref"), str) else [])
        tree = list(tree.values())
    for inner in tree if isinstance(tree, list) else ():
        yield from references(inner)


def test_openapi_document_is_complete():
    """`scripts/docs --check` verifies that the document matches the code."""
    document = json.loads(resources.files("cloudless.coordinator.rpc.gateway").joinpath("openapi.json").read_bytes())
    schemas, ids = document["components"]["schemas"], []
    assert {name.removeprefix("#/components/schemas/") for name in references(document)} <= set(schemas)
    for path, operations in document["paths"].items():
        for verb, operation in operations.items():
            (route,) = (route for route in ROUTES if (route.verb.lower(), route.path) == (verb, path))
            inside = [each["name"] for each in operation.get("parameters", ()) if each["in"] == "path"]
            name = operation["operationId"].partition("_")[0]
            assert (name, inside) == (route.method.rpartition("/")[2], list(route.variables))
            ids.append(operation["operationId"])
    assert len(set(ids)) == len(ids) == len(ROUTES)


def test_a_response_has_all_its_fields_on_one_line():
    answer = control_pb2.ScaleWorkloadResponse(workload=types_pb2.Workload(revision=2**60))
    answer.workload.metadata.name = "wéb\n"
    text = to_json(answer)
    assert "\n" not in text
    tree = json.loads(text)["workload"]
    assert (tree["metadata"]["name"], tree["revision"], tree["generation"]) == ("wéb\n", str(2**60), "0")
