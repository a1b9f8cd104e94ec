"""The whole state as bytes, in canonical order: equal states have equal bytes, whatever led to them.

It may take seconds, in a thread beside one that serves. Both functions call `between` after each small piece of work,
for whoever wants to give way then.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from io import BytesIO
from itertools import islice
from typing import Any, Final

from google.protobuf.message import DecodeError

from cloudless.api.v1 import convert, log_pb2
from cloudless.coordinator.core.outcome import RememberedResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import chunks
from cloudless.coordinator.fsm.snapshot_builder import StateBuilder
from cloudless.core.model import Coordinator, Event, JoinToken, Node, Replica, User, WorkloadRecord
from cloudless.core.policy import Policy
from cloudless.core.quick import quick_frozen
from cloudless.core.secret import SecretRecord
from cloudless.core.service import Service
from cloudless.errors import Corrupt

# The newest that this version reads and writes. 2 has coordinators and their tokens; 3 rollouts, runs, and how steady
# nodes are; 4 policies; 5 secrets; 6 services; 7 the nodes' places in the overlay network.
SCHEMA: Final = 7

_WRITE_OBJECTS: Final = 16  # at once
_READ_BYTES: Final = 16 * 2**10

Between = Callable[[], None]


@quick_frozen
class _Part:
    """A part of a snapshot. The bytes of the whole are those of its parts, one behind the other."""

    schema: int = 0
    index: int = 0
    term: int = 0
    trust_domain: str = ""
    nodes: tuple[Node, ...] = ()
    workloads: tuple[WorkloadRecord, ...] = ()
    replicas: tuple[Replica, ...] = ()
    tokens: tuple[JoinToken, ...] = ()
    users: tuple[User, ...] = ()
    events: tuple[Event, ...] = ()
    results: tuple[RememberedResult, ...] = ()
    coordinators: tuple[Coordinator, ...] = ()
    policies: tuple[Policy, ...] = ()
    policies_revision: int = 0
    secrets: tuple[SecretRecord, ...] = ()
    master_key: int = 0
    services: tuple[Service, ...] = ()


def encode(state: State, *, index: int, term: int, between: Between = lambda: None) -> bytes:
    """The snapshot of `state` as of log index `index`, whose entry was of `term`."""
    out = BytesIO()
    _write(out, _Part(schema=_schema_of(state), index=index, term=term, trust_domain=state.trust_domain))
    # By field number, as one message with all of it would be written.
    _write_all(out, "nodes", _by_key(state.nodes), between)
    _write_all(out, "workloads", _by_key(state.workloads), between)
    _write_all(out, "replicas", _by_key(state.replicas), between)
    _write_all(out, "tokens", _by_key(state.tokens), between)
    _write_all(out, "users", _by_key(state.users), between)
    _write_all(out, "events", iter(state.events), between)
    _write_all(out, "results", iter(state.results.log), between)
    _write_all(out, "coordinators", _by_key(state.coordinators), between)
    _write_all(out, "policies", _by_key(state.policies), between)
    _write(out, _Part(policies_revision=state.policies_revision))
    _write_all(out, "secrets", _by_key(state.secrets), between)
    _write(out, _Part(master_key=state.master_key))
    _write_all(out, "services", _by_key(state.services), between)
    return out.getvalue()


def _by_key(objects: Map[Any, Any]) -> Iterator[Any]:
    return (objects[key] for key in chunks.in_order(objects))


def _write_all(out: BytesIO, field: str, objects: Iterator[Any], between: Between) -> None:
    while some := tuple(islice(objects, _WRITE_OBJECTS)):
        part: dict[str, Any] = {field: some}
        _write(out, _Part(**part))
        between()


def _write(out: BytesIO, part: _Part) -> None:
    out.write(convert.encode(part, log_pb2.StateSnapshot))


def decode(data: bytes, *, between: Between = lambda: None) -> tuple[State, int, int]:
    """The state, its log index and term. Raises Corrupt for bytes that are no snapshot of this version."""
    builder = StateBuilder()
    schema, index, term, trust_domain = 0, 0, 0, ""
    try:
        for piece in chunks.split(data, piece_bytes=_READ_BYTES):
            part = convert.decode(piece, _Part, log_pb2.StateSnapshot)
            schema = part.schema or schema
            _check_schema(schema)  # it comes first: what follows may be of a newer one
            index, term = part.index or index, part.term or term
            trust_domain = part.trust_domain or trust_domain
            _read(part, builder)
            between()
    except (DecodeError, ValueError) as error:
        raise Corrupt(f"not a snapshot: {error}", reason="BadSnapshot") from None
    _check_schema(schema)
    return builder.finish(trust_domain), index, term


def _read(part: _Part, builder: StateBuilder) -> None:
    for node in part.nodes:
        builder.add_node(node)
    for record in part.workloads:
        builder.add_workload(record)
    for replica in part.replicas:
        builder.add_replica(replica)
    for token in part.tokens:
        builder.add_token(token)
    for user in part.users:
        builder.add_user(user)
    for coordinator in part.coordinators:
        builder.add_coordinator(coordinator)
    for policy in part.policies:
        builder.add_policy(policy)
    for service in part.services:
        builder.add_service(service)
    builder.policies_revision = part.policies_revision or builder.policies_revision
    for secret in part.secrets:
        builder.add_secret(secret)
    builder.master_key = part.master_key or builder.master_key
    builder.add_events(part.events)
    builder.add_results(part.results)


def _check_schema(schema: int) -> None:
    if not 1 <= schema <= SCHEMA:
        raise Corrupt(
            f"snapshot has schema {schema}, this version knows 1 to {SCHEMA}",
            reason="BadSnapshot",
            remedy="start a version of the coordinator that knows it",
        )


def _schema_of(state: State) -> int:
    """The oldest schema that holds all of the state: a version that would drop a part must refuse the whole."""
    if any(node.network for node in state.nodes.values()):
        return 7
    if state.services:
        return 6
    if (
        state.secrets
        or state.master_key
        or any(revision.spec.image_pull_secrets for record in state.workloads.values() for revision in record.history)
    ):
        return 5
    if state.policies_revision:
        return 4
    if any(record.rollout or record.runs for record in state.workloads.values()) or any(
        node.reliability or node.presence or node.clock_skew_ms or node.device.owner for node in state.nodes.values()
    ):
        return 3
    newer = bool(state.coordinators) or any(token.coordinator_id for token in state.tokens.values())
    return 2 if newer else 1


def state_hash(state: State) -> str:
    """SHA-256 (hex) of the state, without the index and term at which it was reached."""
    return hashlib.sha256(encode(state, index=0, term=0)).hexdigest()
