"""Defines how an RPC is declared. `registry` collects the declarations; an RPC without one is not served."""

import enum
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any, Final

import grpc
from google.protobuf.descriptor import ServiceDescriptor
from google.protobuf.message_factory import GetMessageClass

from cloudless.coordinator.rpc.access import Rule
from cloudless.coordinator.rpc.bearer import Verifier
from cloudless.coordinator.rpc.pipeline import HANDLER_OF

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


class Mode(enum.Enum):
    """Specifies how a call uses the replicated state. The `consistency` interceptor acts on it."""

    READ = "read"  # waits until this coordinator has caught up with the leader, unless the caller accepts stale reads
    WRITE = "write"  # proposes a command, which the log orders
    LOCAL = "local"  # starts without waiting for a leader: health, cluster status, agent sessions


READ: Final = Mode.READ
WRITE: Final = Mode.WRITE
LOCAL: Final = Mode.LOCAL


class Audit(enum.Enum):
    """Specifies which calls the audit log records. The `audit` interceptor acts on it."""

    DENIALS = "denials"  # only calls that fail authentication or authorization
    CALLS = "calls"  # every call
    SECRET = "values"  # noqa: S105  every call; only nodes get a response while the audit log cannot be written


@dataclass(frozen=True, slots=True)
class Method:
    """Declares one RPC: its access rule, consistency and HTTP route, all of which are required."""

    name: str  # as in the .proto file
    access: Rule
    consistency: Mode
    http: str | None  # "GET /v1/nodes/{id}", with request fields in braces; None: gRPC only
    _: KW_ONLY
    handler: str = ""  # the handler's name; by default the RPC's name
    audit: Audit | None = None  # by default CALLS for a WRITE, and DENIALS for other methods
    own_barrier: bool = False  # a READ whose handler itself waits for the leader, even for a stale read
    at_most_once: bool = False  # each call has an effect that no request ID deduplicates, so clients do not hedge it
    # If set, HTTP sends the `data` of each streamed message with this content type, instead of JSON.
    http_content_type: str = ""
    # Query parameters that HTTP assumes where the request has none.
    http_defaults: Mapping[str, str] = field(default_factory=dict)
    http_status: int = 200  # the HTTP status of a successful call
    http_also: tuple[str, ...] = ()  # further routes
    # Replace the protobuf messages' own parser and serializer, for a handler on a hot path.
    decode: Callable[[bytes], Any] | None = None
    encode: Callable[[Any], bytes] | None = None

    @property
    def audited(self) -> Audit:
        return self.audit or (Audit.CALLS if self.consistency is WRITE else Audit.DENIALS)


@dataclass(frozen=True, slots=True)
class Servicer:
    """Groups RPCs of one gRPC service with the class that has their handlers. Several servicers may share a service."""

    service: ServiceDescriptor
    create: Callable[[Backend], object]
    methods: tuple[Method, ...]
    verifier: Callable[[Backend], Verifier] | None = None  # for the bearer tokens that this service issues

    @property
    def by_path(self) -> dict[str, Method]:
        """Returns the methods by their gRPC path, `/package.Service/Method`."""
        return {f"/{self.service.full_name}/{method.name}": method for method in self.methods}

    def bind(self, instance: object) -> grpc.GenericRpcHandler:
        """Returns a gRPC handler that serves the declared methods, and no others, from an object that `create`
        returned."""
        handlers = {}
        for method in self.methods:
            rpc = self.service.methods_by_name[method.name]
            handlers[method.name] = HANDLER_OF[rpc.client_streaming, rpc.server_streaming](
                getattr(instance, method.handler or method.name),
                method.decode or GetMessageClass(rpc.input_type).FromString,
                method.encode or GetMessageClass(rpc.output_type).SerializeToString,
            )
        return grpc.method_handlers_generic_handler(self.service.full_name, handlers)
