"""Defines the errors. Each class has its wire code, its gRPC status and whether a retry may succeed.

    CloudlessError
    +-- InvalidArgument       the request can never succeed unchanged
    +-- Unauthenticated       the caller's identity is unknown or no longer valid
    |   +-- TokenRefused      a join token: used up, expired, revoked, altered, for another audience or node
    +-- PermissionDenied      the caller is authenticated but not authorized
    +-- NotFound
    +-- AlreadyExists
    +-- Conflict              the object changed since it was read (expected revision)
    +-- FailedPrecondition    the current state forbids the request (node not ready, not supported here)
    +-- Unplaceable           no node fits
    +-- ResourceExhausted     a limit was reached; a later retry may succeed
    |   +-- DiskFull          the log cannot be written; nothing was accepted
    +-- Compacted             the watch index is older than the retained history; list again
    +-- WatchLagged           the watcher was too slow; list again
    +-- Unavailable           unreachable, or no leader; a write's outcome is unknown: retry it with the same id
    +-- DeadlineExceeded      timed out; a write's outcome is unknown: retry it with the same id
    +-- Corrupt               stored data unexpectedly fails its checksum; needs an operator
    +-- Internal              a bug

The `code` is carried in log results and in the gRPC trailer `cloudless-error`. A `reason` (CamelCase) identifies the
specific case for programs: `TokenExpired`, `NodeNotReady`.
"""

from __future__ import annotations

from typing import ClassVar


class CloudlessError(Exception):
    """Base of all errors that a user may see.

    `message` names the cause, and the optional `remedy` the next step. `reason` identifies the case for programs.
    """

    code: ClassVar[str] = "internal"
    grpc_status: ClassVar[str] = "INTERNAL"  # a name, so that the pure core needs no grpc
    retryable: ClassVar[bool] = False
    exit_code: ClassVar[int] = 1

    def __init__(self, message: str, *, reason: str = "", remedy: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.reason = reason or type(self).__name__
        self.remedy = remedy

    def __str__(self) -> str:
        return f"{self.message} ({self.remedy})" if self.remedy else self.message

    def copy(self) -> CloudlessError:
        """Returns a copy to raise for one of several callers: raising one instance twice extends its traceback."""
        return type(self)(self.message, reason=self.reason, remedy=self.remedy)


class InvalidArgument(CloudlessError):
    code = "invalid_argument"
    grpc_status = "INVALID_ARGUMENT"
    exit_code = 2


class Unauthenticated(CloudlessError):
    code = "unauthenticated"
    grpc_status = "UNAUTHENTICATED"


class TokenRefused(Unauthenticated):
    code = "token_refused"


class PermissionDenied(CloudlessError):
    code = "permission_denied"
    grpc_status = "PERMISSION_DENIED"
    exit_code = 4


class NotFound(CloudlessError):
    code = "not_found"
    grpc_status = "NOT_FOUND"
    exit_code = 3


class AlreadyExists(CloudlessError):
    code = "already_exists"
    grpc_status = "ALREADY_EXISTS"


class Conflict(CloudlessError):
    code = "conflict"
    grpc_status = "ABORTED"


class FailedPrecondition(CloudlessError):
    code = "failed_precondition"
    grpc_status = "FAILED_PRECONDITION"


class Unplaceable(CloudlessError):
    code = "unplaceable"
    grpc_status = "FAILED_PRECONDITION"
    exit_code = 4


class ResourceExhausted(CloudlessError):
    code = "resource_exhausted"
    grpc_status = "RESOURCE_EXHAUSTED"
    retryable = True


class DiskFull(ResourceExhausted):
    code = "disk_full"


class Compacted(CloudlessError):
    code = "compacted"
    grpc_status = "OUT_OF_RANGE"


class WatchLagged(CloudlessError):
    code = "watch_lagged"
    grpc_status = "OUT_OF_RANGE"


class Unavailable(CloudlessError):
    code = "unavailable"
    grpc_status = "UNAVAILABLE"
    retryable = True
    exit_code = 5


class DeadlineExceeded(CloudlessError):
    code = "deadline_exceeded"
    grpc_status = "DEADLINE_EXCEEDED"
    retryable = True
    exit_code = 6


class Corrupt(CloudlessError):
    code = "corrupt"
    grpc_status = "DATA_LOSS"


class Internal(CloudlessError):
    pass


def _tree(cls: type[CloudlessError]) -> dict[str, type[CloudlessError]]:
    """Maps the codes of an error class and all its descendants to their classes."""
    table = {cls.code: cls}
    for child in cls.__subclasses__():
        table |= _tree(child)
    return table


BY_CODE: dict[str, type[CloudlessError]] = _tree(CloudlessError) | {"internal": Internal}
# If a peer sends no error code, its gRPC status maps to the first class with that status.
BY_GRPC_STATUS: dict[str, type[CloudlessError]] = {}
for _cls in BY_CODE.values():
    BY_GRPC_STATUS.setdefault(_cls.grpc_status, _cls)


def from_code(code: str, message: str, *, reason: str = "", remedy: str = "") -> CloudlessError:
    """Builds the error for a code from a log result or a trailer. An unknown code gives Internal."""
    return BY_CODE.get(code, Internal)(message, reason=reason, remedy=remedy)
