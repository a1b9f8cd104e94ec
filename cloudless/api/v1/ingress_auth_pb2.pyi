# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class IngressForwardAuth(_message.Message):
    __slots__ = ("url", "style", "response_headers", "request_headers", "cookies", "sign_in_url", "method", "insecure_skip_verify")
    URL_FIELD_NUMBER: _ClassVar[int]
    STYLE_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_HEADERS_FIELD_NUMBER: _ClassVar[int]
    COOKIES_FIELD_NUMBER: _ClassVar[int]
    SIGN_IN_URL_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    INSECURE_SKIP_VERIFY_FIELD_NUMBER: _ClassVar[int]
    url: str
    style: str
    response_headers: _containers.RepeatedScalarFieldContainer[str]
    request_headers: _containers.RepeatedScalarFieldContainer[str]
    cookies: _containers.RepeatedScalarFieldContainer[str]
    sign_in_url: str
    method: str
    insecure_skip_verify: bool
    def __init__(self, url: _Optional[str] = ..., style: _Optional[str] = ..., response_headers: _Optional[_Iterable[str]] = ..., request_headers: _Optional[_Iterable[str]] = ..., cookies: _Optional[_Iterable[str]] = ..., sign_in_url: _Optional[str] = ..., method: _Optional[str] = ..., insecure_skip_verify: _Optional[bool] = ...) -> None: ...

class IngressLogin(_message.Message):
    __slots__ = ("users", "groups")
    USERS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    users: _containers.RepeatedScalarFieldContainer[str]
    groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, users: _Optional[_Iterable[str]] = ..., groups: _Optional[_Iterable[str]] = ...) -> None: ...
