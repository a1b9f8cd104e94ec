"""Creates spans and propagates trace context.

A trace begins with an RPC or with background work of a coordinator or agent, if `TracingConfig` samples it. All
resulting work follows that sampling decision. Other machines follow it too, and receive the `traceparent` (W3C
Trace Context) in RPC metadata, a log entry or an assignment.

Tracing is off unless `exporting.configure` finds an endpoint. While it is off, `span` costs one variable lookup and the
SDK is not imported. Spans hold names, ids and numbers, but never manifest contents or error messages, which may quote
them.
"""

import asyncio
import random
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from types import TracebackType
from typing import Final

from opentelemetry import trace
from opentelemetry.context import Context, attach, detach, get_current
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from cloudless.errors import CloudlessError

Attributes = Mapping[str, str | int]

TRACEPARENT: Final = "traceparent"

_W3C = TraceContextTextMapPropagator()
_NO_SPAN = nullcontext(trace.INVALID_SPAN)
# Placeholder for a span in an unsampled trace, so that its children are not sampled either.
_UNTRACED = trace.set_span_in_context(trace.NonRecordingSpan(trace.SpanContext(1, 1, is_remote=False)), Context())

_on = False


class Sampler:
    """Samples the traces that start in this process: a `ratio` of them, and none while the span rate exceeds
    `spans_per_s` (0: no limit). Traces that started elsewhere always continue, and count towards the rate. Any thread
    may call it; the counts need not be exact."""

    def __init__(
        self,
        ratio: float = 1.0,
        spans_per_s: int = 0,
        *,
        seconds: Callable[[], float] = time.monotonic,
        draw: Callable[[], float] = random.random,
    ) -> None:
        self._ratio = ratio
        self._spans_per_s = spans_per_s
        self._seconds = seconds
        self._draw = draw
        self._left = float(spans_per_s)  # token bucket of one second; negative if a trace overdrew it
        self._at_s = seconds()

    def wanted(self) -> bool:
        """Returns whether to sample: by a random draw against the ratio, and within the rate limit."""
        if self._draw() >= self._ratio:
            return False
        if not self._spans_per_s:
            return True
        now_s = self._seconds()
        self._left = min(self._left + (now_s - self._at_s) * self._spans_per_s, float(self._spans_per_s))
        self._at_s = now_s
        return self._left >= 1

    def count(self) -> None:
        self._left -= 1


_sampler = Sampler()


def switch(beginnings: Sampler | None) -> None:
    """Enables tracing with this sampler, or disables it for None."""
    global _on, _sampler
    _on, _sampler = beginnings is not None, beginnings or _sampler


def on() -> bool:
    return _on


def span(
    tracer: trace.Tracer,
    name: str,
    attributes: Attributes | None = None,
    *,
    parent: str | None = None,
    kind: trace.SpanKind = trace.SpanKind.INTERNAL,
    took_s: float = 0.0,
) -> AbstractContextManager[trace.Span]:
    """Returns a context manager for a span that covers the block and starts `took_s` before it.

    `parent` is the traceparent of its cause. None uses the current span, or starts a new trace if it is sampled. Empty
    means that the cause is untraced, so this span is untraced too.
    """
    if not _on:
        return _NO_SPAN
    context = None
    if parent is not None:
        context = _parent_context(parent)
        if context is None:
            return _Attached(_UNTRACED)
    elif get_current() is _UNTRACED:  # most calls under load; finding the current span costs several times as much
        return _NO_SPAN
    elif not (around := trace.get_current_span().get_span_context()).trace_flags.sampled:
        if around.is_valid:
            return _NO_SPAN
        if not _sampler.wanted():
            return _Attached(_UNTRACED)
    _sampler.count()
    return _ActiveSpan(tracer.start_span(name, context, kind, attributes, start_time=_start_time_ns(took_s)))


def begin(tracer: trace.Tracer, name: str, attributes: Attributes | None = None, *, parent: str) -> trace.Span | None:
    """Starts a span without making it current; children refer to it by `traceparent`. The caller must `end` it. Returns
    None if `parent` is untraced."""
    context = _parent_context(parent) if _on else None
    if context is None:
        return None
    _sampler.count()
    return tracer.start_span(name, context, attributes=attributes)


def apart() -> AbstractContextManager[object]:
    """Detaches the block from the current span, for starting tasks that outlive it."""
    return _Attached(Context()) if _on else _NO_SPAN


def traceparent(of: trace.Span | None = None) -> str:
    """Returns the W3C traceparent of a span (by default the current one); empty if it is not sampled."""
    if not _on or (of is None and get_current() is _UNTRACED):
        return ""
    context = (of or trace.get_current_span()).get_span_context()
    if not context.trace_flags.sampled:
        return ""
    return f"00-{context.trace_id:032x}-{context.span_id:016x}-01"


def exemplar(of: trace.Span | None = None) -> dict[str, str] | None:
    """Returns a histogram exemplar for the trace of a span (by default the current one); None if it is not sampled."""
    if not _on or of is trace.INVALID_SPAN:
        return None
    context = (of or trace.get_current_span()).get_span_context()
    return {"trace_id": f"{context.trace_id:032x}"} if context.trace_flags.sampled else None


def _parent_context(parent: str) -> Context | None:
    """Returns the context for a child of `parent`; None if `parent` is empty, invalid or not sampled."""
    if not parent:
        return None
    context = _W3C.extract({TRACEPARENT: parent}, Context())
    return context if trace.get_current_span(context).get_span_context().trace_flags.sampled else None


def _start_time_ns(took_s: float) -> int | None:
    return time.time_ns() - int(took_s * 1e9) if took_s else None


class _ActiveSpan:
    __slots__ = ("_span", "_token")

    def __init__(self, span: trace.Span) -> None:
        self._span = span

    def __enter__(self) -> trace.Span:
        self._token = attach(trace.set_span_in_context(self._span))
        return self._span

    def __exit__(self, _: type[BaseException] | None, error: BaseException | None, __: TracebackType | None) -> None:
        """Detaches and ends the span, with an error status for any exception except cancellation."""
        detach(self._token)
        if error is not None and not isinstance(error, asyncio.CancelledError):  # cancellation is not a failure
            reason = error.reason if isinstance(error, CloudlessError) else type(error).__name__
            self._span.set_status(trace.StatusCode.ERROR, reason)
        self._span.end()


class _Attached:
    __slots__ = ("_context", "_token")

    def __init__(self, context: Context) -> None:
        self._context = context

    def __enter__(self) -> trace.Span:
        """Makes the stored trace context current, and returns the invalid span."""
        self._token = attach(self._context)
        return trace.INVALID_SPAN

    def __exit__(self, *_: object) -> None:
        detach(self._token)
