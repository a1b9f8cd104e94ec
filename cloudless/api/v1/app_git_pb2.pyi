from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class AppGitSource(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AppGitState(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AppCommit(_message.Message):
    __slots__ = ("id", "subject", "author")
    ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    id: str
    subject: str
    author: str
    def __init__(self, id: _Optional[str] = ..., subject: _Optional[str] = ..., author: _Optional[str] = ...) -> None: ...
