"""Secrets from request to storage: each is encrypted for one version of one secret, under the current master key."""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from cloudless.coordinator.access.secrets import proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.fsm.snapshot import decode, encode
from cloudless.coordinator.workloads.core.assignments import may_have_data, may_have_secrets
from cloudless.core.model import Node, NodeState, PlacementDecision, Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.rules.secret import DATA_BYTES_MAX, validate_secret
from cloudless.core.secret import REGISTRY, Secret, SecretRecord
from cloudless.core.spec import (
    EnvVar,
    EphemeralVolume,
    Metadata,
    SecretKeyReference,
    SecretReference,
    SecretVolume,
    ValueSource,
    Volume,
)
from cloudless.errors import Corrupt
from cloudless.identity.tokens import TokenSigner
from cloudless.testing.earlier_rotation import rotate_master_key
from cloudless.testing.fakes.fabric_model import service

VARIABLE = EnvVar("PASSWORD", value_from=ValueSource(SecretKeyReference("db", "password")))
KNOWING = dataclasses.replace(service(), containers=(dataclasses.replace(service().containers[0], env=(VARIABLE,)),))
DATA = {"server": b"ghcr.io", "username": b"bot", "password": b"hunter2 hunter2"}
METADATA = Metadata("regcred", "team")


def envelope(fabric: str = "one") -> Envelope:
    return Envelope(lambda purpose: hashlib.sha256(f"{fabric}/{purpose}".encode()).digest())


ENVELOPE = envelope()


class Log:
    """A state that grows by commands, as a coordinator proposes them."""

    def __init__(self) -> None:
        self.state = State.empty("fabric.example")
        self.index = 0

    def propose(self, command: c.Command) -> Any:
        self.index += 1
        entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", 1_000 + self.index, "user/alice", command))
        applied = machine.apply(self.state, entry, index=self.index, term=1, strict=True)
        self.state = applied.state
        self.state.validate()
        return applied.result

    def put(self, data: dict[str, bytes] = DATA, metadata: Metadata = METADATA) -> str:
        result = self.propose(proposals.put_secret(self.state, ENVELOPE, metadata, REGISTRY, data))
        assert result.accepted, result
        return str(result.changed)

    def record(self, name: str = "regcred") -> SecretRecord:
        return self.state.table(SecretRecord)["team", name]


def changed(record: SecretRecord, **fields: Any) -> SecretRecord:
    return dataclasses.replace(record, sealed=dataclasses.replace(record.sealed, **fields))


def other(record: SecretRecord, **fields: Any) -> SecretRecord:
    return dataclasses.replace(record, secret=dataclasses.replace(record.secret, **fields))


WRONG: dict[str, Callable[[SecretRecord], SecretRecord]] = {
    "another secret": lambda r: other(r, metadata=Metadata("other", "team")),
    "another namespace": lambda r: other(r, metadata=Metadata("regcred", "default")),
    "another version": lambda r: other(r, version=2),
    "another master key": lambda r: changed(r, master_key=1),
    "data cut": lambda r: changed(r, data=r.sealed.data[:-1]),
    "data without a nonce": lambda r: changed(r, data=r.sealed.data[:3]),
    "no data": lambda r: changed(r, data=b""),
    "data altered": lambda r: changed(r, data=r.sealed.data[:20] + b"\0\0\0" + r.sealed.data[23:]),
    "data key cut": lambda r: changed(r, data_key=r.sealed.data_key[:-1]),
    "data key of another secret": lambda r: changed(r, data_key=ENVELOPE.seal(SECOND, DATA, master_key=0).data_key),
    "data of another secret": lambda r: changed(r, data=ENVELOPE.seal(SECOND, DATA, master_key=0).data),
    "all of another secret": lambda r: dataclasses.replace(r, sealed=ENVELOPE.seal(SECOND, DATA, master_key=0)),
}
SECOND = Secret(Metadata("second", "team"), REGISTRY, 1)


@pytest.mark.parametrize("alter", WRONG.values(), ids=WRONG)
def test_ciphertext_is_bound_to_its_secret_and_version(alter: Callable[[SecretRecord], SecretRecord]) -> None:
    secret = Secret(METADATA, REGISTRY, 1)
    record = SecretRecord(secret, ENVELOPE.seal(secret, DATA, master_key=0))
    assert ENVELOPE.open(record) == DATA
    with pytest.raises(Corrupt) as caught:
        ENVELOPE.open(alter(record))
    assert caught.value.reason == "SecretUnreadable"
    assert "hunter2" not in str(caught.value)


def test_ciphertext_is_randomized_and_unreadable_in_another_fabric() -> None:
    secret = Secret(METADATA, REGISTRY, 1)
    first, second = (ENVELOPE.seal(secret, DATA, master_key=0) for _ in range(2))
    assert first.data != second.data
    assert first.data_key != second.data_key
    with pytest.raises(Corrupt):
        envelope("two").open(SecretRecord(secret, first))


def test_master_keys_derive_from_the_shared_root_key(tmp_path: Path) -> None:
    signer = TokenSigner.create(tmp_path)
    again = TokenSigner.load(tmp_path)
    assert signer.derive("a") == again.derive("a") != signer.derive("b")
    assert len(signer.derive("a")) == 32
    assert TokenSigner.create(tmp_path / "other").derive("a") != signer.derive("a")


def test_same_data_is_unchanged_and_new_data_is_a_new_version() -> None:
    log = Log()
    assert log.put() == "created"
    first = log.record()
    assert (first.secret.version, [e.key for e in first.secret.entries]) == (1, ["password", "server", "username"])
    assert log.put(dict(reversed(DATA.items()))) == "unchanged"
    assert log.record() == first
    assert log.put(metadata=dataclasses.replace(METADATA, labels={"a": "b"})) == "updated"
    assert log.record().sealed == first.sealed
    assert log.put(DATA | {"password": b"other"}) == "updated"
    assert log.record().secret.version == 2
    assert ENVELOPE.open(log.record())["password"] == b"other"
    assert [event.type for event in log.state.events] == ["security.secret_created"] + 2 * ["security.secret_updated"]


def test_command_sealed_for_a_stale_state_is_rejected() -> None:
    log = Log()
    log.put()
    late = proposals.put_secret(log.state, ENVELOPE, METADATA, REGISTRY, DATA | {"password": b"late"})
    log.put(DATA | {"password": b"faster"})
    assert log.propose(late).reason == "DecidedBefore"

    early = proposals.put_secret(log.state, ENVELOPE, METADATA, REGISTRY, DATA)
    rotation = rotate_master_key(log.state, ENVELOPE)
    assert log.propose(rotation).accepted
    assert log.propose(early).reason == "DecidedBefore", "the command was sealed with the previous master key"

    rotation = rotate_master_key(log.state, ENVELOPE)
    log.propose(DeleteSecret("team", "regcred"))
    log.put()
    assert log.propose(rotation).reason == "DecidedBefore", "its key belongs to a deleted secret of the same name"
    assert ENVELOPE.open(log.record()) == DATA


def test_a_new_master_key_wraps_every_data_key_and_leaves_the_data() -> None:
    log = Log()
    log.put()
    log.put({**DATA, "password": b"x"}, Metadata("second", "team"))
    before = log.state.table(SecretRecord)
    assert log.propose(rotate_master_key(log.state, ENVELOPE)).accepted
    for key, record in log.state.table(SecretRecord).items():
        assert record.sealed.data == before[key].sealed.data
        assert record.sealed.data_key != before[key].sealed.data_key
        assert ENVELOPE.open(record) == ENVELOPE.open(before[key])
        with pytest.raises(Corrupt):  # the former master key can no longer decrypt it
            ENVELOPE.open(changed(record, master_key=0))
    assert log.put() == "unchanged"
    assert decode(encode(log.state, index=3, term=1))[0] == log.state


def test_unreadable_secret_can_be_overwritten() -> None:
    log = Log()
    log.put()
    stranger = proposals.put_secret(log.state, envelope("two"), METADATA, REGISTRY, DATA)
    assert stranger.secret.version == 2
    assert stranger.secret.version == 2


def test_node_may_read_the_secrets_of_its_replicas() -> None:
    log = Log()
    spec = dataclasses.replace(service(replicas=1), image_pull_secrets=(SecretReference("a"), SecretReference("b")))
    assert log.propose(c.PutWorkload(Metadata("web", "team"), spec)).accepted
    running = Replica(
        id="web-1", workload="web", namespace="team", generation=1, node_id="n1",
        status=ReplicaStatus(phase=ReplicaPhase.ASSIGNED), placement=PlacementDecision(node_id="n1"),
    )  # fmt: skip
    state = log.state.with_node(Node(id="n1", state=NodeState.READY)).with_replica(running)

    def may(node: str, namespace: str, *names: str, of: State = state) -> bool:
        return may_have_secrets(of, node, namespace=namespace, names=names)

    assert may("n1", "team", "a", "b")
    assert may("n1", "team", "b")
    assert not may("n1", "team", "a", "c")
    assert not may("n1", "default", "a")
    assert not may("n2", "team", "a")
    assert not may("n1", "team", "a", of=state.with_replica(dataclasses.replace(running, stopping=True)))


def test_node_gets_only_the_secrets_of_its_volumes() -> None:
    log = Log()
    volumes = (Volume("db", secret=SecretVolume("a")), Volume("tmp", EphemeralVolume()))
    spec = dataclasses.replace(service(replicas=1), volumes=volumes, image_pull_secrets=(SecretReference("b"),))
    assert log.propose(c.PutWorkload(Metadata("web", "team"), spec)).accepted
    running = Replica(id="web-1", workload="web", namespace="team", generation=1, node_id="n1")
    state = log.state.with_node(Node(id="n1", state=NodeState.READY)).with_replica(running)
    assert may_have_data(state, "n1", namespace="team", name="a")
    for node, namespace, name in (("n1", "team", "b"), ("n1", "default", "a"), ("n2", "team", "a")):
        assert not may_have_data(state, node, namespace=namespace, name=name)
    assert not may_have_secrets(state, "n1", namespace="team", names=("a",))


def test_finished_run_grants_no_access_to_its_secrets() -> None:
    """A finished run is kept for its logs, perhaps for months, and the secrets may have changed since."""
    log = Log()
    assert log.propose(c.PutWorkload(Metadata("web", "team"), KNOWING)).accepted
    run = Replica(id="web-1", workload="web", namespace="team", generation=1, node_id="n1", run=1)
    state = log.state.with_node(Node(id="n1", state=NodeState.READY))
    for phase in ReplicaPhase:
        held = state.with_replica(dataclasses.replace(run, status=ReplicaStatus(phase=phase)))
        ended = phase in (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)
        assert may_have_data(held, "n1", namespace="team", name="db") is not ended, phase


def test_node_may_read_the_secrets_in_its_replicas_environment() -> None:
    log = Log()
    assert log.propose(c.PutWorkload(Metadata("web", "team"), KNOWING)).accepted
    running = Replica(id="web-1", workload="web", namespace="team", generation=1, node_id="n1")
    state = log.state.with_node(Node(id="n1", state=NodeState.READY)).with_replica(running)
    assert may_have_data(state, "n1", namespace="team", name="db")
    assert not may_have_data(state, "n1", namespace="team", name="a")


CONFIG = b'{"auths": {"ghcr.io": {"auth": "Ym90OmI="}}}'


@pytest.mark.parametrize(
    ("type", "data", "problem"),
    [
        (REGISTRY, DATA, ""),
        (REGISTRY, {".dockerconfigjson": CONFIG}, ""),
        ("", DATA, "the type is missing"),
        ("kubernetes.io/dockercfg", DATA, "the type 'kubernetes.io/dockercfg' is not supported by this version"),
        ("Opaque", {"db.password": b"hunter2\n"}, ""),
        ("Opaque", {}, "there is no data"),
        ("Opaque", {"..": b"hunter2"}, "'..' is not a key"),
        ("kubernetes.io/tls", {"tls.crt": b"x", "tls.key": b"hunter2"}, ""),
        ("kubernetes.io/tls", {"tls.crt": b"hunter2"}, "tls.key is missing"),
        (REGISTRY, {}, "there is no data"),
        (REGISTRY, {"password": b"p"}, "the data in password is not a registry credential"),
        (REGISTRY, DATA | {"more": b"x"}, "is not a registry credential"),
        (REGISTRY, DATA | {"password": b""}, "is not a registry credential"),
        (REGISTRY, DATA | {"password": b"hunter2\n"}, "a line break or another control character"),
        (REGISTRY, {".dockerconfigjson": b"{"}, "is not a registry credential"),
        (REGISTRY, {".dockerconfigjson": b'{"auths": {"ghcr.io": {}}}'}, "it contains no credentials"),
        (REGISTRY, {"a b": b"x"}, "'a b' is not a key"),
        (REGISTRY, DATA | {"password": b"x" * DATA_BYTES_MAX}, "the data has"),
    ],
)
def test_invalid_secret_is_refused_without_quoting_its_values(type: str, data: dict[str, bytes], problem: str) -> None:
    found = validate_secret(METADATA, type, data)
    assert len(found) == bool(problem)
    assert all(problem in each.message and "hunter2" not in str(each) for each in found)


def test_the_last_applied_annotation_of_kubectl_is_refused_on_a_secret() -> None:
    """That annotation contains the secret's values, and annotations are stored unencrypted."""
    noted = Metadata("regcred", "team", {}, {"kubectl.kubernetes.io/last-applied-configuration": '{"data": {}}'})
    [found] = validate_secret(noted, REGISTRY, DATA)
    assert "contains the values in plaintext" in found.message
