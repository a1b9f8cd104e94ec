# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PutArtifactRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "name", "part", "data")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    name: str
    part: int
    data: bytes
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., name: _Optional[str] = ..., part: _Optional[int] = ..., data: _Optional[bytes] = ...) -> None: ...

class PutArtifactResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetArtifactRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "name", "part", "offset", "length", "is_wanted", "question", "is_own")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    IS_WANTED_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    IS_OWN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    name: str
    part: int
    offset: int
    length: int
    is_wanted: bool
    question: str
    is_own: bool
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., name: _Optional[str] = ..., part: _Optional[int] = ..., offset: _Optional[int] = ..., length: _Optional[int] = ..., is_wanted: _Optional[bool] = ..., question: _Optional[str] = ..., is_own: _Optional[bool] = ...) -> None: ...

class GetArtifactResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class DeleteArtifactsRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "names")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteArtifactsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DirectOffer(_message.Message):
    __slots__ = ("node", "hosts", "port", "certificate", "token", "lacking", "own_token")
    NODE_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    LACKING_FIELD_NUMBER: _ClassVar[int]
    OWN_TOKEN_FIELD_NUMBER: _ClassVar[int]
    node: str
    hosts: _containers.RepeatedScalarFieldContainer[str]
    port: int
    certificate: str
    token: str
    lacking: _containers.RepeatedScalarFieldContainer[str]
    own_token: str
    def __init__(self, node: _Optional[str] = ..., hosts: _Optional[_Iterable[str]] = ..., port: _Optional[int] = ..., certificate: _Optional[str] = ..., token: _Optional[str] = ..., lacking: _Optional[_Iterable[str]] = ..., own_token: _Optional[str] = ...) -> None: ...

class OfferArtifactsRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "offer", "wait_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    OFFER_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    offer: DirectOffer
    wait_ms: int
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., offer: _Optional[_Union[DirectOffer, _Mapping]] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class WantedPart(_message.Message):
    __slots__ = ("name", "part", "question", "is_own")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    IS_OWN_FIELD_NUMBER: _ClassVar[int]
    name: str
    part: int
    question: str
    is_own: bool
    def __init__(self, name: _Optional[str] = ..., part: _Optional[int] = ..., question: _Optional[str] = ..., is_own: _Optional[bool] = ...) -> None: ...

class OfferArtifactsResponse(_message.Message):
    __slots__ = ("wanted", "has_questions")
    WANTED_FIELD_NUMBER: _ClassVar[int]
    HAS_QUESTIONS_FIELD_NUMBER: _ClassVar[int]
    wanted: _containers.RepeatedCompositeFieldContainer[WantedPart]
    has_questions: bool
    def __init__(self, wanted: _Optional[_Iterable[_Union[WantedPart, _Mapping]]] = ..., has_questions: _Optional[bool] = ...) -> None: ...

class UseReplicaArtifactRequest(_message.Message):
    __slots__ = ("replica_id", "put", "get", "delete", "offer")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    OFFER_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    put: PutArtifactRequest
    get: GetArtifactRequest
    delete: DeleteArtifactsRequest
    offer: DirectOffer
    def __init__(self, replica_id: _Optional[str] = ..., put: _Optional[_Union[PutArtifactRequest, _Mapping]] = ..., get: _Optional[_Union[GetArtifactRequest, _Mapping]] = ..., delete: _Optional[_Union[DeleteArtifactsRequest, _Mapping]] = ..., offer: _Optional[_Union[DirectOffer, _Mapping]] = ...) -> None: ...

class UseReplicaArtifactResponse(_message.Message):
    __slots__ = ("data", "offers")
    DATA_FIELD_NUMBER: _ClassVar[int]
    OFFERS_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    offers: _containers.RepeatedCompositeFieldContainer[DirectOffer]
    def __init__(self, data: _Optional[bytes] = ..., offers: _Optional[_Iterable[_Union[DirectOffer, _Mapping]]] = ...) -> None: ...

class UseLocalArtifactRequest(_message.Message):
    __slots__ = ("scope", "put", "get", "delete", "offer")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    OFFER_FIELD_NUMBER: _ClassVar[int]
    scope: str
    put: PutArtifactRequest
    get: GetArtifactRequest
    delete: DeleteArtifactsRequest
    offer: DirectOffer
    def __init__(self, scope: _Optional[str] = ..., put: _Optional[_Union[PutArtifactRequest, _Mapping]] = ..., get: _Optional[_Union[GetArtifactRequest, _Mapping]] = ..., delete: _Optional[_Union[DeleteArtifactsRequest, _Mapping]] = ..., offer: _Optional[_Union[DirectOffer, _Mapping]] = ...) -> None: ...

class UseLocalArtifactResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class GetStepCheckpointRequest(_message.Message):
    __slots__ = ("replica_id",)
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    def __init__(self, replica_id: _Optional[str] = ...) -> None: ...

class GetStepCheckpointResponse(_message.Message):
    __slots__ = ("checkpoint",)
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    checkpoint: str
    def __init__(self, checkpoint: _Optional[str] = ...) -> None: ...

class SaveStepCheckpointRequest(_message.Message):
    __slots__ = ("replica_id", "checkpoint")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    checkpoint: str
    def __init__(self, replica_id: _Optional[str] = ..., checkpoint: _Optional[str] = ...) -> None: ...

class SaveStepCheckpointResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
