# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BucketHealth(_message.Message):
    __slots__ = ("namespace", "name", "uid", "chunks", "survives", "survives_with_absent", "degraded", "unavailable", "lost", "recoded", "pending")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    SURVIVES_FIELD_NUMBER: _ClassVar[int]
    SURVIVES_WITH_ABSENT_FIELD_NUMBER: _ClassVar[int]
    DEGRADED_FIELD_NUMBER: _ClassVar[int]
    UNAVAILABLE_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    RECODED_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    chunks: int
    survives: int
    survives_with_absent: int
    degraded: int
    unavailable: int
    lost: int
    recoded: int
    pending: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., chunks: _Optional[int] = ..., survives: _Optional[int] = ..., survives_with_absent: _Optional[int] = ..., degraded: _Optional[int] = ..., unavailable: _Optional[int] = ..., lost: _Optional[int] = ..., recoded: _Optional[int] = ..., pending: _Optional[int] = ...) -> None: ...

class HolderHealth(_message.Message):
    __slots__ = ("node_id", "chunks", "sole", "moving", "leaving")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    SOLE_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    chunks: int
    sole: int
    moving: int
    leaving: bool
    def __init__(self, node_id: _Optional[str] = ..., chunks: _Optional[int] = ..., sole: _Optional[int] = ..., moving: _Optional[int] = ..., leaving: _Optional[bool] = ...) -> None: ...

class ChunkCount(_message.Message):
    __slots__ = ("name", "chunks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    chunks: int
    def __init__(self, name: _Optional[str] = ..., chunks: _Optional[int] = ...) -> None: ...

class StorageHealth(_message.Message):
    __slots__ = ("metadata", "revision", "surveyed_at_ms", "basis", "buckets", "holders", "work", "waiting")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SURVEYED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    BASIS_FIELD_NUMBER: _ClassVar[int]
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    WORK_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    surveyed_at_ms: int
    basis: bytes
    buckets: _containers.RepeatedCompositeFieldContainer[BucketHealth]
    holders: _containers.RepeatedCompositeFieldContainer[HolderHealth]
    work: _containers.RepeatedCompositeFieldContainer[ChunkCount]
    waiting: _containers.RepeatedCompositeFieldContainer[ChunkCount]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., surveyed_at_ms: _Optional[int] = ..., basis: _Optional[bytes] = ..., buckets: _Optional[_Iterable[_Union[BucketHealth, _Mapping]]] = ..., holders: _Optional[_Iterable[_Union[HolderHealth, _Mapping]]] = ..., work: _Optional[_Iterable[_Union[ChunkCount, _Mapping]]] = ..., waiting: _Optional[_Iterable[_Union[ChunkCount, _Mapping]]] = ...) -> None: ...

class ScrubResult(_message.Message):
    __slots__ = ("node_id", "request", "finished_at_ms", "chunks", "damaged")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    DAMAGED_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    request: int
    finished_at_ms: int
    chunks: int
    damaged: int
    def __init__(self, node_id: _Optional[str] = ..., request: _Optional[int] = ..., finished_at_ms: _Optional[int] = ..., chunks: _Optional[int] = ..., damaged: _Optional[int] = ...) -> None: ...

class Maintenance(_message.Message):
    __slots__ = ("metadata", "revision", "mark", "marked_at_ms", "garbage", "sweep", "scrub", "resumed", "dropped", "corrected", "scrubs")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    MARKED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    GARBAGE_FIELD_NUMBER: _ClassVar[int]
    SWEEP_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    CORRECTED_FIELD_NUMBER: _ClassVar[int]
    SCRUBS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    mark: int
    marked_at_ms: int
    garbage: bool
    sweep: int
    scrub: int
    resumed: int
    dropped: int
    corrected: int
    scrubs: _containers.RepeatedCompositeFieldContainer[ScrubResult]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., mark: _Optional[int] = ..., marked_at_ms: _Optional[int] = ..., garbage: _Optional[bool] = ..., sweep: _Optional[int] = ..., scrub: _Optional[int] = ..., resumed: _Optional[int] = ..., dropped: _Optional[int] = ..., corrected: _Optional[int] = ..., scrubs: _Optional[_Iterable[_Union[ScrubResult, _Mapping]]] = ...) -> None: ...

class ChunkCopy(_message.Message):
    __slots__ = ("chunk", "position", "node_id", "name", "size")
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    chunk: bytes
    position: int
    node_id: str
    name: bytes
    size: int
    def __init__(self, chunk: _Optional[bytes] = ..., position: _Optional[int] = ..., node_id: _Optional[str] = ..., name: _Optional[bytes] = ..., size: _Optional[int] = ...) -> None: ...

class RepairTask(_message.Message):
    __slots__ = ("copy", "urgent")
    COPY_FIELD_NUMBER: _ClassVar[int]
    URGENT_FIELD_NUMBER: _ClassVar[int]
    copy: ChunkCopy
    urgent: bool
    def __init__(self, copy: _Optional[_Union[ChunkCopy, _Mapping]] = ..., urgent: _Optional[bool] = ...) -> None: ...

class RepairBatch(_message.Message):
    __slots__ = ("metadata", "revision", "issued_at_ms", "tasks")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    issued_at_ms: int
    tasks: _containers.RepeatedCompositeFieldContainer[RepairTask]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., issued_at_ms: _Optional[int] = ..., tasks: _Optional[_Iterable[_Union[RepairTask, _Mapping]]] = ...) -> None: ...

class HolderStatus(_message.Message):
    __slots__ = ("node_id", "zone", "state", "absent_since_ms", "gone_at_ms", "refusing", "draining", "metered", "stable", "capacity_bytes", "used_bytes", "health", "tasks", "scrub", "scrub_pending")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ABSENT_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    GONE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REFUSING_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    METERED_FIELD_NUMBER: _ClassVar[int]
    STABLE_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    SCRUB_PENDING_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    zone: str
    state: str
    absent_since_ms: int
    gone_at_ms: int
    refusing: str
    draining: bool
    metered: bool
    stable: bool
    capacity_bytes: int
    used_bytes: int
    health: HolderHealth
    tasks: int
    scrub: ScrubResult
    scrub_pending: bool
    def __init__(self, node_id: _Optional[str] = ..., zone: _Optional[str] = ..., state: _Optional[str] = ..., absent_since_ms: _Optional[int] = ..., gone_at_ms: _Optional[int] = ..., refusing: _Optional[str] = ..., draining: _Optional[bool] = ..., metered: _Optional[bool] = ..., stable: _Optional[bool] = ..., capacity_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., health: _Optional[_Union[HolderHealth, _Mapping]] = ..., tasks: _Optional[int] = ..., scrub: _Optional[_Union[ScrubResult, _Mapping]] = ..., scrub_pending: _Optional[bool] = ...) -> None: ...

class GetStorageStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetStorageStatusResponse(_message.Message):
    __slots__ = ("buckets", "holders", "work", "waiting", "surveyed_at_ms", "current", "paused", "collection_suspended", "collected_at_ms", "next_collection_at_ms", "sealed_repositories", "log_archive_failure")
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    WORK_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    SURVEYED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    COLLECTION_SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    COLLECTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_COLLECTION_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SEALED_REPOSITORIES_FIELD_NUMBER: _ClassVar[int]
    LOG_ARCHIVE_FAILURE_FIELD_NUMBER: _ClassVar[int]
    buckets: _containers.RepeatedCompositeFieldContainer[BucketHealth]
    holders: _containers.RepeatedCompositeFieldContainer[HolderStatus]
    work: _containers.RepeatedCompositeFieldContainer[ChunkCount]
    waiting: _containers.RepeatedCompositeFieldContainer[ChunkCount]
    surveyed_at_ms: int
    current: bool
    paused: bool
    collection_suspended: bool
    collected_at_ms: int
    next_collection_at_ms: int
    sealed_repositories: int
    log_archive_failure: str
    def __init__(self, buckets: _Optional[_Iterable[_Union[BucketHealth, _Mapping]]] = ..., holders: _Optional[_Iterable[_Union[HolderStatus, _Mapping]]] = ..., work: _Optional[_Iterable[_Union[ChunkCount, _Mapping]]] = ..., waiting: _Optional[_Iterable[_Union[ChunkCount, _Mapping]]] = ..., surveyed_at_ms: _Optional[int] = ..., current: _Optional[bool] = ..., paused: _Optional[bool] = ..., collection_suspended: _Optional[bool] = ..., collected_at_ms: _Optional[int] = ..., next_collection_at_ms: _Optional[int] = ..., sealed_repositories: _Optional[int] = ..., log_archive_failure: _Optional[str] = ...) -> None: ...

class GetBucketHealthRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetBucketHealthResponse(_message.Message):
    __slots__ = ("health", "surveyed_at_ms", "current", "holders", "replication_factor")
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    SURVEYED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    health: BucketHealth
    surveyed_at_ms: int
    current: bool
    holders: int
    replication_factor: int
    def __init__(self, health: _Optional[_Union[BucketHealth, _Mapping]] = ..., surveyed_at_ms: _Optional[int] = ..., current: _Optional[bool] = ..., holders: _Optional[int] = ..., replication_factor: _Optional[int] = ...) -> None: ...

class StartScrubRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StartScrubResponse(_message.Message):
    __slots__ = ("holders",)
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    holders: int
    def __init__(self, holders: _Optional[int] = ...) -> None: ...

class StartCollectionRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StartCollectionResponse(_message.Message):
    __slots__ = ("holders",)
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    holders: int
    def __init__(self, holders: _Optional[int] = ...) -> None: ...

class ResumeCollectionRequest(_message.Message):
    __slots__ = ("delete_newer_snapshots",)
    DELETE_NEWER_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    delete_newer_snapshots: bool
    def __init__(self, delete_newer_snapshots: _Optional[bool] = ...) -> None: ...

class ResumeCollectionResponse(_message.Message):
    __slots__ = ("was_suspended", "sealed_repositories", "unsealed_repositories")
    WAS_SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    SEALED_REPOSITORIES_FIELD_NUMBER: _ClassVar[int]
    UNSEALED_REPOSITORIES_FIELD_NUMBER: _ClassVar[int]
    was_suspended: bool
    sealed_repositories: int
    unsealed_repositories: int
    def __init__(self, was_suspended: _Optional[bool] = ..., sealed_repositories: _Optional[int] = ..., unsealed_repositories: _Optional[int] = ...) -> None: ...

class PollRepairRequest(_message.Message):
    __slots__ = ("wait", "batch", "sweep", "scrub")
    WAIT_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    SWEEP_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    wait: bool
    batch: int
    sweep: int
    scrub: int
    def __init__(self, wait: _Optional[bool] = ..., batch: _Optional[int] = ..., sweep: _Optional[int] = ..., scrub: _Optional[int] = ...) -> None: ...

class PollRepairResponse(_message.Message):
    __slots__ = ("batch", "tasks", "sources", "sweep", "scrub", "repair_bytes_per_s", "scrub_bytes_per_s", "scrub_interval_ms", "trash_retention_ms")
    BATCH_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    SWEEP_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    REPAIR_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    SCRUB_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    SCRUB_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    TRASH_RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    batch: int
    tasks: _containers.RepeatedCompositeFieldContainer[RepairTask]
    sources: _containers.RepeatedCompositeFieldContainer[ChunkCopy]
    sweep: int
    scrub: int
    repair_bytes_per_s: int
    scrub_bytes_per_s: int
    scrub_interval_ms: int
    trash_retention_ms: int
    def __init__(self, batch: _Optional[int] = ..., tasks: _Optional[_Iterable[_Union[RepairTask, _Mapping]]] = ..., sources: _Optional[_Iterable[_Union[ChunkCopy, _Mapping]]] = ..., sweep: _Optional[int] = ..., scrub: _Optional[int] = ..., repair_bytes_per_s: _Optional[int] = ..., scrub_bytes_per_s: _Optional[int] = ..., scrub_interval_ms: _Optional[int] = ..., trash_retention_ms: _Optional[int] = ...) -> None: ...

class FinishRepairRequest(_message.Message):
    __slots__ = ("batch", "names")
    BATCH_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    batch: int
    names: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, batch: _Optional[int] = ..., names: _Optional[_Iterable[bytes]] = ...) -> None: ...

class FinishRepairResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetChunkDigestsRequest(_message.Message):
    __slots__ = ("first_prefix", "count")
    FIRST_PREFIX_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    first_prefix: int
    count: int
    def __init__(self, first_prefix: _Optional[int] = ..., count: _Optional[int] = ...) -> None: ...

class GetChunkDigestsResponse(_message.Message):
    __slots__ = ("digests",)
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    digests: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, digests: _Optional[_Iterable[bytes]] = ...) -> None: ...

class CompareChunksRequest(_message.Message):
    __slots__ = ("first", "last", "names")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    first: bytes
    last: bytes
    names: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, first: _Optional[bytes] = ..., last: _Optional[bytes] = ..., names: _Optional[_Iterable[bytes]] = ...) -> None: ...

class CompareChunksResponse(_message.Message):
    __slots__ = ("last", "index", "missing", "needed", "garbage", "horizon")
    LAST_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    NEEDED_FIELD_NUMBER: _ClassVar[int]
    GARBAGE_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    last: bytes
    index: int
    missing: _containers.RepeatedScalarFieldContainer[bytes]
    needed: _containers.RepeatedScalarFieldContainer[bytes]
    garbage: _containers.RepeatedScalarFieldContainer[bytes]
    horizon: int
    def __init__(self, last: _Optional[bytes] = ..., index: _Optional[int] = ..., missing: _Optional[_Iterable[bytes]] = ..., needed: _Optional[_Iterable[bytes]] = ..., garbage: _Optional[_Iterable[bytes]] = ..., horizon: _Optional[int] = ...) -> None: ...

class ReportChunksRequest(_message.Message):
    __slots__ = ("index", "lost", "found", "garbage", "scrub")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    GARBAGE_FIELD_NUMBER: _ClassVar[int]
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    index: int
    lost: _containers.RepeatedScalarFieldContainer[bytes]
    found: _containers.RepeatedScalarFieldContainer[bytes]
    garbage: bool
    scrub: ScrubResult
    def __init__(self, index: _Optional[int] = ..., lost: _Optional[_Iterable[bytes]] = ..., found: _Optional[_Iterable[bytes]] = ..., garbage: _Optional[bool] = ..., scrub: _Optional[_Union[ScrubResult, _Mapping]] = ...) -> None: ...

class ReportChunksResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AssignRepair(_message.Message):
    __slots__ = ("node_id", "tasks")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    tasks: _containers.RepeatedCompositeFieldContainer[RepairTask]
    def __init__(self, node_id: _Optional[str] = ..., tasks: _Optional[_Iterable[_Union[RepairTask, _Mapping]]] = ...) -> None: ...

class FinishRepair(_message.Message):
    __slots__ = ("node_id", "batch", "names")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    batch: int
    names: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, node_id: _Optional[str] = ..., batch: _Optional[int] = ..., names: _Optional[_Iterable[bytes]] = ...) -> None: ...

class DropCopies(_message.Message):
    __slots__ = ("seen", "copies")
    SEEN_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    seen: int
    copies: _containers.RepeatedCompositeFieldContainer[ChunkCopy]
    def __init__(self, seen: _Optional[int] = ..., copies: _Optional[_Iterable[_Union[ChunkCopy, _Mapping]]] = ...) -> None: ...

class CorrectCopies(_message.Message):
    __slots__ = ("seen", "lost", "found", "garbage")
    SEEN_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    GARBAGE_FIELD_NUMBER: _ClassVar[int]
    seen: int
    lost: _containers.RepeatedCompositeFieldContainer[ChunkCopy]
    found: _containers.RepeatedCompositeFieldContainer[ChunkCopy]
    garbage: bool
    def __init__(self, seen: _Optional[int] = ..., lost: _Optional[_Iterable[_Union[ChunkCopy, _Mapping]]] = ..., found: _Optional[_Iterable[_Union[ChunkCopy, _Mapping]]] = ..., garbage: _Optional[bool] = ...) -> None: ...

class BeginSweep(_message.Message):
    __slots__ = ("mark",)
    MARK_FIELD_NUMBER: _ClassVar[int]
    mark: int
    def __init__(self, mark: _Optional[int] = ...) -> None: ...

class RequestMaintenance(_message.Message):
    __slots__ = ("scrub", "sweep", "resume", "delete_newer_snapshots")
    SCRUB_FIELD_NUMBER: _ClassVar[int]
    SWEEP_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    DELETE_NEWER_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    scrub: bool
    sweep: bool
    resume: bool
    delete_newer_snapshots: bool
    def __init__(self, scrub: _Optional[bool] = ..., sweep: _Optional[bool] = ..., resume: _Optional[bool] = ..., delete_newer_snapshots: _Optional[bool] = ...) -> None: ...

class RecordScrub(_message.Message):
    __slots__ = ("result",)
    RESULT_FIELD_NUMBER: _ClassVar[int]
    result: ScrubResult
    def __init__(self, result: _Optional[_Union[ScrubResult, _Mapping]] = ...) -> None: ...

class RecordStorageHealth(_message.Message):
    __slots__ = ("health",)
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    health: StorageHealth
    def __init__(self, health: _Optional[_Union[StorageHealth, _Mapping]] = ...) -> None: ...
