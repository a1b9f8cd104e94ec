"""Builds errors in Airflow's form: `detail` is a text, or FastAPI's list of validation errors."""

from typing import Any, Final

from cloudless.coordinator.rpc.gateway.foreign import Reply
from cloudless.errors import CloudlessError, FailedPrecondition

_LOCATIONS: Final = {"NotSupported": ("extra_forbidden", "query"), "BadJson": ("json_invalid", "body")}


class Refusal(CloudlessError):
    def __init__(self, status: int, detail: Any) -> None:
        super().__init__(str(detail))
        self.reply = Reply({"detail": detail}, status)


def invalid(where: str, name: str, type_: str, text: str) -> Refusal:
    """Returns a validation error (422). Unlike Airflow's, it does not repeat the input, which may be a password."""
    return Refusal(422, [{"type": type_, "loc": [where, name[:100]], "msg": text}])


def unsupported(where: str, name: str, why: str = "") -> Refusal:
    """Returns a validation refusal that the named value is not supported, with the optional reason."""
    return invalid(where, name, "value_error", "This value is not supported" + (f": {why}" if why else ""))


def refusal(error: CloudlessError, status: int, _path: str) -> Reply:
    """Converts an error into Airflow's reply."""
    if isinstance(error, Refusal):
        return error.reply
    text = f"{error.message}; {error.remedy}" if error.remedy else error.message
    if error.reason in _LOCATIONS:
        type_, where = _LOCATIONS[error.reason]
        return Reply({"detail": [{"type": type_, "loc": [where], "msg": text}]}, 422)
    if error.reason == "CertificateMissing":
        return Reply({"detail": "Not authenticated"}, status)
    if error.reason == "RouteUnknown":
        return Reply({"error": "API route not found", "detail": text}, status)
    return Reply({"detail": text}, 409 if isinstance(error, FailedPrecondition) else status)
