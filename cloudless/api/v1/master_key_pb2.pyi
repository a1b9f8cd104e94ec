# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ExternalKey(_message.Message):
    __slots__ = ("source", "salt", "check", "first_master_key")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    FIRST_MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    source: str
    salt: bytes
    check: bytes
    first_master_key: int
    def __init__(self, source: _Optional[str] = ..., salt: _Optional[bytes] = ..., check: _Optional[bytes] = ..., first_master_key: _Optional[int] = ...) -> None: ...

class CoordinatorReport(_message.Message):
    __slots__ = ("coordinator_id", "text")
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: str
    text: str
    def __init__(self, coordinator_id: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class MasterKeys(_message.Message):
    __slots__ = ("metadata", "revision", "external", "rotating", "migrating", "rotated_at_ms", "candidate", "answers", "purge_index", "purged", "delete_backups")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    ROTATING_FIELD_NUMBER: _ClassVar[int]
    MIGRATING_FIELD_NUMBER: _ClassVar[int]
    ROTATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CANDIDATE_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    PURGE_INDEX_FIELD_NUMBER: _ClassVar[int]
    PURGED_FIELD_NUMBER: _ClassVar[int]
    DELETE_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    external: _containers.RepeatedCompositeFieldContainer[ExternalKey]
    rotating: bool
    migrating: bool
    rotated_at_ms: int
    candidate: ExternalKey
    answers: _containers.RepeatedCompositeFieldContainer[CoordinatorReport]
    purge_index: int
    purged: _containers.RepeatedCompositeFieldContainer[CoordinatorReport]
    delete_backups: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., external: _Optional[_Iterable[_Union[ExternalKey, _Mapping]]] = ..., rotating: _Optional[bool] = ..., migrating: _Optional[bool] = ..., rotated_at_ms: _Optional[int] = ..., candidate: _Optional[_Union[ExternalKey, _Mapping]] = ..., answers: _Optional[_Iterable[_Union[CoordinatorReport, _Mapping]]] = ..., purge_index: _Optional[int] = ..., purged: _Optional[_Iterable[_Union[CoordinatorReport, _Mapping]]] = ..., delete_backups: _Optional[bool] = ...) -> None: ...

class OfferExternalKey(_message.Message):
    __slots__ = ("key",)
    KEY_FIELD_NUMBER: _ClassVar[int]
    key: ExternalKey
    def __init__(self, key: _Optional[_Union[ExternalKey, _Mapping]] = ...) -> None: ...

class ReportMasterKey(_message.Message):
    __slots__ = ("report", "check", "purge_index")
    REPORT_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    PURGE_INDEX_FIELD_NUMBER: _ClassVar[int]
    report: CoordinatorReport
    check: bytes
    purge_index: int
    def __init__(self, report: _Optional[_Union[CoordinatorReport, _Mapping]] = ..., check: _Optional[bytes] = ..., purge_index: _Optional[int] = ...) -> None: ...

class BeginRotation(_message.Message):
    __slots__ = ("check", "delete_backups")
    CHECK_FIELD_NUMBER: _ClassVar[int]
    DELETE_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    check: bytes
    delete_backups: bool
    def __init__(self, check: _Optional[bytes] = ..., delete_backups: _Optional[bool] = ...) -> None: ...

class ResealedVersion(_message.Message):
    __slots__ = ("namespace", "name", "nonce", "data_key", "data")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NONCE_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    nonce: bytes
    data_key: bytes
    data: bytes
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., nonce: _Optional[bytes] = ..., data_key: _Optional[bytes] = ..., data: _Optional[bytes] = ...) -> None: ...

class SealedKey(_message.Message):
    __slots__ = ("name", "namespace", "ciphertext", "master_key")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    name: str
    namespace: str
    ciphertext: bytes
    master_key: int
    def __init__(self, name: _Optional[str] = ..., namespace: _Optional[str] = ..., ciphertext: _Optional[bytes] = ..., master_key: _Optional[int] = ...) -> None: ...

class ResealedKey(_message.Message):
    __slots__ = ("name", "nonce", "ciphertext")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NONCE_FIELD_NUMBER: _ClassVar[int]
    CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    name: str
    nonce: bytes
    ciphertext: bytes
    def __init__(self, name: _Optional[str] = ..., nonce: _Optional[bytes] = ..., ciphertext: _Optional[bytes] = ...) -> None: ...

class ResealSecrets(_message.Message):
    __slots__ = ("master_key", "versions", "keys")
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    master_key: int
    versions: _containers.RepeatedCompositeFieldContainer[ResealedVersion]
    keys: _containers.RepeatedCompositeFieldContainer[ResealedKey]
    def __init__(self, master_key: _Optional[int] = ..., versions: _Optional[_Iterable[_Union[ResealedVersion, _Mapping]]] = ..., keys: _Optional[_Iterable[_Union[ResealedKey, _Mapping]]] = ...) -> None: ...

class FinishRotation(_message.Message):
    __slots__ = ("master_key",)
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    master_key: int
    def __init__(self, master_key: _Optional[int] = ...) -> None: ...
