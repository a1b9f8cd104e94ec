"""The converters of the log and of snapshots, which are built on first use."""

from cloudless.api.v1 import log_pb2
from cloudless.api.v1.convert import codec_of
from cloudless.coordinator.fsm import log_entry, snapshot
from cloudless.core.since import newest_declared

for _cls, _message in ((log_entry.Entry, log_pb2.RaftEntry), (snapshot._Part, log_pb2.StateSnapshot)):
    codec_of(_cls, _message)
    newest_declared(_cls)
