"""Fuzzes the HTTP gateway: any path, parameters and body are either parsed or rejected with a named error."""

from __future__ import annotations

import json

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.api.v1 import control_pb2, discovery_pb2, policy_pb2, secret_pb2
from cloudless.coordinator.rpc.gateway.routes import find
from cloudless.errors import InvalidArgument
from cloudless.transcoding.messages import fill, to_json

FUZZ = settings(max_examples=200, deadline=None, suppress_health_check=list(HealthCheck))
MESSAGES = (
    control_pb2.CreateWorkloadRequest,
    control_pb2.ListReplicasRequest,
    control_pb2.UpdateNodeRequest,
    control_pb2.ControlRolloutRequest,
    control_pb2.PutUserRequest,
    discovery_pb2.PutServiceRequest,
    policy_pb2.PutPolicyRequest,
    secret_pb2.PutSecretRequest,
)
WORDS = (
    "metadata", "spec", "options", "name", "namespace", "labels", "containers", "resources", "limits", "cpuMillis",
    "replicas", "action", "bindings", "role", "csrDer", "data", "rules", "cordoned", "setLabels", "setTaints", "ttl_ms",
)  # fmt: skip
words = st.sampled_from(WORDS) | st.text(max_size=8)
texts = st.text(max_size=20) | st.sampled_from(["true", "1", "-1", "NaN", "1e999", "9" * 30, "AA==", "undo", "\ud800"])
trees = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | texts,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(words, inner, max_size=5),
    max_leaves=20,
)
names = st.lists(words, min_size=1, max_size=3).map(".".join)


@FUZZ
@given(
    st.sampled_from(MESSAGES),
    st.lists(st.tuples(names, texts), max_size=4),
    st.binary(max_size=60) | st.dictionaries(words, trees, max_size=5).map(lambda tree: json.dumps(tree).encode()),
)
def test_a_request_is_understood_or_refused(kind, parameters, body):
    message, reason = kind(), ""
    try:
        fill(message, parameters, body)
    except InvalidArgument as error:
        reason = error.reason
    assert reason in ("", "BadJson", "BadValue", "UnknownField", "Contradiction")
    again = kind()
    fill(again, (), to_json(message).encode())  # also the fields parsed before the error
    assert again == message or "NaN" in to_json(message)


@FUZZ
@given(st.text(max_size=60) | st.lists(words, max_size=5).map(lambda parts: "/v1/" + "/".join(parts)))
def test_any_path_has_an_answer(path):
    for verb, (route, variables) in find(path).items():
        assert verb == route.verb
        assert set(variables) == set(route.variables)
