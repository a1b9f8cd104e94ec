"""Exports spans in batches from a background thread to an OpenTelemetry collector over gRPC.

This is the only module that imports the SDK, and only when an endpoint is set. Callers never wait for the collector:
while it is unreachable, spans are dropped, which is logged once. The standard variables apply in addition to
`TracingConfig`: OTEL_EXPORTER_OTLP_* for headers, certificates and timeout, OTEL_BSP_* for batches, OTEL_SERVICE_NAME,
OTEL_RESOURCE_ATTRIBUTES and OTEL_SDK_DISABLED.
"""

import logging
import threading
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

import structlog
from opentelemetry import trace

from cloudless import __version__
from cloudless.config import TracingConfig
from cloudless.errors import FailedPrecondition
from cloudless.host import extras
from cloudless.observe import tracing

if TYPE_CHECKING:
    from opentelemetry.sdk.trace.export import SpanExporter

FLUSH_S: Final = 2.0

_ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
_PROTOCOLS: Final = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")

log = structlog.get_logger(__name__)

Tell = Callable[[str, str], None]  # (endpoint, cause of the failure; empty once it has recovered)


def endpoint_of(config: TracingConfig, environment: Mapping[str, str]) -> str:
    """Returns the OTLP endpoint, or "" if tracing is off. A standard endpoint variable is ignored unless its protocol
    is gRPC."""
    if environment.get("OTEL_SDK_DISABLED", "").lower() == "true":
        return ""
    if config.otlp_endpoint:
        return config.otlp_endpoint
    protocol = next((environment[name] for name in _PROTOCOLS if environment.get(name)), "grpc")
    return next((environment[name] for name in _ENDPOINTS if environment.get(name)), "") if protocol == "grpc" else ""


def _log_change(endpoint: str, cause: str) -> None:
    """Logs that spans are being dropped because of `cause`, or that export works again if it is ""."""
    if cause:
        log.warning("tracing.dropping_spans", endpoint=endpoint, cause=cause, remedy="start the collector")
    else:
        log.info("tracing.exporting_again", endpoint=endpoint)


def configure(
    config: TracingConfig,
    service: str,
    environment: Mapping[str, str],
    *,
    instance: str = "",
    tell: Tell = _log_change,
    timeout_s: float | None = None,
) -> Callable[[], None]:
    """Exports this process's spans to the collector from the settings or the environment, if there is one.

    Returns a function that flushes for at most `FLUSH_S` and stops the export. `instance` distinguishes this process
    from others of the service. `tell` is called from another thread. `timeout_s` limits each batch, including retries
    (None: the standard ten seconds).

    Raises FailedPrecondition if `tracing.otlp_endpoint` is set and the SDK is not installed.
    """
    endpoint = endpoint_of(config, environment)
    sampler = tracing.Sampler(config.sample_ratio, config.spans_per_s)
    if not endpoint:
        if not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider):
            tracing.switch(sampler)  # the launcher has already configured a provider
        return lambda: None
    try:
        from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
        from opentelemetry.sdk.resources import Resource
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import BatchSpanProcessor
    except ImportError:
        if not config.otlp_endpoint:
            return lambda: None
        raise FailedPrecondition(
            "tracing.otlp_endpoint is set, but the OpenTelemetry SDK is not installed",
            reason="TracingUnavailable",
            remedy=f"run: {extras.install_command('tracing')}",
        ) from None
    attributes = {"service.version": __version__, "service.instance.id": instance}
    if not environment.get("OTEL_SERVICE_NAME"):
        attributes["service.name"] = service
    # Sampling happens before a span is created, in `tracing.Sampler`.
    provider = TracerProvider(
        resource=Resource.create({name: value for name, value in attributes.items() if value}),
        shutdown_on_exit=False,
    )
    exporter = OTLPSpanExporter(endpoint=endpoint, timeout=timeout_s)
    provider.add_span_processor(BatchSpanProcessor(_with_outage_reports(exporter, endpoint, tell)))
    trace.set_tracer_provider(provider)
    tracing.switch(sampler)

    def stop() -> None:
        """Turns tracing off, and flushes the remaining spans for a limited time."""
        tracing.switch(None)
        flushing = threading.Thread(target=provider.shutdown, name="traces-flush", daemon=True)
        flushing.start()
        flushing.join(FLUSH_S)
        if flushing.is_alive():
            exporter.shutdown()  # aborts the export in progress

    return stop


def _with_outage_reports(exporter: SpanExporter, endpoint: str, tell: Tell) -> SpanExporter:
    """Wraps the exporter to report only the start and the end of an outage, not each failed batch."""
    from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult

    handler = _LastMessage.install()

    class OutageReporter(SpanExporter):
        failing = False

        def export(self, spans: Any) -> SpanExportResult:
            """Exports the spans, and reports when exporting begins to fail or recovers."""
            result = exporter.export(spans)
            failing = result is not SpanExportResult.SUCCESS
            if failing != self.failing:
                self.failing = failing
                tell(endpoint, handler.last if failing else "")
            return result

        def shutdown(self) -> None:
            exporter.shutdown()

    return OutageReporter()


class _LastMessage(logging.Handler):
    """Keeps only the library's last log message. Its lines would otherwise be mixed into the JSON log, one per batch
    and, with a full queue, one per span."""

    last = "the collector does not accept spans"

    @classmethod
    def install(cls) -> _LastMessage:
        """Makes a new instance the only handler of OpenTelemetry's logger, and returns it."""
        handler = cls(logging.WARNING)
        library = logging.getLogger("opentelemetry")
        library.handlers, library.propagate = [handler], False
        return handler

    def emit(self, record: logging.LogRecord) -> None:
        """Remembers the record's message if it comes from an OpenTelemetry exporter."""
        if record.name.startswith("opentelemetry.exporter"):
            self.last = record.getMessage()
