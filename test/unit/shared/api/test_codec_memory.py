"""The message codec under the address and undefined-behaviour sanitizers, and in long runs."""

import gc
import sys
from pathlib import Path

import pytest

from cloudless.api.v1 import convert, log_pb2, spec_pb2
from cloudless.coordinator.fsm import log_entry
from cloudless.coordinator.raft.core.messages import AppendEntries, AppendResponse
from cloudless.coordinator.raft.network import wire
from cloudless.coordinator.wal.record import LogEntry
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.testing import sanitized
from cloudless.testing.golden import logs as golden_log
from cloudless.testing.missing import missing

pytestmark = pytest.mark.slow

SOURCES = sorted((Path(__file__).parents[4] / "cloudless" / "api" / "v1").glob("codec*.c"))
# The other tests create large objects, which is slow.
CHOSEN = "any_fields or entries_with or unusual or threads or what_c or in_C"
TESTS = [
    *("test/fuzz/test_fuzz_codec.py", "test/property/test_codec.py"),
    *("test/fuzz/test_fuzz_raft_wire.py", "test/unit/coordinator/raft/test_wire.py", "-k", CHOSEN),
]


@pytest.fixture(autouse=True)
def extension():
    if convert.Codec is None:
        missing("the converter of messages in C: a C compiler and Python's headers, then scripts/setup")


@pytest.mark.timeout(600)
@pytest.mark.soak
def test_no_invalid_memory_access(tmp_path):
    sanitized.run("cloudless.api.v1._codec", SOURCES, TESTS, tmp_path, extension=True)


def test_codec_retains_only_shared_objects():
    entries = golden_log.entries()
    codec = convert.codec_of(log_entry.Entry, log_pb2.RaftEntry)
    broken = [data[:-1] for data in entries] + [data + data for data in entries]

    def rounds(count):
        for number in range(count):
            for data in entries:
                codec.encode(codec.decode(data))
            for data in broken:
                codec.decode(data)
            codec.encode(number)
        gc.collect()
        return sys.getallocatedblocks()

    before = rounds(5)
    assert rounds(50) - before < 100


def test_codec_retains_no_member_messages():
    entries = tuple(LogEntry(8 + number, 3, b"%d" % number) for number in range(9))
    messages = [AppendEntries(3, 7, 2, 5, 1, entries), AppendEntries(3, 7, 2, 5), AppendResponse(3, True, 2**63)]
    broken = [wire.encode(message)[:-1] for message in messages]

    def rounds(count):
        for _ in range(count):
            for message in messages:
                assert wire.decode(wire.encode(message)) == message
            for data in broken:
                assert wire.read_append(data, AppendEntries, LogEntry, AppendResponse) is None
            assert wire.write_response(1, True, None, 1, 0, 0, 0) is None
            assert wire.write_append(3, 7, 2, 5, 1, (*entries[:8], LogEntry(16, 3, None))) is None
        gc.collect()
        return sys.getallocatedblocks()

    before = rounds(5)
    assert rounds(300) - before < 100


def test_the_objects_that_are_kept_are_bounded():
    codec = convert.codec_of(WorkloadSpec, spec_pb2.WorkloadSpec)

    def more(numbers):
        for number in numbers:
            container = Container(name="main", image=f"web:{number}")
            codec.decode(codec.encode(WorkloadSpec(replicas=number, containers=(container,))))
        return sys.getallocatedblocks()

    before = more(range(20_000))
    assert more(range(20_000, 40_000)) - before < 5000


def test_codec_releases_its_references():
    codec = convert.codec_of(Metadata, spec_pb2.Metadata)
    name, labels = "a name that is nowhere else", {"a": "b"}
    value = Metadata(name, "default", labels)
    counts = sys.getrefcount(name), sys.getrefcount(labels), sys.getrefcount(value)
    for _ in range(1000):
        codec.encode(value)
        codec.encode(Metadata(name, 5, labels))  # the codec gives up on this invalid value
    assert (sys.getrefcount(name), sys.getrefcount(labels), sys.getrefcount(value)) == counts
