"""Converts every exception to a gRPC status with trailers, without exposing internal details.

Trailers: `cloudless-error` (the error code), `cloudless-reason` (the specific case, in CamelCase),
`cloudless-remedy-bin` (a suggested fix in UTF-8, if there is one) and `cloudless-request-id`.
"""

import grpc
import grpc.aio
import structlog

from cloudless.coordinator.rpc.call import Call
from cloudless.errors import CloudlessError, Internal
from cloudless.identity.channel import ERROR_TRAILER, REASON_TRAILER, REMEDY_TRAILER, REQUEST_ID_METADATA

log = structlog.get_logger(__name__)

# gRPC drops a connection whose headers grow past 8 KiB; the status message counts towards that, percent-encoded.
_MESSAGE_LIMIT_BYTES = 4000
_MESSAGE_LIMIT_BYTES_ENCODED = 2000  # for non-ASCII text, where percent-encoding triples the size
_REMEDY_LIMIT_BYTES = 1000

Trailer = tuple[str, str | bytes]


def _cut(text: str, limit_bytes: int) -> str:
    """Truncates the text to the limit in UTF-8 bytes, ending it with `...`."""
    data = text.encode("utf-8", "replace")
    return text if len(data) <= limit_bytes else data[: limit_bytes - 3].decode("utf-8", "ignore") + "..."


def trailers(error: CloudlessError, request_id: str) -> tuple[Trailer, ...]:
    """Returns the trailing metadata that describes `error`. `request_id` is empty before a call reaches the
    pipeline."""
    rows: list[Trailer] = [(ERROR_TRAILER, error.code)]
    if error.reason.isascii() and error.reason.isprintable():  # a newer version's log may contain other reasons
        rows.append((REASON_TRAILER, error.reason[:128]))
    if error.remedy:
        rows.append((REMEDY_TRAILER, _cut(error.remedy, _REMEDY_LIMIT_BYTES).encode()))
    if request_id:
        rows.append((REQUEST_ID_METADATA, request_id))
    return tuple(rows)


def refuse(call: Call, error: CloudlessError) -> None:
    """Gives the call the error's status; its handler then returns.

    Avoids `context.abort`: gRPC stores that exception in the call, and the reference cycle keeps the call alive until
    the garbage collector runs. The transport counts such calls as open streams, so a client with enough refused calls
    would have all further ones refused.
    """
    call.code, call.reason = error.grpc_status, error.reason
    limit_bytes = _MESSAGE_LIMIT_BYTES if error.message.isascii() else _MESSAGE_LIMIT_BYTES_ENCODED
    call.context.set_code(grpc.StatusCode[error.grpc_status])
    call.context.set_details(_cut(error.message, limit_bytes))
    call.context.set_trailing_metadata(trailers(error, call.request_id))


def answered(call: Call, error: Exception) -> bool:
    """Sets the call's status from its handler's exception; call it in the `except` block. Returns False if the call
    already has a status, and the error must be raised again."""
    if isinstance(error, grpc.aio.AbortError):  # a library's own servicer ended the call (health, reflection)
        code = call.context.code()
        call.code = code.name if isinstance(code, grpc.StatusCode) else _status_name(code)
        return False
    if isinstance(error, CloudlessError) and not isinstance(error, Internal):
        refuse(call, error)
        return True
    if isinstance(error, Internal):
        log.error("rpc.internal_error", error=str(error), exc_info=True)
    else:
        log.error("rpc.unexpected_error", error=type(error).__name__, exc_info=True)
    refuse(call, _hidden(call))
    return True


def _hidden(call: Call) -> Internal:
    """Returns a generic internal error that shows only the request id."""
    return Internal(
        f"internal error; the coordinator's log has it under request id {call.request_id}",
        remedy="repeat the call with the same request id; if it persists, report it with that id",
    )


def _status_name(number: object) -> str:
    for status in grpc.StatusCode:
        if status.value[0] == number:
            return str(status.name)
    return "UNKNOWN"
