# mypy: ignore-errors
from cloudless.api.v1 import app_pb2 as _app_pb2
from cloudless.api.v1 import app_git_pb2 as _app_git_pb2
from cloudless.api.v1 import configmap_pb2 as _configmap_pb2
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import session_pb2 as _session_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GitWork(_message.Message):
    __slots__ = ("namespace", "app", "source", "state", "secrets_version", "project")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SECRETS_VERSION_FIELD_NUMBER: _ClassVar[int]
    PROJECT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    app: str
    source: _app_git_pb2.AppGitSource
    state: _app_git_pb2.AppGitState
    secrets_version: str
    project: str
    def __init__(self, namespace: _Optional[str] = ..., app: _Optional[str] = ..., source: _Optional[_Union[_app_git_pb2.AppGitSource, _Mapping]] = ..., state: _Optional[_Union[_app_git_pb2.AppGitState, _Mapping]] = ..., secrets_version: _Optional[str] = ..., project: _Optional[str] = ...) -> None: ...

class WaitForGitWorkRequest(_message.Message):
    __slots__ = ("known_version",)
    KNOWN_VERSION_FIELD_NUMBER: _ClassVar[int]
    known_version: str
    def __init__(self, known_version: _Optional[str] = ...) -> None: ...

class WaitForGitWorkResponse(_message.Message):
    __slots__ = ("work", "version")
    WORK_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    work: _containers.RepeatedCompositeFieldContainer[GitWork]
    version: str
    def __init__(self, work: _Optional[_Iterable[_Union[GitWork, _Mapping]]] = ..., version: _Optional[str] = ...) -> None: ...

class GetGitSecretsRequest(_message.Message):
    __slots__ = ("app",)
    APP_FIELD_NUMBER: _ClassVar[int]
    app: str
    def __init__(self, app: _Optional[str] = ...) -> None: ...

class GetGitSecretsResponse(_message.Message):
    __slots__ = ("credentials", "env")
    class CredentialsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    credentials: _containers.ScalarMap[str, bytes]
    env: bytes
    def __init__(self, credentials: _Optional[_Mapping[str, bytes]] = ..., env: _Optional[bytes] = ...) -> None: ...

class GitDeployInput(_message.Message):
    __slots__ = ("work", "secrets")
    WORK_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    work: GitWork
    secrets: GetGitSecretsResponse
    def __init__(self, work: _Optional[_Union[GitWork, _Mapping]] = ..., secrets: _Optional[_Union[GetGitSecretsResponse, _Mapping]] = ...) -> None: ...

class GetGitDeploymentRequest(_message.Message):
    __slots__ = ("app", "services")
    class ServicesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    app: str
    services: _containers.ScalarMap[str, str]
    def __init__(self, app: _Optional[str] = ..., services: _Optional[_Mapping[str, str]] = ...) -> None: ...

class GetGitDeploymentResponse(_message.Message):
    __slots__ = ("adopted", "images", "nodes", "architecture")
    class AdoptedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ADOPTED_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    ARCHITECTURE_FIELD_NUMBER: _ClassVar[int]
    adopted: _containers.ScalarMap[str, str]
    images: _containers.ScalarMap[str, str]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    architecture: str
    def __init__(self, adopted: _Optional[_Mapping[str, str]] = ..., images: _Optional[_Mapping[str, str]] = ..., nodes: _Optional[_Iterable[str]] = ..., architecture: _Optional[str] = ...) -> None: ...

class ReportGitProgressRequest(_message.Message):
    __slots__ = ("app", "epoch", "commit", "found", "failure", "needs_build", "fetch_error", "host_key", "build_for")
    class BuildForEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    APP_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    NEEDS_BUILD_FIELD_NUMBER: _ClassVar[int]
    FETCH_ERROR_FIELD_NUMBER: _ClassVar[int]
    HOST_KEY_FIELD_NUMBER: _ClassVar[int]
    BUILD_FOR_FIELD_NUMBER: _ClassVar[int]
    app: str
    epoch: int
    commit: _app_git_pb2.AppCommit
    found: str
    failure: str
    needs_build: bool
    fetch_error: str
    host_key: str
    build_for: _containers.ScalarMap[str, str]
    def __init__(self, app: _Optional[str] = ..., epoch: _Optional[int] = ..., commit: _Optional[_Union[_app_git_pb2.AppCommit, _Mapping]] = ..., found: _Optional[str] = ..., failure: _Optional[str] = ..., needs_build: _Optional[bool] = ..., fetch_error: _Optional[str] = ..., host_key: _Optional[str] = ..., build_for: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ReportGitProgressResponse(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: _app_git_pb2.AppGitState
    def __init__(self, state: _Optional[_Union[_app_git_pb2.AppGitState, _Mapping]] = ...) -> None: ...

class ApplyGitCommitRequest(_message.Message):
    __slots__ = ("app", "epoch", "commit", "content", "uploads", "images", "warnings", "await_images", "unset_variables")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    APP_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    UPLOADS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    AWAIT_IMAGES_FIELD_NUMBER: _ClassVar[int]
    UNSET_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    app: str
    epoch: int
    commit: _app_git_pb2.AppCommit
    content: _app_pb2.AppContent
    uploads: _containers.RepeatedCompositeFieldContainer[_configmap_pb2.PutConfigMapRequest]
    images: _containers.ScalarMap[str, str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    await_images: bool
    unset_variables: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, app: _Optional[str] = ..., epoch: _Optional[int] = ..., commit: _Optional[_Union[_app_git_pb2.AppCommit, _Mapping]] = ..., content: _Optional[_Union[_app_pb2.AppContent, _Mapping]] = ..., uploads: _Optional[_Iterable[_Union[_configmap_pb2.PutConfigMapRequest, _Mapping]]] = ..., images: _Optional[_Mapping[str, str]] = ..., warnings: _Optional[_Iterable[str]] = ..., await_images: _Optional[bool] = ..., unset_variables: _Optional[_Iterable[str]] = ...) -> None: ...

class ApplyGitCommitResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ImportBuiltImageRequest(_message.Message):
    __slots__ = ("start", "data", "end")
    START_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    start: _control_pb2.ImportStart
    data: bytes
    end: bool
    def __init__(self, start: _Optional[_Union[_control_pb2.ImportStart, _Mapping]] = ..., data: _Optional[bytes] = ..., end: _Optional[bool] = ...) -> None: ...

class ImportBuiltImageResponse(_message.Message):
    __slots__ = ("received_bytes", "images")
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    received_bytes: int
    images: _containers.RepeatedCompositeFieldContainer[_session_pb2.ImageInfo]
    def __init__(self, received_bytes: _Optional[int] = ..., images: _Optional[_Iterable[_Union[_session_pb2.ImageInfo, _Mapping]]] = ...) -> None: ...
