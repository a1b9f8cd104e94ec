"""Versions of secrets, their limits, the rollouts that they start, and the records of access tokens."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import pytest

from cloudless.api.v1 import log_pb2
from cloudless.coordinator.access.secrets import access_tokens, consumers, history, proposals
from cloudless.coordinator.access.secrets.access_tokens import CreateAccessToken, UseAccessToken
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.fsm import snapshot
from cloudless.core.containers.references import secret_names
from cloudless.core.model import Feature
from cloudless.core.secret import OPAQUE, AccessToken, SecretRecord, SecretTokens, kept_versions
from cloudless.core.spec import Metadata, SecretVolume, Volume
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

ENVELOPE = Envelope(lambda purpose: hashlib.sha256(purpose.encode()).digest())
MIB = 2**20


def proposed(fabric, value, *, name="db", labels=None, **settings):
    metadata = Metadata(name, NAMESPACE, labels or {})
    return proposals.put_secret(fabric.state, ENVELOPE, metadata, OPAQUE, {"v": value}, **settings)


def put(fabric, value, **fields):
    result = fabric.apply(proposed(fabric, value, **fields)).result
    return result.changed or result.reason


def record(fabric, name="db"):
    return fabric.state.table(SecretRecord)[NAMESPACE, name]


def versions(fabric, name="db"):
    return [each.secret.version for each in kept_versions(record(fabric, name))]


def snapshot_schema(state):
    data = snapshot.encode(state, index=1, term=1)
    assert snapshot.decode(data)[0].tables == state.tables
    return log_pb2.StateSnapshot.FromString(data).schema


def consumer(*, restarts=True, secret="db"):
    spec = service(replicas=2)
    rollout = replace(spec.rollout, restart_on_secret_change=restarts)
    return replace(spec, rollout=rollout, volumes=(Volume("s", secret=SecretVolume(secret)),))


def test_ten_versions_are_kept_and_each_can_be_restored():
    fabric = Fabric()
    for number in range(1, 13):
        put(fabric, b"%d" % number, labels={"n": str(number)})
    assert versions(fabric) == list(range(3, 13))
    assert snapshot_schema(fabric.state) == 9
    with pytest.raises(NotFound, match="no earlier version 2"):
        proposals.roll_back(fabric.state, ENVELOPE, record(fabric), 2, now_ms=0)
    source = kept_versions(record(fabric))[0]
    fabric.apply(proposals.roll_back(fabric.state, ENVELOPE, record(fabric), 3, now_ms=0))
    restored = record(fabric)
    assert (restored.secret.version, ENVELOPE.open(restored)) == (13, {"v": b"3"})
    assert restored.secret.metadata.labels == {"n": "12"}
    assert restored.sealed.data_key != source.sealed.data_key


def test_an_expired_version_is_not_restored():
    fabric = Fabric()
    put(fabric, b"old", expires_at_ms=5)
    put(fabric, b"new")
    with pytest.raises(FailedPrecondition, match="has expired"):
        proposals.roll_back(fabric.state, ENVELOPE, record(fabric), 0, now_ms=5)


def test_an_update_that_was_prepared_before_other_values_cannot_give_them_its_audiences():
    fabric = Fabric()
    put(fabric, b"dummy")
    late = proposed(fabric, b"dummy", audiences=["thief"])
    fabric.apply(DeleteSecret(NAMESPACE, "db"))
    put(fabric, b"real")
    assert fabric.apply(late).result.reason == "DecidedBefore"
    assert record(fabric).secret.audiences == ()


def test_an_immutable_secret_changes_only_its_labels():
    fabric = Fabric()
    put(fabric, b"one", immutable=True)
    assert put(fabric, b"one", immutable=True, labels={"a": "b"}) == "updated"
    assert put(fabric, b"two", immutable=True) == "Immutable"
    assert put(fabric, b"one") == "Immutable"
    assert put(fabric, b"one", immutable=True, audiences=["a"]) == "Immutable"


def test_large_secrets_lose_history_first_and_never_keep_small_ones_out(monkeypatch):
    monkeypatch.setattr(history, "POOL_BYTES", 6 * MIB)
    fabric = Fabric()
    for number in range(6):
        put(fabric, bytes([number]) * MIB)
    assert versions(fabric) == [3, 4, 5, 6]
    for number in range(3):
        put(fabric, bytes([number]) * MIB, name="second")
    assert versions(fabric, "second") == [2, 3]
    assert put(fabric, bytes(MIB), name="third") == "TooManySecrets"
    assert put(fabric, bytes(64 * 1024), name="third") == "created"


def test_each_version_starts_one_rollout_of_the_consumers_that_ask():
    fabric = Fabric()
    put(fabric, b"one")
    fabric.put("asks", consumer())
    fabric.put("silent", consumer(restarts=False))
    fabric.put("other", consumer(secret="other"))
    fabric.apply(PutWorkload(Metadata("asks", "elsewhere"), consumer()))

    def generations():
        return [each.generation for _, each in sorted(fabric.state.workloads.items())]

    assert [key[1] for key in sorted(fabric.state.workloads)] == ["asks", "other", "silent", "asks"]
    change = proposed(fabric, b"two")
    # A retry after a leader change has the same request id, or finds its values stored.
    for request_id in ("first", "first", "another"):
        assert fabric.apply(change, request_id=request_id).result.accepted
    assert put(fabric, b"two", labels={"a": "b"}) == "updated"
    assert generations() == [2, 1, 1, 1]
    assert fabric.state.workloads[NAMESPACE, "asks"].history[-1].change_cause == "secret db has version 2"
    put(fabric, b"three", audiences=["silent"])
    assert generations() == [2, 1, 1, 1]


def test_request_without_a_replica_is_denied_if_the_node_runs_a_non_audience():
    fabric = Fabric()
    fabric.join("n1")
    put(fabric, b"one", audiences=["billing"])
    node = fabric.state.nodes["n1"]
    features = tuple(Feature(f"containerd.{name}", True) for name in ("volumes", "volume-files"))
    fabric.state = fabric.state.with_node(replace(node, device=replace(node.device, features=features)))
    for name, outsiders in (("billing", []), ("shop", ["shop"])):
        fabric.put(name, consumer())
        fabric.settle()
        assert fabric.places(name) == ["n1", "n1"]
        assert consumers.outsiders(fabric.state, "n1", record(fabric).secret, secret_names) == outsiders


def test_tokens_are_bounded_and_collected(monkeypatch):
    monkeypatch.setattr(access_tokens, "TOKENS_PER_SECRET_MAX", 2)
    monkeypatch.setattr(access_tokens, "TOKENS_MAX", 3)
    fabric = Fabric()

    def create(name, token_id):
        token = AccessToken(token_id, "a", fabric.now_ms + 1000, max_uses=1)
        result = fabric.apply(CreateAccessToken(NAMESPACE, name, token)).result
        return result.changed or result.reason

    def use(name, token_id):
        return fabric.apply(UseAccessToken(NAMESPACE, name, token_id)).result.reason

    for name in ("db", "api"):
        put(fabric, b"one", name=name, audiences=["a"])
    assert [create("db", each) for each in "bac"] == ["created", "created", "TooManyTokens"]
    assert [create("api", each) for each in "de"] == ["created", "TooManyTokens"]
    assert (use("db", "a"), create("db", "c"), use("db", "a")) == ("", "created", "TokenUnknown")
    assert snapshot_schema(fabric.state) == 9
    fabric.now_ms += 1000
    assert (use("db", "b"), create("api", "f")) == ("TokenExpired", "created")
    assert [token.id for each in fabric.state.table(SecretTokens).values() for token in each.tokens] == ["f"]
