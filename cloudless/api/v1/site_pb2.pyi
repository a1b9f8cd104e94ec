# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class StartSiteLoginRequest(_message.Message):
    __slots__ = ("origin", "ingress", "target", "client")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    origin: str
    ingress: str
    target: str
    client: str
    def __init__(self, origin: _Optional[str] = ..., ingress: _Optional[str] = ..., target: _Optional[str] = ..., client: _Optional[str] = ...) -> None: ...

class StartSiteLoginResponse(_message.Message):
    __slots__ = ("login", "authorization_url", "state", "expires_in_ms")
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    AUTHORIZATION_URL_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    login: str
    authorization_url: str
    state: str
    expires_in_ms: int
    def __init__(self, login: _Optional[str] = ..., authorization_url: _Optional[str] = ..., state: _Optional[str] = ..., expires_in_ms: _Optional[int] = ...) -> None: ...

class FinishSiteLoginRequest(_message.Message):
    __slots__ = ("origin", "login", "code", "state", "iss", "client")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ISS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    origin: str
    login: str
    code: str
    state: str
    iss: str
    client: str
    def __init__(self, origin: _Optional[str] = ..., login: _Optional[str] = ..., code: _Optional[str] = ..., state: _Optional[str] = ..., iss: _Optional[str] = ..., client: _Optional[str] = ...) -> None: ...

class FinishSiteLoginResponse(_message.Message):
    __slots__ = ("session", "target", "expires_in_ms")
    SESSION_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    session: str
    target: str
    expires_in_ms: int
    def __init__(self, session: _Optional[str] = ..., target: _Optional[str] = ..., expires_in_ms: _Optional[int] = ...) -> None: ...

class CheckSiteSessionRequest(_message.Message):
    __slots__ = ("origin", "ingress", "session")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    origin: str
    ingress: str
    session: str
    def __init__(self, origin: _Optional[str] = ..., ingress: _Optional[str] = ..., session: _Optional[str] = ...) -> None: ...

class CheckSiteSessionResponse(_message.Message):
    __slots__ = ("user", "admitted", "email", "groups")
    USER_FIELD_NUMBER: _ClassVar[int]
    ADMITTED_FIELD_NUMBER: _ClassVar[int]
    EMAIL_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    user: str
    admitted: bool
    email: str
    groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, user: _Optional[str] = ..., admitted: _Optional[bool] = ..., email: _Optional[str] = ..., groups: _Optional[_Iterable[str]] = ...) -> None: ...

class EndSiteSessionRequest(_message.Message):
    __slots__ = ("origin", "session")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    origin: str
    session: str
    def __init__(self, origin: _Optional[str] = ..., session: _Optional[str] = ...) -> None: ...

class EndSiteSessionResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReachConsoleRequest(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class ReachConsoleResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...
