"""Maps an error to an HTTP status and body."""

from collections.abc import Mapping
from typing import Final

import grpc

from cloudless.errors import CloudlessError

# The mapping in google/rpc/code.proto.
HTTP_STATUS: Final[Mapping[grpc.StatusCode, int]] = {
    grpc.StatusCode.CANCELLED: 499,
    grpc.StatusCode.UNKNOWN: 500,
    grpc.StatusCode.INVALID_ARGUMENT: 400,
    grpc.StatusCode.DEADLINE_EXCEEDED: 504,
    grpc.StatusCode.NOT_FOUND: 404,
    grpc.StatusCode.ALREADY_EXISTS: 409,
    grpc.StatusCode.PERMISSION_DENIED: 403,
    grpc.StatusCode.UNAUTHENTICATED: 401,
    grpc.StatusCode.RESOURCE_EXHAUSTED: 429,
    grpc.StatusCode.FAILED_PRECONDITION: 400,
    grpc.StatusCode.ABORTED: 409,
    grpc.StatusCode.OUT_OF_RANGE: 400,
    grpc.StatusCode.UNIMPLEMENTED: 501,
    grpc.StatusCode.INTERNAL: 500,
    grpc.StatusCode.UNAVAILABLE: 503,
    grpc.StatusCode.DATA_LOSS: 500,
}

HTTP_STATUS_OF: Final[Mapping[str, int]] = {code.name: status for code, status in HTTP_STATUS.items()}
REFUSAL_HEADERS: Final = {401: {"WWW-Authenticate": 'Bearer realm="cloudless"'}, 429: {"Retry-After": "1"}}

TOO_LARGE: Final = "TooLarge"  # the reason that maps to status 413


def status_of(error: CloudlessError) -> int:
    return 413 if error.reason == TOO_LARGE else HTTP_STATUS_OF[error.grpc_status]


def words_of(error: CloudlessError) -> dict[str, str]:
    """Returns the error's non-empty code, reason, message and remedy, as the fields of a response body."""
    words = {"code": error.code, "reason": error.reason, "message": error.message, "remedy": error.remedy}
    return {name: text for name, text in words.items() if text}
