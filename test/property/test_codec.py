"""The C codec gives the same objects and bytes as the field-by-field conversion (`api.v1.by_field`)."""

import threading
from types import MappingProxyType

import pytest
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.api.v1 import by_field, convert, log_pb2, service_pb2, session_pb2, spec_pb2, types_pb2
from cloudless.coordinator.core import commands, outcome
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, snapshot
from cloudless.coordinator.fsm.registry import COMMANDS, TABLES
from cloudless.core import model, service, spec
from cloudless.core.access import audit
from cloudless.findings import Diagnosis
from cloudless.testing.missing import missing
from cloudless.testing.strategies import instances

SNAPSHOT = log_pb2.StateSnapshot.DESCRIPTOR
RECORDS = {
    "nodes": model.Node,
    "workloads": model.WorkloadRecord,
    "replicas": model.Replica,
    "tokens": model.JoinToken,
    "users": model.User,
    "events": model.Event,
    "results": outcome.RememberedResult,
    "coordinators": model.Coordinator,
    "audit_checkpoint": audit.AuditCheckpoint,
    **{table.field: table.record for table in TABLES},
}
MESSAGES = {each.message_type.name: each.message_type for each in log_pb2.RaftEntry.DESCRIPTOR.oneofs[0].fields}
TYPES = [
    *((cls, GetMessageClass(MESSAGES[cls.__name__])) for cls in COMMANDS),
    *((cls, GetMessageClass(SNAPSHOT.fields_by_name[name].message_type)) for name, cls in RECORDS.items()),
    (model.Assignment, session_pb2.Assignment),
]
entries = st.builds(
    log_entry.Entry,
    schema=st.integers(0, 2**32 - 1),
    request_id=st.text(max_size=9),
    issued_at_ms=st.integers(-(2**63), 2**63 - 1),
    actor=st.text(max_size=9),
    command=st.sampled_from(list(COMMANDS)).flatmap(instances),
    since_index=st.integers(0, 2**63 - 1),
    audit=st.none() | instances(audit.AuditRecord),
)


@pytest.fixture(scope="module", autouse=True)
def extension():
    if convert.Codec is None:
        missing("the converter of messages in C: a C compiler and Python's headers, then scripts/setup")


def written(value, message_type):
    message = message_type()
    by_field.fill(value, message)
    return message.SerializeToString(deterministic=True)


def outcome_of(function, *arguments):
    try:
        return function(*arguments)
    except Exception as error:
        return type(error), str(error)


def test_every_record_of_a_snapshot_is_tried():
    assert {field.name for field in SNAPSHOT.fields if field.message_type} == set(RECORDS)


@pytest.mark.slow
@pytest.mark.parametrize(("cls", "message_type"), TYPES, ids=lambda value: value.__name__)
@settings(max_examples=15, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large])
@given(data=st.data())
def test_bytes_and_objects_are_the_same(cls, message_type, data):
    value = data.draw(instances(cls))
    codec = convert.codec_of(cls, message_type)
    wire = written(value, message_type)
    assert codec.encode(value) == wire  # without falling back
    assert codec.encode(value) == wire, "from the cache"
    assert codec.decode(wire) == value == by_field.from_proto(message_type.FromString(wire), cls)


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large])
@given(entries)
def test_log_entries_encode_and_decode_like_the_reference(entry):
    codec = convert.codec_of(log_entry.Entry, log_pb2.RaftEntry)
    assert codec.encode(entry) == written(entry, log_pb2.RaftEntry)
    assert codec.decode(codec.encode(entry)) == entry


def test_a_snapshot_does_not_fall_back_to_python(monkeypatch):
    """Each new table adds fields to its chunks, and the codec takes a limited number."""
    monkeypatch.setattr(by_field, "fill", None)
    monkeypatch.setattr(by_field, "from_proto", None)
    assert snapshot.decode(snapshot.encode(State.empty("example.org"), index=3, term=2))[1:] == (3, 2)


class Text(str):
    __slots__ = ()


class Number(int):
    pass


@pytest.mark.parametrize(
    "value",
    [
        model.Taint(None, "v"),
        model.Taint(Text("key"), Text()),
        model.Taint("\ud800"),
        model.Taint(b"key"),
        model.Taint(b"\xff"),
        model.Taint(5),
        model.Taint(effect="NO_SUCH"),
        spec.Metadata(labels=MappingProxyType({"a": "b"})),
        spec.Metadata(labels=[]),
        spec.Metadata(labels={"a": None}),
        spec.Metadata(labels={5: "b"}),
        spec.Metadata(labels={"a": "\ud800"}),
        spec.Metadata(labels={f"{number:x}": "" for number in range(1000)}),
        spec.Metadata(labels={"a": "", "ab": "", "": "", "abc": "", "b": "", "\xe9": "", "a\0": ""}),
        spec.WorkloadSpec(replicas=2**31),
        spec.WorkloadSpec(replicas=-(2**31)),
        spec.WorkloadSpec(replicas=-(2**31) - 1),
        spec.WorkloadSpec(replicas=2**70),
        spec.WorkloadSpec(replicas=Number(5)),
        spec.WorkloadSpec(replicas=2.0),
        spec.WorkloadSpec(replicas=2.5),
        spec.WorkloadSpec(replicas="2"),
        spec.WorkloadSpec(containers=[spec.Container("a")]),
        spec.WorkloadSpec(containers=(spec.Container("a"), None)),
        spec.WorkloadSpec(containers=(spec.Volume("a"),)),
        spec.WorkloadSpec(placement=None),
        spec.WorkloadSpec(placement=5),
        spec.Container("x" * 100_000, command=("y" * 3000, "", "z")),
        spec.SecurityContext(run_as_user=0, privileged=False),
        spec.SecurityContext(run_as_user=2**63),
        spec.SecurityContext(privileged=1),
        spec.SecurityContext(privileged="yes"),
        model.ScoreTerm("a", -0.0, float("nan")),
        model.ScoreTerm("a", 1, float("inf")),
    ],
    ids=lambda value: repr(value)[:60],
)
def test_unusual_values_come_out_the_same(value):
    message_type = getattr(spec_pb2 if hasattr(spec_pb2, type(value).__name__) else types_pb2, type(value).__name__)
    assert outcome_of(convert.encode, value, message_type) == outcome_of(written, value, message_type)


def test_an_entry_without_a_command_of_its_own_is_refused():
    for command in (None, spec.Metadata()):
        entry = log_entry.Entry(1, "", 0, "", command)
        assert outcome_of(convert.encode, entry, log_pb2.RaftEntry) == outcome_of(written, entry, log_pb2.RaftEntry)


NAME, LATER = b"\x0a\x01a", b"\xfa\x3f\x01b" + b"\xf9\x3f" + bytes(8) + b"\xfd\x3f" + bytes(4) + b"\xf8\x3f\x80\x01"


@pytest.mark.parametrize(
    ("data", "cls", "message_type"),
    [
        (NAME + LATER, spec.Metadata, spec_pb2.Metadata),
        (NAME + NAME.replace(b"a", b"b"), spec.Metadata, spec_pb2.Metadata),  # the last value wins
        (b"\x8a\x00\x01a", spec.Metadata, spec_pb2.Metadata),  # a tag that is longer than it has to be
        (b"\x8a\x80\x80\x80\x00\x01a", spec.Metadata, spec_pb2.Metadata),
        (b"\x8a\x80\x80\x80\x80\x00\x01a", spec.Metadata, spec_pb2.Metadata),  # one that is too long
        (b"\x8a\x80\x80\x80\x10\x01a", spec.Metadata, spec_pb2.Metadata),
        (b"\x0a\x81\x80\x80\x80\x00a", spec.Metadata, spec_pb2.Metadata),  # the same for a length
        (b"\x0a\x81\x80\x80\x80\x80\x00a", spec.Metadata, spec_pb2.Metadata),
        (b"\x08\x05" + NAME, spec.Metadata, spec_pb2.Metadata),  # the wrong wire type
        (b"\x0b\x0c" + NAME, spec.Metadata, spec_pb2.Metadata),  # a group
        (b"\x0b" + NAME, spec.Metadata, spec_pb2.Metadata),
        (b"\x0c", spec.Metadata, spec_pb2.Metadata),
        (b"\x02\x00", spec.Metadata, spec_pb2.Metadata),  # field 0
        (b"\x0a\x02\xc0\x80", spec.Metadata, spec_pb2.Metadata),  # invalid UTF-8
        (b"\x0a\x03\xed\xa0\x80", spec.Metadata, spec_pb2.Metadata),
        (b"\x0a\x7fa", spec.Metadata, spec_pb2.Metadata),  # truncated
        (b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01a", spec.Metadata, spec_pb2.Metadata),
        (b"\x1a\x03\x0a\x01a" + b"\x1a\x03\x12\x01b" + b"\x1a\x00", spec.Metadata, spec_pb2.Metadata),  # partial labels
        (b"\x1a\x06\x12\x01b\x0a\x01a", spec.Metadata, spec_pb2.Metadata),
        (b"\x1a\x09\x0a\x01a\x0a\x01b\x12\x01c", spec.Metadata, spec_pb2.Metadata),
        (b"\x10" + b"\xff" * 9 + b"\x01", spec.WorkloadSpec, spec_pb2.WorkloadSpec),
        (b"\x10" + b"\xff" * 9 + b"\x7f", spec.WorkloadSpec, spec_pb2.WorkloadSpec),
        (b"\x10" + b"\xff" * 10 + b"\x01", spec.WorkloadSpec, spec_pb2.WorkloadSpec),
        (b"\x10\x80\x80\x80\x80\x10", spec.WorkloadSpec, spec_pb2.WorkloadSpec),  # more than 32 bits
        (b"\x08\x63", spec.WorkloadSpec, spec_pb2.WorkloadSpec),  # a type of a later version
        (b"\x92\x01\x05\x0a\x03\x0a\x01a" * 2, log_entry.Entry, log_pb2.RaftEntry),  # duplicate messages are merged
        (b"\x92\x01\x05\x0a\x03\x0a\x01a\x52\x00", log_entry.Entry, log_pb2.RaftEntry),  # the last command wins
        (b"\x08\x01\xca\x07\x00", log_entry.Entry, log_pb2.RaftEntry),  # a command of a later version
        (b"", log_entry.Entry, log_pb2.RaftEntry),
        (service_pb2.Service(endpoints=[{}]).SerializeToString(), service.Service, service_pb2.Service),
    ],
)
def test_unusual_bytes_are_read_the_same(data, cls, message_type):
    def reference():
        return by_field.from_proto(message_type.FromString(data), cls)

    assert outcome_of(convert.decode, data, cls, message_type) == outcome_of(reference)


def test_unknown_fields_do_not_make_the_codec_fall_back():
    assert convert.codec_of(spec.Metadata, spec_pb2.Metadata).decode(NAME + LATER) == spec.Metadata("a")
    assert convert.codec_of(spec.Metadata, spec_pb2.Metadata).decode(b"\x0a\x7fa") is None


def test_invalid_bytes_are_refused():
    with pytest.raises(DecodeError):
        convert.decode(b"\x0a\x7fa", spec.Metadata, spec_pb2.Metadata)


def test_the_codec_is_shared_safely_between_threads():
    """A snapshot is decoded in a thread while the event loop runs."""
    specs = [spec.WorkloadSpec(replicas=number % 1500) for number in range(3000)]
    wire = [written(each, spec_pb2.WorkloadSpec) for each in specs]
    codec = convert.codec_of(spec.WorkloadSpec, spec_pb2.WorkloadSpec)
    wrong = []

    def work():
        wrong.extend(each for each, data in zip(specs, wire, strict=True) if codec.encode(each) != data)
        wrong.extend(each for each, data in zip(specs, wire, strict=True) if codec.decode(data) != each)

    threads = [threading.Thread(target=work) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert wrong == []


def test_everything_works_without_the_c_extension(monkeypatch):
    monkeypatch.setattr(convert, "codec_of", lambda cls, message_type: None)
    put = commands.PutWorkload(spec.Metadata("a", labels={"a": "b"}), spec.WorkloadSpec(replicas=3))
    entry = log_entry.Entry(19, "r", 5, "user/a", put)
    assert log_entry.decode(log_entry.encode(entry)) == entry
    assert convert.from_proto(convert.to_proto(put, log_pb2.PutWorkload), commands.PutWorkload) == put
    data = snapshot.encode(snapshot.decode(b"\x08\x01")[0], index=1, term=1)
    assert snapshot.decode(data)[1:] == (1, 1)


def test_class_without_slots_falls_back_to_protobuf_messages():
    finding = Diagnosis("warning", "network", "n2 is silent")
    assert convert.codec_of(Diagnosis, session_pb2.NetworkFinding) is None
    message = convert.to_proto(finding, session_pb2.NetworkFinding)
    assert message.text == finding.text
    assert convert.from_proto(message, Diagnosis) == finding
