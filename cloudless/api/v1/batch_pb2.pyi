# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ItemOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ITEM_OUTCOME_UNSPECIFIED: _ClassVar[ItemOutcome]
    ITEM_OUTCOME_SUCCEEDED: _ClassVar[ItemOutcome]
    ITEM_OUTCOME_FAILED: _ClassVar[ItemOutcome]
    ITEM_OUTCOME_INTERRUPTED: _ClassVar[ItemOutcome]
    ITEM_OUTCOME_RETURNED: _ClassVar[ItemOutcome]
ITEM_OUTCOME_UNSPECIFIED: ItemOutcome
ITEM_OUTCOME_SUCCEEDED: ItemOutcome
ITEM_OUTCOME_FAILED: ItemOutcome
ITEM_OUTCOME_INTERRUPTED: ItemOutcome
ITEM_OUTCOME_RETURNED: ItemOutcome

class ListBatchObjectsRequest(_message.Message):
    __slots__ = ("namespace", "bucket", "prefix", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    bucket: str
    prefix: str
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., bucket: _Optional[str] = ..., prefix: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class BatchObject(_message.Message):
    __slots__ = ("key", "etag")
    KEY_FIELD_NUMBER: _ClassVar[int]
    ETAG_FIELD_NUMBER: _ClassVar[int]
    key: str
    etag: str
    def __init__(self, key: _Optional[str] = ..., etag: _Optional[str] = ...) -> None: ...

class ListBatchObjectsResponse(_message.Message):
    __slots__ = ("objects", "next_page_token")
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    objects: _containers.RepeatedCompositeFieldContainer[BatchObject]
    next_page_token: str
    def __init__(self, objects: _Optional[_Iterable[_Union[BatchObject, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ItemId(_message.Message):
    __slots__ = ("run", "token", "attempt")
    RUN_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    run: int
    token: int
    attempt: int
    def __init__(self, run: _Optional[int] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ...) -> None: ...

class BatchItem(_message.Message):
    __slots__ = ("id", "item_json", "group", "checkpoint", "speculative")
    ID_FIELD_NUMBER: _ClassVar[int]
    ITEM_JSON_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    SPECULATIVE_FIELD_NUMBER: _ClassVar[int]
    id: ItemId
    item_json: str
    group: str
    checkpoint: str
    speculative: bool
    def __init__(self, id: _Optional[_Union[ItemId, _Mapping]] = ..., item_json: _Optional[str] = ..., group: _Optional[str] = ..., checkpoint: _Optional[str] = ..., speculative: _Optional[bool] = ...) -> None: ...

class ItemResult(_message.Message):
    __slots__ = ("id", "outcome", "artifact", "duration_ms", "code", "message", "checkpoint")
    ID_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    ARTIFACT_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    id: ItemId
    outcome: ItemOutcome
    artifact: str
    duration_ms: int
    code: str
    message: str
    checkpoint: str
    def __init__(self, id: _Optional[_Union[ItemId, _Mapping]] = ..., outcome: _Optional[_Union[ItemOutcome, str]] = ..., artifact: _Optional[str] = ..., duration_ms: _Optional[int] = ..., code: _Optional[str] = ..., message: _Optional[str] = ..., checkpoint: _Optional[str] = ...) -> None: ...

class HeldItem(_message.Message):
    __slots__ = ("id", "speculative", "checkpoint")
    ID_FIELD_NUMBER: _ClassVar[int]
    SPECULATIVE_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    id: ItemId
    speculative: bool
    checkpoint: str
    def __init__(self, id: _Optional[_Union[ItemId, _Mapping]] = ..., speculative: _Optional[bool] = ..., checkpoint: _Optional[str] = ...) -> None: ...

class ExchangeItemsRequest(_message.Message):
    __slots__ = ("replica_id", "results", "held", "renew", "limit", "wait_ms", "typical_ms", "unfit", "transfer_ms", "typical_bytes")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    RENEW_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    TYPICAL_MS_FIELD_NUMBER: _ClassVar[int]
    UNFIT_FIELD_NUMBER: _ClassVar[int]
    TRANSFER_MS_FIELD_NUMBER: _ClassVar[int]
    TYPICAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    results: _containers.RepeatedCompositeFieldContainer[ItemResult]
    held: _containers.RepeatedCompositeFieldContainer[HeldItem]
    renew: bool
    limit: int
    wait_ms: int
    typical_ms: int
    unfit: str
    transfer_ms: int
    typical_bytes: int
    def __init__(self, replica_id: _Optional[str] = ..., results: _Optional[_Iterable[_Union[ItemResult, _Mapping]]] = ..., held: _Optional[_Iterable[_Union[HeldItem, _Mapping]]] = ..., renew: _Optional[bool] = ..., limit: _Optional[int] = ..., wait_ms: _Optional[int] = ..., typical_ms: _Optional[int] = ..., unfit: _Optional[str] = ..., transfer_ms: _Optional[int] = ..., typical_bytes: _Optional[int] = ...) -> None: ...

class ExchangeItemsResponse(_message.Message):
    __slots__ = ("items", "unwanted", "adopted")
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    UNWANTED_FIELD_NUMBER: _ClassVar[int]
    ADOPTED_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[BatchItem]
    unwanted: _containers.RepeatedCompositeFieldContainer[ItemId]
    adopted: _containers.RepeatedCompositeFieldContainer[ItemId]
    def __init__(self, items: _Optional[_Iterable[_Union[BatchItem, _Mapping]]] = ..., unwanted: _Optional[_Iterable[_Union[ItemId, _Mapping]]] = ..., adopted: _Optional[_Iterable[_Union[ItemId, _Mapping]]] = ...) -> None: ...

class ListBatchNodesRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "running_max", "input")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RUNNING_MAX_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    running_max: int
    input: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., running_max: _Optional[int] = ..., input: _Optional[str] = ...) -> None: ...

class RunningBatchItem(_message.Message):
    __slots__ = ("run", "token", "input", "node", "running_ms")
    RUN_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_MS_FIELD_NUMBER: _ClassVar[int]
    run: int
    token: int
    input: str
    node: str
    running_ms: int
    def __init__(self, run: _Optional[int] = ..., token: _Optional[int] = ..., input: _Optional[str] = ..., node: _Optional[str] = ..., running_ms: _Optional[int] = ...) -> None: ...

class BatchNode(_message.Message):
    __slots__ = ("node", "replica_id", "reason", "message", "items")
    NODE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    node: str
    replica_id: str
    reason: str
    message: str
    items: int
    def __init__(self, node: _Optional[str] = ..., replica_id: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., items: _Optional[int] = ...) -> None: ...

class ListBatchNodesResponse(_message.Message):
    __slots__ = ("nodes", "workloads", "running")
    NODES_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[BatchNode]
    workloads: _containers.RepeatedScalarFieldContainer[str]
    running: _containers.RepeatedCompositeFieldContainer[RunningBatchItem]
    def __init__(self, nodes: _Optional[_Iterable[_Union[BatchNode, _Mapping]]] = ..., workloads: _Optional[_Iterable[str]] = ..., running: _Optional[_Iterable[_Union[RunningBatchItem, _Mapping]]] = ...) -> None: ...
