# mypy: ignore-errors
from cloudless.api.v1 import app_git_pb2 as _app_git_pb2
from cloudless.api.v1 import app_update_pb2 as _app_update_pb2
from cloudless.api.v1 import autoscaler_pb2 as _autoscaler_pb2
from cloudless.api.v1 import bucket_pb2 as _bucket_pb2
from cloudless.api.v1 import change_pb2 as _change_pb2
from cloudless.api.v1 import configmap_pb2 as _configmap_pb2
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import discovery_pb2 as _discovery_pb2
from cloudless.api.v1 import disruptionbudget_pb2 as _disruptionbudget_pb2
from cloudless.api.v1 import ingress_pb2 as _ingress_pb2
from cloudless.api.v1 import networkpolicy_pb2 as _networkpolicy_pb2
from cloudless.api.v1 import proxyconfig_pb2 as _proxyconfig_pb2
from cloudless.api.v1 import secret_pb2 as _secret_pb2
from cloudless.api.v1 import serviceaccount_pb2 as _serviceaccount_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from cloudless.api.v1 import workflow_pb2 as _workflow_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AppSpec(_message.Message):
    __slots__ = ("updates", "git")
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    GIT_FIELD_NUMBER: _ClassVar[int]
    updates: _app_update_pb2.AppUpdatePolicy
    git: _app_git_pb2.AppGitSource
    def __init__(self, updates: _Optional[_Union[_app_update_pb2.AppUpdatePolicy, _Mapping]] = ..., git: _Optional[_Union[_app_git_pb2.AppGitSource, _Mapping]] = ...) -> None: ...

class AppMember(_message.Message):
    __slots__ = ("kind", "name", "stored")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    stored: bool
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., stored: _Optional[bool] = ...) -> None: ...

class AppRevision(_message.Message):
    __slots__ = ("number", "created_at_ms", "actor", "cause", "source_type", "origin", "content_secret", "members", "images", "commit", "content_digest", "outcome", "failure", "watched", "references", "unattended", "returns_to", "watched_routes", "returns", "found_absent", "imports")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ImportsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    CONTENT_SECRET_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    WATCHED_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    UNATTENDED_FIELD_NUMBER: _ClassVar[int]
    RETURNS_TO_FIELD_NUMBER: _ClassVar[int]
    WATCHED_ROUTES_FIELD_NUMBER: _ClassVar[int]
    RETURNS_FIELD_NUMBER: _ClassVar[int]
    FOUND_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IMPORTS_FIELD_NUMBER: _ClassVar[int]
    number: int
    created_at_ms: int
    actor: str
    cause: str
    source_type: str
    origin: str
    content_secret: str
    members: _containers.RepeatedCompositeFieldContainer[AppMember]
    images: _containers.ScalarMap[str, str]
    commit: _app_git_pb2.AppCommit
    content_digest: str
    outcome: str
    failure: str
    watched: _containers.RepeatedScalarFieldContainer[str]
    references: _containers.RepeatedScalarFieldContainer[str]
    unattended: bool
    returns_to: int
    watched_routes: _containers.RepeatedScalarFieldContainer[str]
    returns: bool
    found_absent: _containers.RepeatedCompositeFieldContainer[AppMember]
    imports: _containers.ScalarMap[str, str]
    def __init__(self, number: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., actor: _Optional[str] = ..., cause: _Optional[str] = ..., source_type: _Optional[str] = ..., origin: _Optional[str] = ..., content_secret: _Optional[str] = ..., members: _Optional[_Iterable[_Union[AppMember, _Mapping]]] = ..., images: _Optional[_Mapping[str, str]] = ..., commit: _Optional[_Union[_app_git_pb2.AppCommit, _Mapping]] = ..., content_digest: _Optional[str] = ..., outcome: _Optional[str] = ..., failure: _Optional[str] = ..., watched: _Optional[_Iterable[str]] = ..., references: _Optional[_Iterable[str]] = ..., unattended: _Optional[bool] = ..., returns_to: _Optional[int] = ..., watched_routes: _Optional[_Iterable[str]] = ..., returns: _Optional[bool] = ..., found_absent: _Optional[_Iterable[_Union[AppMember, _Mapping]]] = ..., imports: _Optional[_Mapping[str, str]] = ...) -> None: ...

class AppStatus(_message.Message):
    __slots__ = ("phase", "message", "workloads", "ready_workloads", "orphans")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    READY_WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    ORPHANS_FIELD_NUMBER: _ClassVar[int]
    phase: str
    message: str
    workloads: int
    ready_workloads: int
    orphans: _containers.RepeatedCompositeFieldContainer[AppMember]
    def __init__(self, phase: _Optional[str] = ..., message: _Optional[str] = ..., workloads: _Optional[int] = ..., ready_workloads: _Optional[int] = ..., orphans: _Optional[_Iterable[_Union[AppMember, _Mapping]]] = ...) -> None: ...

class AppRoute(_message.Message):
    __slots__ = ("name", "spec", "revision")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    name: str
    spec: _ingress_pb2.IngressSpec
    revision: int
    def __init__(self, name: _Optional[str] = ..., spec: _Optional[_Union[_ingress_pb2.IngressSpec, _Mapping]] = ..., revision: _Optional[int] = ...) -> None: ...

class App(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "history", "update", "git", "status", "pulled_images", "former_routes")
    class PulledImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    GIT_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PULLED_IMAGES_FIELD_NUMBER: _ClassVar[int]
    FORMER_ROUTES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: AppSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    history: _containers.RepeatedCompositeFieldContainer[AppRevision]
    update: _app_update_pb2.AppUpdateState
    git: _app_git_pb2.AppGitState
    status: AppStatus
    pulled_images: _containers.ScalarMap[str, str]
    former_routes: _containers.RepeatedCompositeFieldContainer[AppRoute]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[AppSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., history: _Optional[_Iterable[_Union[AppRevision, _Mapping]]] = ..., update: _Optional[_Union[_app_update_pb2.AppUpdateState, _Mapping]] = ..., git: _Optional[_Union[_app_git_pb2.AppGitState, _Mapping]] = ..., status: _Optional[_Union[AppStatus, _Mapping]] = ..., pulled_images: _Optional[_Mapping[str, str]] = ..., former_routes: _Optional[_Iterable[_Union[AppRoute, _Mapping]]] = ...) -> None: ...

class AppSource(_message.Message):
    __slots__ = ("type", "origin", "files", "variables", "arguments")
    class FilesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    class VariablesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TYPE_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    type: str
    origin: str
    files: _containers.ScalarMap[str, bytes]
    variables: _containers.ScalarMap[str, str]
    arguments: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, type: _Optional[str] = ..., origin: _Optional[str] = ..., files: _Optional[_Mapping[str, bytes]] = ..., variables: _Optional[_Mapping[str, str]] = ..., arguments: _Optional[_Iterable[str]] = ...) -> None: ...

class AppResource(_message.Message):
    __slots__ = ("workload", "service", "configmap", "secret", "volume", "networkpolicy", "ingress", "disruptionbudget", "autoscaler", "serviceaccount", "bucket", "workflow", "proxyconfig", "stored")
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    CONFIGMAP_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    NETWORKPOLICY_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    DISRUPTIONBUDGET_FIELD_NUMBER: _ClassVar[int]
    AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    SERVICEACCOUNT_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    PROXYCONFIG_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    workload: _control_pb2.WorkloadManifest
    service: _discovery_pb2.PutServiceRequest
    configmap: _configmap_pb2.PutConfigMapRequest
    secret: _secret_pb2.PutSecretRequest
    volume: _volume_pb2.PutVolumeRequest
    networkpolicy: _networkpolicy_pb2.PutNetworkPolicyRequest
    ingress: _ingress_pb2.PutIngressRequest
    disruptionbudget: _disruptionbudget_pb2.PutDisruptionBudgetRequest
    autoscaler: _autoscaler_pb2.PutAutoscalerRequest
    serviceaccount: _serviceaccount_pb2.PutServiceAccountRequest
    bucket: _bucket_pb2.PutBucketRequest
    workflow: _workflow_pb2.PutWorkflowRequest
    proxyconfig: _proxyconfig_pb2.PutProxyConfigRequest
    stored: AppMember
    def __init__(self, workload: _Optional[_Union[_control_pb2.WorkloadManifest, _Mapping]] = ..., service: _Optional[_Union[_discovery_pb2.PutServiceRequest, _Mapping]] = ..., configmap: _Optional[_Union[_configmap_pb2.PutConfigMapRequest, _Mapping]] = ..., secret: _Optional[_Union[_secret_pb2.PutSecretRequest, _Mapping]] = ..., volume: _Optional[_Union[_volume_pb2.PutVolumeRequest, _Mapping]] = ..., networkpolicy: _Optional[_Union[_networkpolicy_pb2.PutNetworkPolicyRequest, _Mapping]] = ..., ingress: _Optional[_Union[_ingress_pb2.PutIngressRequest, _Mapping]] = ..., disruptionbudget: _Optional[_Union[_disruptionbudget_pb2.PutDisruptionBudgetRequest, _Mapping]] = ..., autoscaler: _Optional[_Union[_autoscaler_pb2.PutAutoscalerRequest, _Mapping]] = ..., serviceaccount: _Optional[_Union[_serviceaccount_pb2.PutServiceAccountRequest, _Mapping]] = ..., bucket: _Optional[_Union[_bucket_pb2.PutBucketRequest, _Mapping]] = ..., workflow: _Optional[_Union[_workflow_pb2.PutWorkflowRequest, _Mapping]] = ..., proxyconfig: _Optional[_Union[_proxyconfig_pb2.PutProxyConfigRequest, _Mapping]] = ..., stored: _Optional[_Union[AppMember, _Mapping]] = ...) -> None: ...

class AppContent(_message.Message):
    __slots__ = ("source", "resources", "updates")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    source: AppSource
    resources: _containers.RepeatedCompositeFieldContainer[AppResource]
    updates: _app_update_pb2.AppUpdatePolicy
    def __init__(self, source: _Optional[_Union[AppSource, _Mapping]] = ..., resources: _Optional[_Iterable[_Union[AppResource, _Mapping]]] = ..., updates: _Optional[_Union[_app_update_pb2.AppUpdatePolicy, _Mapping]] = ...) -> None: ...

class ApplyAppRequest(_message.Message):
    __slots__ = ("metadata", "content", "spec", "dry_run", "keep_orphans", "erase_data", "take_over", "pull", "cause", "commit", "expected_number", "check_start", "await_images", "uploaded_volumes", "start", "images", "allow_wider", "keep_failed", "merged")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    KEEP_ORPHANS_FIELD_NUMBER: _ClassVar[int]
    ERASE_DATA_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    PULL_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_NUMBER_FIELD_NUMBER: _ClassVar[int]
    CHECK_START_FIELD_NUMBER: _ClassVar[int]
    AWAIT_IMAGES_FIELD_NUMBER: _ClassVar[int]
    UPLOADED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    KEEP_FAILED_FIELD_NUMBER: _ClassVar[int]
    MERGED_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    content: AppContent
    spec: AppSpec
    dry_run: bool
    keep_orphans: bool
    erase_data: bool
    take_over: bool
    pull: str
    cause: str
    commit: _app_git_pb2.AppCommit
    expected_number: int
    check_start: bool
    await_images: bool
    uploaded_volumes: _containers.RepeatedScalarFieldContainer[str]
    start: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.ScalarMap[str, str]
    allow_wider: bool
    keep_failed: bool
    merged: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., content: _Optional[_Union[AppContent, _Mapping]] = ..., spec: _Optional[_Union[AppSpec, _Mapping]] = ..., dry_run: _Optional[bool] = ..., keep_orphans: _Optional[bool] = ..., erase_data: _Optional[bool] = ..., take_over: _Optional[bool] = ..., pull: _Optional[str] = ..., cause: _Optional[str] = ..., commit: _Optional[_Union[_app_git_pb2.AppCommit, _Mapping]] = ..., expected_number: _Optional[int] = ..., check_start: _Optional[bool] = ..., await_images: _Optional[bool] = ..., uploaded_volumes: _Optional[_Iterable[str]] = ..., start: _Optional[_Iterable[str]] = ..., images: _Optional[_Mapping[str, str]] = ..., allow_wider: _Optional[bool] = ..., keep_failed: _Optional[bool] = ..., merged: _Optional[_Iterable[str]] = ...) -> None: ...

class AppChange(_message.Message):
    __slots__ = ("kind", "name", "changed")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    changed: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., changed: _Optional[str] = ...) -> None: ...

class ApplyAppResponse(_message.Message):
    __slots__ = ("app", "changed", "changes", "warnings", "plan")
    APP_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    app: App
    changed: str
    changes: _containers.RepeatedCompositeFieldContainer[AppChange]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    plan: _change_pb2.ChangePlan
    def __init__(self, app: _Optional[_Union[App, _Mapping]] = ..., changed: _Optional[str] = ..., changes: _Optional[_Iterable[_Union[AppChange, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ..., plan: _Optional[_Union[_change_pb2.ChangePlan, _Mapping]] = ...) -> None: ...

class RollbackAppRequest(_message.Message):
    __slots__ = ("namespace", "name", "number", "dry_run", "erase_data", "await_images", "allow_wider", "keep_closed")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ERASE_DATA_FIELD_NUMBER: _ClassVar[int]
    AWAIT_IMAGES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    KEEP_CLOSED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    number: int
    dry_run: bool
    erase_data: bool
    await_images: bool
    allow_wider: bool
    keep_closed: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., number: _Optional[int] = ..., dry_run: _Optional[bool] = ..., erase_data: _Optional[bool] = ..., await_images: _Optional[bool] = ..., allow_wider: _Optional[bool] = ..., keep_closed: _Optional[bool] = ...) -> None: ...

class RollbackAppResponse(_message.Message):
    __slots__ = ("app", "changed", "changes", "warnings", "plan")
    APP_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    app: App
    changed: str
    changes: _containers.RepeatedCompositeFieldContainer[AppChange]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    plan: _change_pb2.ChangePlan
    def __init__(self, app: _Optional[_Union[App, _Mapping]] = ..., changed: _Optional[str] = ..., changes: _Optional[_Iterable[_Union[AppChange, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ..., plan: _Optional[_Union[_change_pb2.ChangePlan, _Mapping]] = ...) -> None: ...

class GetAppContentRequest(_message.Message):
    __slots__ = ("namespace", "name", "number")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    number: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., number: _Optional[int] = ...) -> None: ...

class GetAppContentResponse(_message.Message):
    __slots__ = ("revision", "content")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    revision: AppRevision
    content: AppContent
    def __init__(self, revision: _Optional[_Union[AppRevision, _Mapping]] = ..., content: _Optional[_Union[AppContent, _Mapping]] = ...) -> None: ...

class PullAppImagesRequest(_message.Message):
    __slots__ = ("namespace", "name", "workloads")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    workloads: _containers.RepeatedCompositeFieldContainer[_control_pb2.WorkloadManifest]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., workloads: _Optional[_Iterable[_Union[_control_pb2.WorkloadManifest, _Mapping]]] = ...) -> None: ...

class PullAppImagesResponse(_message.Message):
    __slots__ = ("reference", "digest", "node_id", "message", "done", "failed")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    reference: str
    digest: str
    node_id: str
    message: str
    done: bool
    failed: bool
    def __init__(self, reference: _Optional[str] = ..., digest: _Optional[str] = ..., node_id: _Optional[str] = ..., message: _Optional[str] = ..., done: _Optional[bool] = ..., failed: _Optional[bool] = ...) -> None: ...

class PutAppRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: AppSpec
    expected_revision: int
    dry_run: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[AppSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class PutAppResponse(_message.Message):
    __slots__ = ("app", "changed")
    APP_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    app: App
    changed: str
    def __init__(self, app: _Optional[_Union[App, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetAppRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetAppResponse(_message.Message):
    __slots__ = ("app",)
    APP_FIELD_NUMBER: _ClassVar[int]
    app: App
    def __init__(self, app: _Optional[_Union[App, _Mapping]] = ...) -> None: ...

class ListAppsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListAppsResponse(_message.Message):
    __slots__ = ("apps", "next_page_token", "revision")
    APPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    apps: _containers.RepeatedCompositeFieldContainer[App]
    next_page_token: str
    revision: int
    def __init__(self, apps: _Optional[_Iterable[_Union[App, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchAppsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchAppsResponse(_message.Message):
    __slots__ = ("app", "deleted_namespace", "deleted_name", "revision", "synced")
    APP_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    app: App
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, app: _Optional[_Union[App, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteAppRequest(_message.Message):
    __slots__ = ("namespace", "name", "volumes", "keep_record", "keep_orphans", "dry_run", "erase_data")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    KEEP_RECORD_FIELD_NUMBER: _ClassVar[int]
    KEEP_ORPHANS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ERASE_DATA_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    volumes: bool
    keep_record: bool
    keep_orphans: bool
    dry_run: bool
    erase_data: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., volumes: _Optional[bool] = ..., keep_record: _Optional[bool] = ..., keep_orphans: _Optional[bool] = ..., dry_run: _Optional[bool] = ..., erase_data: _Optional[bool] = ...) -> None: ...

class DeleteAppResponse(_message.Message):
    __slots__ = ("changes", "domains")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    DOMAINS_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[AppChange]
    domains: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, changes: _Optional[_Iterable[_Union[AppChange, _Mapping]]] = ..., domains: _Optional[_Iterable[str]] = ...) -> None: ...

class PutApp(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "role")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: AppSpec
    expected_revision: int
    role: str
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[AppSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., role: _Optional[str] = ...) -> None: ...

class AddAppRevision(_message.Message):
    __slots__ = ("namespace", "name", "revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    revision: AppRevision
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., revision: _Optional[_Union[AppRevision, _Mapping]] = ...) -> None: ...

class RecordPulledImages(_message.Message):
    __slots__ = ("namespace", "name", "digests")
    class DigestsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    digests: _containers.ScalarMap[str, str]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., digests: _Optional[_Mapping[str, str]] = ...) -> None: ...

class DeleteApp(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
