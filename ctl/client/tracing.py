"""Records an invocation as an OpenTelemetry span, the parent of its API calls.

OpenTelemetry is imported only if the environment names a trace collector.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from opentelemetry.trace import Span

_OURS: Final = "CLOUDLESS_TRACING_OTLP_ENDPOINT"
_STANDARD: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
_SEND_TIMEOUT_S: Final = 0.75  # short, so that a slow collector does not delay each command


class Trace:
    """Holds an invocation's span. `traceparent` is sent with each call; it is empty if the invocation is not
    sampled."""

    def __init__(self, span: Span, traceparent: str, end: Callable[[], None]) -> None:
        self.traceparent = traceparent
        self._span = span
        self._end = end

    @property
    def id(self) -> str:
        """Returns the trace id, for searching in Jaeger."""
        return self.traceparent.split("-")[1] if self.traceparent else ""

    def end(self, exit_code: int) -> None:
        """Ends the span and exports it, with a short timeout."""
        self._span.set_attribute("exit_code", exit_code)
        self._end()


def begin(command: str, environment: Mapping[str, str], *, warn: Callable[[str], None], verbose: bool) -> Trace | None:
    """Starts the invocation's trace; returns None if no collector is configured. Export failures go to `warn`. If only
    a standard variable names the collector, which may be meant for other programs, they do so only with `verbose`.
    Raises FailedPrecondition (TracingUnavailable), and InvalidArgument for a bad setting."""
    if not any(environment.get(name) for name in (_OURS, *_STANDARD)):
        return None
    try:
        from opentelemetry import trace

        from cloudless.observe import exporting, tracing
    except ImportError:
        if not environment.get(_OURS):
            return None
        from cloudless.host import extras

        raise FailedPrecondition(
            f"{_OURS} is set, but OpenTelemetry is not installed",
            reason="TracingUnavailable",
            remedy=f"unset it, or run: {extras.install_command('tracing')}",
        ) from None
    from cloudless.config import CtlConfig, from_environment

    def tell(endpoint: str, cause: str) -> None:
        """Warns that the trace was not sent, if verbose or if tracing was requested explicitly."""
        if cause and (verbose or environment.get(_OURS)):
            warn(f"warning: the trace was not sent to {endpoint}: {cause}")

    config = from_environment(CtlConfig, environment).tracing
    stop = exporting.configure(config, "cloudlessctl", environment, tell=tell, timeout_s=_SEND_TIMEOUT_S)
    if not tracing.on():
        return None
    around = tracing.span(trace.get_tracer("cloudless.ctl"), command)
    span = around.__enter__()

    def end() -> None:
        """Ends the invocation's span and stops the tracing."""
        around.__exit__(None, None, None)
        stop()

    return Trace(span, tracing.traceparent(), end)
