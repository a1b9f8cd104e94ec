"""Records an invocation as an OpenTelemetry span, the parent of its API calls.

OpenTelemetry is imported only if the environment names a trace collector.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from opentelemetry.trace import Span

_OURS: Final = "CLOUDLESS_TRACING_OTLP_ENDPOINT"
_STANDARD: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
_SEND_TIMEOUT_S: Final = 0.75  # nobody waits for a collector at the end of each command


class Trace:
    """`traceparent` goes along with each call; it is empty where this run is not to be traced."""

    def __init__(self, span: Span, traceparent: str, end: Callable[[], None]) -> None:
        self.traceparent = traceparent
        self._span = span
        self._end = end

    @property
    def id(self) -> str:
        """What to look for in Jaeger."""
        return self.traceparent.split("-")[1] if self.traceparent else ""

    def end(self, exit_code: int) -> None:
        """Sends the span, for a moment at most."""
        self._span.set_attribute("exit_code", exit_code)
        self._end()


def begin(command: str, environment: Mapping[str, str], *, warn: Callable[[str], None], verbose: bool) -> Trace | None:
    """None: there is no collector. `warn` is told when it takes nothing; where only a standard variable names it, which
    may be meant for others, `verbose` has to ask for that. Raises FailedPrecondition (TracingUnavailable), and
    InvalidArgument for a bad setting."""
    if not any(environment.get(name) for name in (_OURS, *_STANDARD)):
        return None
    try:
        from opentelemetry import trace

        from cloudless.observe import exporting, tracing
    except ImportError:
        if not environment.get(_OURS):
            return None
        raise FailedPrecondition(
            f"{_OURS} is set, but OpenTelemetry is not installed",
            reason="TracingUnavailable",
            remedy="install cloudless[tracing], or unset it",
        ) from None
    from cloudless.config import CtlConfig, from_environment

    def tell(endpoint: str, cause: str) -> None:
        if cause and (verbose or environment.get(_OURS)):
            warn(f"warning: the trace was not sent to {endpoint}: {cause}")

    config = from_environment(CtlConfig, environment).tracing
    stop = exporting.configure(config, "cloudlessctl", environment, tell=tell, timeout_s=_SEND_TIMEOUT_S)
    if not tracing.on():
        return None
    around = tracing.span(trace.get_tracer("cloudless.ctl"), command)
    span = around.__enter__()

    def end() -> None:
        around.__exit__(None, None, None)
        stop()

    return Trace(span, tracing.traceparent(), end)
