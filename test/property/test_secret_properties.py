"""No secret value is ever written in plaintext."""

from __future__ import annotations

import base64
import dataclasses
import hashlib

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.state.journal import encode_assignments
from cloudless.coordinator.access.secrets import proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.fsm.snapshot import encode
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core.model import Node, Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.secret import REGISTRY, SecretRecord
from cloudless.core.spec import Metadata, SecretReference
from cloudless.testing.earlier_rotation import rotate_master_key
from cloudless.testing.fakes.fabric_model import service

ENVELOPE = Envelope(lambda purpose: hashlib.sha256(purpose.encode()).digest())
NAMES = st.sampled_from(["a", "b"])
# Long enough not to occur by chance.
VALUES = st.binary(min_size=8, max_size=200)
WRITES = st.lists(
    st.tuples(NAMES, st.dictionaries(st.sampled_from(["password", "token", ".dockerconfigjson"]), VALUES, max_size=3))
    | st.just("rotate")
    | st.tuples(NAMES, st.none()),
    max_size=8,
)


@settings(max_examples=80, deadline=None)
@given(WRITES)
def test_no_entry_snapshot_or_journal_contains_a_secret_value(writes: list) -> None:
    state = State.empty("fabric.example").with_node(Node(id="n1"))
    written: list[bytes] = []
    model: dict[str, dict[str, bytes]] = {}

    def propose(command: c.Command) -> None:
        nonlocal state
        written.append(
            log_entry.encode(log_entry.Entry(schemas.SCHEMA, f"r{len(written)}", 1000, "user/alice", command))
        )
        state = machine.apply(state, written[-1], index=len(written), term=1, strict=True).state

    spec = dataclasses.replace(service(), image_pull_secrets=(SecretReference("a"), SecretReference("b")))
    propose(c.PutWorkload(Metadata("web", "team"), spec))
    status = ReplicaStatus(phase=ReplicaPhase.ASSIGNED)
    replica = Replica(id="web-1", workload="web", namespace="team", generation=1, node_id="n1", status=status)
    state = state.with_replica(replica)
    values: set[bytes] = set()
    for write in writes:
        if write == "rotate":
            propose(rotate_master_key(state, ENVELOPE))
            continue
        name, data = write
        if data is None:
            propose(DeleteSecret("team", name))
            model.pop(name, None)
            continue
        values |= set(data.values())
        model[name] = data
        propose(proposals.put_secret(state, ENVELOPE, Metadata(name, "team"), REGISTRY, data))
    state.validate()
    assert {name: ENVELOPE.open(record) for (_, name), record in state.table(SecretRecord).items()} == model, (
        "it is all there"
    )
    written.append(encode(state, index=1, term=1))
    written.append(encode_assignments(1, assignments_for(state, "n1")))
    for data in written:
        for value in values:
            assert value not in data
            assert base64.b64encode(value)[:-4] not in data
            assert hashlib.sha256(value).digest() not in data, "a hash would allow guessing the value"
