# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Problem(_message.Message):
    __slots__ = ("id", "severity", "kind", "namespace", "name", "reason", "cause", "next_step", "app", "title", "actions")
    ID_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    NEXT_STEP_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    ACTIONS_FIELD_NUMBER: _ClassVar[int]
    id: str
    severity: str
    kind: str
    namespace: str
    name: str
    reason: str
    cause: str
    next_step: str
    app: str
    title: str
    actions: _containers.RepeatedCompositeFieldContainer[ProblemAction]
    def __init__(self, id: _Optional[str] = ..., severity: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., reason: _Optional[str] = ..., cause: _Optional[str] = ..., next_step: _Optional[str] = ..., app: _Optional[str] = ..., title: _Optional[str] = ..., actions: _Optional[_Iterable[_Union[ProblemAction, _Mapping]]] = ...) -> None: ...

class ProblemAction(_message.Message):
    __slots__ = ("label", "rpc", "request_json", "warning", "destructive")
    LABEL_FIELD_NUMBER: _ClassVar[int]
    RPC_FIELD_NUMBER: _ClassVar[int]
    REQUEST_JSON_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    DESTRUCTIVE_FIELD_NUMBER: _ClassVar[int]
    label: str
    rpc: str
    request_json: str
    warning: str
    destructive: bool
    def __init__(self, label: _Optional[str] = ..., rpc: _Optional[str] = ..., request_json: _Optional[str] = ..., warning: _Optional[str] = ..., destructive: _Optional[bool] = ...) -> None: ...

class ListProblemsRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ...) -> None: ...

class ListProblemsResponse(_message.Message):
    __slots__ = ("problems", "omitted")
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    OMITTED_FIELD_NUMBER: _ClassVar[int]
    problems: _containers.RepeatedCompositeFieldContainer[Problem]
    omitted: int
    def __init__(self, problems: _Optional[_Iterable[_Union[Problem, _Mapping]]] = ..., omitted: _Optional[int] = ...) -> None: ...
