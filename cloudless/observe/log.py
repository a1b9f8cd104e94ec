"""Configures structlog: JSON lines or human-readable text on stderr, with secrets redacted."""

import contextlib
import logging
import re
import sys
import traceback
from collections.abc import Mapping, MutableMapping
from contextvars import ContextVar
from types import TracebackType
from typing import Any, Protocol, TextIO

import structlog
from opentelemetry import trace

from cloudless.errors import InvalidArgument
from cloudless.observe import redaction

_LEVELS = {"debug": logging.DEBUG, "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR}
_SECRET_KEY = re.compile(r"(token|jwt|password|secret|private_key|key_pem|authorization)$", re.IGNORECASE)
_JWT = re.compile(r"eyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]{8,}")
_BEARER = re.compile(r"cl[ts]_[\w.-]{16,}")  # API and service account tokens, also truncated ones
_REDACTED = redaction.REDACTED
# Fields that hold the program's own words and the names of resources. A secret such as `postgres` must not erase them.
_IDENTIFIERS = frozenset(
    {"event", "level", "timestamp", "component", "trace_id", "span_id", "request_id", "method"}
    | {"node", "namespace", "workload", "replica", "container", "reason", "transition"}
)
_DEPTH_MAX = 4


# The call that the current task serves. Its `request_id` and `method` are added to log lines.
SERVED: ContextVar[Any] = ContextVar("cloudless_served")


def add_call(_logger: object, _method: str, event: MutableMapping[str, object]) -> MutableMapping[str, object]:
    """Adds the request id and method of the current call, if there is one."""
    call = SERVED.get(None)
    if call is not None:
        event.setdefault("request_id", call.request_id)
        event.setdefault("method", call.method)
    return event


def redact(_logger: object, _method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, object]:
    """Redacts values under secret-looking keys, tokens inside any text, private keys, and the secret values that this
    process holds (`redaction`), at any depth."""
    secrets = redaction.known(replica=event.get("replica") or None)
    for key, value in event.items():
        event[key] = (
            _REDACTED if _SECRET_KEY.search(key) else _redact_value(value, [] if key in _IDENTIFIERS else secrets)
        )
    return event


def _redact_value(value: object, secrets: list[redaction.SecretValues], depth: int = 0) -> object:
    """Returns the value with keys, tokens and known secrets masked, also inside containers."""
    if isinstance(value, str):
        if "PRIVATE KEY" in value:
            return _REDACTED
        if "clt_" in value or "cls_" in value:
            value = _BEARER.sub(_REDACTED, value)
        return redaction.redact(_JWT.sub(_REDACTED, value) if "eyJ" in value else value, secrets)
    if depth < _DEPTH_MAX:
        if isinstance(value, Mapping):
            return {
                key: _REDACTED if _SECRET_KEY.search(str(key)) else _redact_value(item, secrets, depth + 1)
                for key, item in value.items()
            }
        if isinstance(value, list | tuple | set | frozenset):
            return [_redact_value(item, secrets, depth + 1) for item in value]
    if secrets and not isinstance(value, int | float | None):
        shown = repr(value)  # the form that the renderers show
        if (cleaned := redaction.redact(shown, secrets)) != shown:
            return cleaned
    return value


class _Redacting(logging.Formatter):
    """Redacts the records of libraries that use `logging`, as asyncio does for an unawaited task's exception."""

    def format(self, record: logging.LogRecord) -> str:
        return redaction.redact(super().format(record), redaction.known())


def _print_crash(kind: type[BaseException], error: BaseException, frames: TracebackType | None) -> None:
    sys.stderr.write(redaction.redact("".join(traceback.format_exception(kind, error, frames)), redaction.known()))


def add_trace(_logger: object, _method: str, event: MutableMapping[str, object]) -> MutableMapping[str, object]:
    """Adds the trace and span ids of the current span, if it is sampled."""
    context = trace.get_current_span().get_span_context()
    if context.trace_flags.sampled:
        event["trace_id"] = format(context.trace_id, "032x")
        event["span_id"] = format(context.span_id, "016x")
    return event


def spell_out(_logger: object, _method: str, event: MutableMapping[str, object]) -> MutableMapping[str, object]:
    """Escapes control characters (as `\\x1b`) in text for a terminal, which they could otherwise manipulate. Newlines
    are kept for tracebacks; the renderer escapes them in other values."""
    for key, value in event.items():
        if isinstance(value, str) and not value.isprintable():
            event[key] = "".join(c if c.isprintable() or c in "\n\t" else ascii(c)[1:-1] for c in value)
    return event


class _SafePrinter(structlog.PrintLogger):
    """Drops lines that cannot be written, as with a full disk or a closed pipe, so that logging never fails the
    caller."""

    def msg(self, message: str) -> None:
        """Prints the message, ignoring errors of a closed or broken stream."""
        with contextlib.suppress(OSError, ValueError):  # ValueError: the file is closed
            super().msg(message)

    log = debug = info = warn = warning = msg
    fatal = failure = err = error = critical = exception = msg


class LogSettings(Protocol):
    """Describes the settings of `config.LogConfig`, whose package a helper process need not load."""

    @property
    def level(self) -> str: ...

    @property
    def format(self) -> str: ...


def configure(config: LogSettings, component: str, *, stream: TextIO | None = None) -> None:
    """Sets up logging for this process. Raises InvalidArgument for an unknown level or format."""
    if config.level not in _LEVELS:
        raise InvalidArgument(
            f"log.level {config.level!r} is not a level", reason="BadSetting", remedy=f"use {', '.join(_LEVELS)}"
        )
    if config.format not in ("json", "text"):
        raise InvalidArgument(f"log.format {config.format!r} is not a format", remedy="use json or text")
    out = stream or sys.stderr
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(_Redacting())
    sys.excepthook = _print_crash

    def add_component(_logger: object, _method: str, event: MutableMapping[str, object]) -> MutableMapping[str, object]:
        event.setdefault("component", component)
        return event

    final: list[Any] = (
        [structlog.processors.JSONRenderer()]
        if config.format == "json"
        else [spell_out, structlog.dev.ConsoleRenderer(colors=out.isatty())]
    )
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            add_call,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            add_component,
            add_trace,
            structlog.processors.format_exc_info,  # before redaction: an error may quote a secret
            redact,
            *final,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(_LEVELS[config.level]),
        logger_factory=lambda *_: _SafePrinter(out),
        cache_logger_on_first_use=False,
    )
