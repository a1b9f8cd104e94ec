"""Sets each call's request id, log context and span, and records metrics and failures, as the outermost interceptor."""

import asyncio
import logging
import random
import re
import secrets
import time
from typing import Any

import structlog
from opentelemetry import trace

from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.failures import answered
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.errors import InvalidArgument
from cloudless.identity.channel import REQUEST_AGE_METADATA, REQUEST_ID_METADATA
from cloudless.observe import tracing
from cloudless.observe.counters import LoopCounter
from cloudless.observe.histograms import LoopHistogram

valid_request_id = re.compile(r"[!-~]{1,128}").fullmatch  # printable ASCII characters without spaces
_AGE_LENGTH_MAX = 15

REQUESTS = LoopCounter("cloudless_grpc_requests_total", "gRPC calls that ended.", ["method", "code"])
DURATION = LoopHistogram(
    "cloudless_grpc_request_duration_seconds",
    "Time from the first byte of a unary gRPC call to its answer.",
    ["method"],
    buckets=(0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30),
)

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.rpc")

# Statuses that matter to the operator. Other statuses concern only the caller, and are logged at debug level.
_SERVER_FAULTS = frozenset({"INTERNAL", "UNKNOWN", "DATA_LOSS", "UNAVAILABLE"})
_REFUSALS = frozenset({"UNAUTHENTICATED", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED"})
_LOGGED_ONCE = frozenset({"ShuttingDown", "TooManyCalls"})  # logged once by the refusing component, not per call


def _read_request_id(call: Call, at_s: float) -> None:
    """Reads the caller's request id and request age. Raises InvalidArgument if either is malformed."""
    given, age = call.metadata.get(REQUEST_ID_METADATA), call.metadata.get(REQUEST_AGE_METADATA)
    if given is not None:
        if not isinstance(given, str) or not valid_request_id(given):
            raise InvalidArgument(
                f"metadata {REQUEST_ID_METADATA} must be 1 to 128 printable characters without spaces",
                reason="BadRequestId",
            )
        call.request_id = given
    if age is not None:
        text = str(age)
        if not (text.isascii() and text.isdigit() and len(text) <= _AGE_LENGTH_MAX):
            raise InvalidArgument(
                f"metadata {REQUEST_AGE_METADATA} must be a number of milliseconds",
                reason="BadRequestAge",
                remedy="give the time since the request was first sent",
            )
        if given is not None and int(text):
            call.sent_s = at_s - int(text) / 1000


class Observation:
    """Gives the call a request id and reports its outcome. It uses the caller's id if that is well-formed. Otherwise
    the id is random, so that even the refusal of a bad id can be found in the log."""

    def __init__(self) -> None:
        # Ids must be unique, not secret. Asking the operating system for each would cost ten times as much.
        self._random = random.Random(secrets.randbits(256))  # noqa: S311
        self._log = log.bind()  # bound once, so that unlogged calls cost nothing
        self._logs_all = self._log.is_enabled_for(logging.DEBUG)

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that sets the request id, traces, handles errors and records the call's metrics."""
        durations = None if method.streaming else DURATION.series(method.name)

        async def observe(call: Call, request: Any) -> Any:
            started = time.perf_counter()
            call.request_id = f"{self._random.getrandbits(96):024x}"
            try:
                if call.metadata:
                    _read_request_id(call, started)
                if tracing.on():
                    return await self._traced(call, request, proceed)
                return await proceed(call, request)  # even a no-op span has a cost
            except asyncio.CancelledError:
                call.code = "CANCELLED"
                raise
            except Exception as error:
                if not answered(call, error):
                    raise
            except BaseException:
                call.code = "UNKNOWN"
                raise
            finally:
                seconds = time.perf_counter() - started
                REQUESTS.inc(method.name, call.code)
                if durations is not None:
                    durations.observe(seconds, call.exemplar)
                if call.code != "OK" or self._logs_all:
                    self._log_outcome(call, seconds)

        return observe

    async def _traced(self, call: Call, request: Any, proceed: Proceed) -> Any:
        """Runs the call in a span, as a child of the caller's span, if any. A stream never starts a trace: an agent's
        stream lasts for weeks and carries many unrelated operations."""
        parent = call.metadata.get(tracing.TRACEPARENT)
        if parent is None and call.streaming:
            return await proceed(call, request)
        name = call.method.lstrip("/")
        with tracing.span(tracer, name, parent=parent, kind=trace.SpanKind.SERVER) as span:
            call.exemplar = tracing.exemplar(span)
            try:
                return await proceed(call, request)
            except asyncio.CancelledError:
                call.code = "CANCELLED"
                raise
            except Exception as error:
                if not answered(call, error):
                    raise
            finally:
                if span.is_recording():
                    span.set_attributes({"rpc.grpc.status": call.code, "request_id": call.request_id})

    def _log_outcome(self, call: Call, seconds: float) -> None:
        """Logs a server fault as a warning, a refusal as info, and any other outcome as debug."""
        caller = call.principal.actor if call.principal else ""
        if call.code in _SERVER_FAULTS and call.reason not in _LOGGED_ONCE:
            self._log.warning(
                "rpc.failed", code=call.code, reason=call.reason, caller=caller, duration_ms=round(seconds * 1000, 1)
            )
        elif call.code in _REFUSALS:
            self._log.info("rpc.refused", code=call.code, reason=call.reason, caller=caller)
        else:
            self._log.debug("rpc.finished", code=call.code, caller=caller, duration_ms=round(seconds * 1000, 1))
