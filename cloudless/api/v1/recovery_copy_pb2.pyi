# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SealingKey(_message.Message):
    __slots__ = ("public_key", "verify_key", "authentication_key")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    VERIFY_KEY_FIELD_NUMBER: _ClassVar[int]
    AUTHENTICATION_KEY_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    verify_key: bytes
    authentication_key: bytes
    def __init__(self, public_key: _Optional[bytes] = ..., verify_key: _Optional[bytes] = ..., authentication_key: _Optional[bytes] = ...) -> None: ...

class PutRecoveryKeyRequest(_message.Message):
    __slots__ = ("key", "replaces")
    KEY_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    key: SealingKey
    replaces: str
    def __init__(self, key: _Optional[_Union[SealingKey, _Mapping]] = ..., replaces: _Optional[str] = ...) -> None: ...

class PutRecoveryKeyResponse(_message.Message):
    __slots__ = ("key_id",)
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    key_id: str
    def __init__(self, key_id: _Optional[str] = ...) -> None: ...

class RecoveryKeyRecord(_message.Message):
    __slots__ = ("metadata", "revision", "key", "former_ids")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    FORMER_IDS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    key: SealingKey
    former_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., key: _Optional[_Union[SealingKey, _Mapping]] = ..., former_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class SetRecoveryKey(_message.Message):
    __slots__ = ("key", "replaces")
    KEY_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    key: SealingKey
    replaces: str
    def __init__(self, key: _Optional[_Union[SealingKey, _Mapping]] = ..., replaces: _Optional[str] = ...) -> None: ...

class RecoverySegment(_message.Message):
    __slots__ = ("entries", "identity", "card")
    class IdentityEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    CARD_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[RecoveryEntry]
    identity: _containers.ScalarMap[str, bytes]
    card: RecoveryCard
    def __init__(self, entries: _Optional[_Iterable[_Union[RecoveryEntry, _Mapping]]] = ..., identity: _Optional[_Mapping[str, bytes]] = ..., card: _Optional[_Union[RecoveryCard, _Mapping]] = ...) -> None: ...

class RecoveryEntry(_message.Message):
    __slots__ = ("index", "term", "data")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    index: int
    term: int
    data: bytes
    def __init__(self, index: _Optional[int] = ..., term: _Optional[int] = ..., data: _Optional[bytes] = ...) -> None: ...

class RecoveryCard(_message.Message):
    __slots__ = ("trust_domain", "verify_keys", "holders", "contacts", "leader_node")
    class ContactsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TRUST_DOMAIN_FIELD_NUMBER: _ClassVar[int]
    VERIFY_KEYS_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    CONTACTS_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_FIELD_NUMBER: _ClassVar[int]
    trust_domain: str
    verify_keys: _containers.RepeatedScalarFieldContainer[bytes]
    holders: _containers.RepeatedScalarFieldContainer[str]
    contacts: _containers.ScalarMap[str, str]
    leader_node: str
    def __init__(self, trust_domain: _Optional[str] = ..., verify_keys: _Optional[_Iterable[bytes]] = ..., holders: _Optional[_Iterable[str]] = ..., contacts: _Optional[_Mapping[str, str]] = ..., leader_node: _Optional[str] = ...) -> None: ...

class RecoveryFile(_message.Message):
    __slots__ = ("name", "size_bytes", "sha256")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    name: str
    size_bytes: int
    sha256: bytes
    def __init__(self, name: _Optional[str] = ..., size_bytes: _Optional[int] = ..., sha256: _Optional[bytes] = ...) -> None: ...

class RecoveryCopyOpen(_message.Message):
    __slots__ = ("card", "delete", "put", "list")
    CARD_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    card: RecoveryCard
    delete: _containers.RepeatedScalarFieldContainer[str]
    put: _containers.RepeatedCompositeFieldContainer[RecoveryFile]
    list: bool
    def __init__(self, card: _Optional[_Union[RecoveryCard, _Mapping]] = ..., delete: _Optional[_Iterable[str]] = ..., put: _Optional[_Iterable[_Union[RecoveryFile, _Mapping]]] = ..., list: _Optional[bool] = ...) -> None: ...

class RecoveryListing(_message.Message):
    __slots__ = ("files",)
    FILES_FIELD_NUMBER: _ClassVar[int]
    files: _containers.RepeatedCompositeFieldContainer[RecoveryFile]
    def __init__(self, files: _Optional[_Iterable[_Union[RecoveryFile, _Mapping]]] = ...) -> None: ...
