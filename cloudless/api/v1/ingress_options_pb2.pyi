# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class IngressCondition(_message.Message):
    __slots__ = ("type", "name", "values", "regex", "negate")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    REGEX_FIELD_NUMBER: _ClassVar[int]
    NEGATE_FIELD_NUMBER: _ClassVar[int]
    type: str
    name: str
    values: _containers.RepeatedScalarFieldContainer[str]
    regex: str
    negate: bool
    def __init__(self, type: _Optional[str] = ..., name: _Optional[str] = ..., values: _Optional[_Iterable[str]] = ..., regex: _Optional[str] = ..., negate: _Optional[bool] = ...) -> None: ...

class IngressHeaders(_message.Message):
    __slots__ = ("remove", "set", "add", "https_only")
    class SetEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class AddEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    HTTPS_ONLY_FIELD_NUMBER: _ClassVar[int]
    remove: _containers.RepeatedScalarFieldContainer[str]
    set: _containers.ScalarMap[str, str]
    add: _containers.ScalarMap[str, str]
    https_only: bool
    def __init__(self, remove: _Optional[_Iterable[str]] = ..., set: _Optional[_Mapping[str, str]] = ..., add: _Optional[_Mapping[str, str]] = ..., https_only: _Optional[bool] = ...) -> None: ...

class IngressRedirect(_message.Message):
    __slots__ = ("scheme", "port", "regex", "to", "status", "permanent")
    SCHEME_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    REGEX_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PERMANENT_FIELD_NUMBER: _ClassVar[int]
    scheme: str
    port: int
    regex: str
    to: str
    status: int
    permanent: bool
    def __init__(self, scheme: _Optional[str] = ..., port: _Optional[int] = ..., regex: _Optional[str] = ..., to: _Optional[str] = ..., status: _Optional[int] = ..., permanent: _Optional[bool] = ...) -> None: ...

class IngressRewrite(_message.Message):
    __slots__ = ("strip_prefixes", "strip_regex", "add_prefix", "regex", "to")
    STRIP_PREFIXES_FIELD_NUMBER: _ClassVar[int]
    STRIP_REGEX_FIELD_NUMBER: _ClassVar[int]
    ADD_PREFIX_FIELD_NUMBER: _ClassVar[int]
    REGEX_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    strip_prefixes: _containers.RepeatedScalarFieldContainer[str]
    strip_regex: str
    add_prefix: str
    regex: str
    to: str
    def __init__(self, strip_prefixes: _Optional[_Iterable[str]] = ..., strip_regex: _Optional[str] = ..., add_prefix: _Optional[str] = ..., regex: _Optional[str] = ..., to: _Optional[str] = ...) -> None: ...

class IngressCors(_message.Message):
    __slots__ = ("allow_origins", "allow_origin_regexes", "allow_methods", "allow_headers", "expose_headers", "allow_credentials", "max_age_ms")
    ALLOW_ORIGINS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_ORIGIN_REGEXES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_METHODS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_HEADERS_FIELD_NUMBER: _ClassVar[int]
    EXPOSE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    MAX_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    allow_origins: _containers.RepeatedScalarFieldContainer[str]
    allow_origin_regexes: _containers.RepeatedScalarFieldContainer[str]
    allow_methods: _containers.RepeatedScalarFieldContainer[str]
    allow_headers: _containers.RepeatedScalarFieldContainer[str]
    expose_headers: _containers.RepeatedScalarFieldContainer[str]
    allow_credentials: bool
    max_age_ms: int
    def __init__(self, allow_origins: _Optional[_Iterable[str]] = ..., allow_origin_regexes: _Optional[_Iterable[str]] = ..., allow_methods: _Optional[_Iterable[str]] = ..., allow_headers: _Optional[_Iterable[str]] = ..., expose_headers: _Optional[_Iterable[str]] = ..., allow_credentials: _Optional[bool] = ..., max_age_ms: _Optional[int] = ...) -> None: ...

class IngressCompress(_message.Message):
    __slots__ = ("types",)
    TYPES_FIELD_NUMBER: _ClassVar[int]
    types: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, types: _Optional[_Iterable[str]] = ...) -> None: ...

class IngressRateLimit(_message.Message):
    __slots__ = ("requests", "period_ms", "burst", "by")
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    BURST_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    requests: int
    period_ms: int
    burst: int
    by: str
    def __init__(self, requests: _Optional[int] = ..., period_ms: _Optional[int] = ..., burst: _Optional[int] = ..., by: _Optional[str] = ...) -> None: ...

class IngressInFlightLimit(_message.Message):
    __slots__ = ("requests", "by")
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    requests: int
    by: str
    def __init__(self, requests: _Optional[int] = ..., by: _Optional[str] = ...) -> None: ...

class IngressMiddleware(_message.Message):
    __slots__ = ("request_headers", "response_headers", "redirect", "rewrite", "cors", "compress", "rate_limit", "in_flight_limit", "check", "use")
    REQUEST_HEADERS_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    REDIRECT_FIELD_NUMBER: _ClassVar[int]
    REWRITE_FIELD_NUMBER: _ClassVar[int]
    CORS_FIELD_NUMBER: _ClassVar[int]
    COMPRESS_FIELD_NUMBER: _ClassVar[int]
    RATE_LIMIT_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_LIMIT_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    USE_FIELD_NUMBER: _ClassVar[int]
    request_headers: IngressHeaders
    response_headers: IngressHeaders
    redirect: IngressRedirect
    rewrite: IngressRewrite
    cors: IngressCors
    compress: IngressCompress
    rate_limit: IngressRateLimit
    in_flight_limit: IngressInFlightLimit
    check: str
    use: str
    def __init__(self, request_headers: _Optional[_Union[IngressHeaders, _Mapping]] = ..., response_headers: _Optional[_Union[IngressHeaders, _Mapping]] = ..., redirect: _Optional[_Union[IngressRedirect, _Mapping]] = ..., rewrite: _Optional[_Union[IngressRewrite, _Mapping]] = ..., cors: _Optional[_Union[IngressCors, _Mapping]] = ..., compress: _Optional[_Union[IngressCompress, _Mapping]] = ..., rate_limit: _Optional[_Union[IngressRateLimit, _Mapping]] = ..., in_flight_limit: _Optional[_Union[IngressInFlightLimit, _Mapping]] = ..., check: _Optional[str] = ..., use: _Optional[str] = ...) -> None: ...

class IngressStickyCookie(_message.Message):
    __slots__ = ("name", "secure", "http_only", "same_site", "max_age_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SECURE_FIELD_NUMBER: _ClassVar[int]
    HTTP_ONLY_FIELD_NUMBER: _ClassVar[int]
    SAME_SITE_FIELD_NUMBER: _ClassVar[int]
    MAX_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    secure: bool
    http_only: bool
    same_site: str
    max_age_ms: int
    def __init__(self, name: _Optional[str] = ..., secure: _Optional[bool] = ..., http_only: _Optional[bool] = ..., same_site: _Optional[str] = ..., max_age_ms: _Optional[int] = ...) -> None: ...

class IngressBackendTls(_message.Message):
    __slots__ = ("server_name", "ca", "insecure_skip_verify")
    SERVER_NAME_FIELD_NUMBER: _ClassVar[int]
    CA_FIELD_NUMBER: _ClassVar[int]
    INSECURE_SKIP_VERIFY_FIELD_NUMBER: _ClassVar[int]
    server_name: str
    ca: str
    insecure_skip_verify: bool
    def __init__(self, server_name: _Optional[str] = ..., ca: _Optional[str] = ..., insecure_skip_verify: _Optional[bool] = ...) -> None: ...

class IngressBucket(_message.Message):
    __slots__ = ("name", "mode")
    NAME_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    name: str
    mode: str
    def __init__(self, name: _Optional[str] = ..., mode: _Optional[str] = ...) -> None: ...

class IngressMonitors(_message.Message):
    __slots__ = ("paths", "user_agents", "addresses", "known")
    PATHS_FIELD_NUMBER: _ClassVar[int]
    USER_AGENTS_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    paths: _containers.RepeatedScalarFieldContainer[str]
    user_agents: _containers.RepeatedScalarFieldContainer[str]
    addresses: _containers.RepeatedScalarFieldContainer[str]
    known: bool
    def __init__(self, paths: _Optional[_Iterable[str]] = ..., user_agents: _Optional[_Iterable[str]] = ..., addresses: _Optional[_Iterable[str]] = ..., known: _Optional[bool] = ...) -> None: ...
