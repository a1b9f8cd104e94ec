"""Explains why a message was not delivered. Texts of libraries and servers quote credentials, so none is used."""

import os
import smtplib
import socket
import ssl
from typing import Final

from cloudless.errors import FailedPrecondition

NOT_DELIVERED: Final = "NotDelivered"
_MEANINGS: Final = {
    401: "the credentials are wrong",
    403: "the credentials are wrong or lack a permission",
    404: "the URL is wrong or was revoked",
    429: "it limits the rate of messages",
}


def not_delivered(cause: str) -> FailedPrecondition:
    """Returns the NotDelivered error. It is not retryable, because a client's retry could send the message twice."""
    return FailedPrecondition(cause, reason=NOT_DELIVERED)


def cause_of_status(status: int) -> str:
    meaning = "it redirects, so use the final URL" if 300 <= status < 400 else _MEANINGS.get(status)
    return f"the server answered with status {status}" + (f": {meaning}" if meaning else "")


def cause_of_error(error: BaseException | None) -> str:
    """Describes the first recognized error in the chain of causes, without quoting its text."""
    while error is not None:
        if cause := _cause(error):
            return cause
        wrapped = (argument for argument in error.args if isinstance(argument, BaseException))  # as urllib3 does
        error = error.__cause__ or next(wrapped, error.__context__)
    return "the connection ended without a valid response"


def _cause(error: BaseException) -> str:
    """Describes one mail, TLS or connection error in fixed words, or returns "" for any other."""
    match error:
        case smtplib.SMTPAuthenticationError():
            return f"the mail server refused the login with status {error.smtp_code}"
        case smtplib.SMTPRecipientsRefused():
            status = min(code for code, _ in error.recipients.values())
            return f"the mail server refused a recipient with status {status}"
        case smtplib.SMTPResponseException():
            return f"the mail server refused the mail with status {error.smtp_code}"
        case smtplib.SMTPNotSupportedError():
            return "the mail server does not offer STARTTLS, or no login"
        case ssl.SSLCertVerificationError() if hasattr(error, "verify_message"):
            return f"the server's certificate is not trusted ({error.verify_message})"
        case ssl.SSLError() if getattr(error, "reason", "") == "WRONG_VERSION_NUMBER":
            return "the server does not speak TLS on that port: check the URL's scheme, port and mode"
        case ssl.SSLError() if reason := getattr(error, "reason", ""):
            return f"TLS failed ({reason})"
        case socket.gaierror():
            return "the host name cannot be resolved"
        case TimeoutError():
            return "the server did not answer in time"
        case OSError(errno=int(number)) if error.__cause__ is None and number > 1:
            return f"the connection failed: {os.strerror(number)}"
    return ""
