# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppGitSource(_message.Message):
    __slots__ = ("url", "branch", "tag", "path", "files", "profiles", "interval_ms", "credentials_secret", "env_secret", "host_keys", "webhook_secret", "builder_image")
    URL_FIELD_NUMBER: _ClassVar[int]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    PROFILES_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_SECRET_FIELD_NUMBER: _ClassVar[int]
    ENV_SECRET_FIELD_NUMBER: _ClassVar[int]
    HOST_KEYS_FIELD_NUMBER: _ClassVar[int]
    WEBHOOK_SECRET_FIELD_NUMBER: _ClassVar[int]
    BUILDER_IMAGE_FIELD_NUMBER: _ClassVar[int]
    url: str
    branch: str
    tag: str
    path: str
    files: _containers.RepeatedScalarFieldContainer[str]
    profiles: _containers.RepeatedScalarFieldContainer[str]
    interval_ms: int
    credentials_secret: str
    env_secret: str
    host_keys: _containers.RepeatedScalarFieldContainer[str]
    webhook_secret: str
    builder_image: str
    def __init__(self, url: _Optional[str] = ..., branch: _Optional[str] = ..., tag: _Optional[str] = ..., path: _Optional[str] = ..., files: _Optional[_Iterable[str]] = ..., profiles: _Optional[_Iterable[str]] = ..., interval_ms: _Optional[int] = ..., credentials_secret: _Optional[str] = ..., env_secret: _Optional[str] = ..., host_keys: _Optional[_Iterable[str]] = ..., webhook_secret: _Optional[str] = ..., builder_image: _Optional[str] = ...) -> None: ...

class AppGitState(_message.Message):
    __slots__ = ("owner", "role", "env_version", "epoch", "commit", "phase", "message", "changed_at_ms", "fetch_error", "blocked", "approved", "host_key", "notified_at_ms", "images", "pushed", "unapplied_files", "unapplied_onto", "effects", "build_for")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class BuildForEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    OWNER_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    ENV_VERSION_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FETCH_ERROR_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    APPROVED_FIELD_NUMBER: _ClassVar[int]
    HOST_KEY_FIELD_NUMBER: _ClassVar[int]
    NOTIFIED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    PUSHED_FIELD_NUMBER: _ClassVar[int]
    UNAPPLIED_FILES_FIELD_NUMBER: _ClassVar[int]
    UNAPPLIED_ONTO_FIELD_NUMBER: _ClassVar[int]
    EFFECTS_FIELD_NUMBER: _ClassVar[int]
    BUILD_FOR_FIELD_NUMBER: _ClassVar[int]
    owner: str
    role: str
    env_version: str
    epoch: int
    commit: AppCommit
    phase: str
    message: str
    changed_at_ms: int
    fetch_error: str
    blocked: str
    approved: str
    host_key: str
    notified_at_ms: int
    images: _containers.ScalarMap[str, str]
    pushed: bool
    unapplied_files: str
    unapplied_onto: str
    effects: _containers.RepeatedScalarFieldContainer[str]
    build_for: _containers.ScalarMap[str, str]
    def __init__(self, owner: _Optional[str] = ..., role: _Optional[str] = ..., env_version: _Optional[str] = ..., epoch: _Optional[int] = ..., commit: _Optional[_Union[AppCommit, _Mapping]] = ..., phase: _Optional[str] = ..., message: _Optional[str] = ..., changed_at_ms: _Optional[int] = ..., fetch_error: _Optional[str] = ..., blocked: _Optional[str] = ..., approved: _Optional[str] = ..., host_key: _Optional[str] = ..., notified_at_ms: _Optional[int] = ..., images: _Optional[_Mapping[str, str]] = ..., pushed: _Optional[bool] = ..., unapplied_files: _Optional[str] = ..., unapplied_onto: _Optional[str] = ..., effects: _Optional[_Iterable[str]] = ..., build_for: _Optional[_Mapping[str, str]] = ...) -> None: ...

class AppCommit(_message.Message):
    __slots__ = ("id", "subject", "author")
    ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    id: str
    subject: str
    author: str
    def __init__(self, id: _Optional[str] = ..., subject: _Optional[str] = ..., author: _Optional[str] = ...) -> None: ...

class SyncAppRequest(_message.Message):
    __slots__ = ("namespace", "name", "rebuild", "take_over")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REBUILD_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    rebuild: bool
    take_over: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., rebuild: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class SyncAppResponse(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: AppGitState
    def __init__(self, state: _Optional[_Union[AppGitState, _Mapping]] = ...) -> None: ...

class ApproveAppCommitRequest(_message.Message):
    __slots__ = ("namespace", "name", "commit")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    commit: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., commit: _Optional[str] = ...) -> None: ...

class ApproveAppCommitResponse(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: AppGitState
    def __init__(self, state: _Optional[_Union[AppGitState, _Mapping]] = ...) -> None: ...

class NotifyAppPushRequest(_message.Message):
    __slots__ = ("namespace", "name", "body", "signature", "token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    body: bytes
    signature: str
    token: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., body: _Optional[bytes] = ..., signature: _Optional[str] = ..., token: _Optional[str] = ...) -> None: ...

class NotifyAppPushResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RequestAppSync(_message.Message):
    __slots__ = ("namespace", "name", "rebuild", "role", "approved")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REBUILD_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    APPROVED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    rebuild: bool
    role: str
    approved: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., rebuild: _Optional[bool] = ..., role: _Optional[str] = ..., approved: _Optional[str] = ...) -> None: ...

class RecordAppGit(_message.Message):
    __slots__ = ("namespace", "name", "before", "after")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    before: AppGitState
    after: AppGitState
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., before: _Optional[_Union[AppGitState, _Mapping]] = ..., after: _Optional[_Union[AppGitState, _Mapping]] = ...) -> None: ...
