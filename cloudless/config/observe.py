"""Defines the logging, metrics and tracing settings of all programs. `cloudlessctl` has no other settings."""

import dataclasses

from cloudless.config import kinds
from cloudless.config.fields import setting


@dataclasses.dataclass(frozen=True)
class LogConfig:
    level: str = setting(
        "info",
        "Minimum severity to log: debug, info, warning or error.",
        kinds.one_of("debug", "info", "warning", "error"),
    )
    format: str = setting("json", "json (one object per line) or text (human-readable).", kinds.one_of("json", "text"))


@dataclasses.dataclass(frozen=True)
class MetricsConfig:
    listen: str = setting(
        "127.0.0.1:9090",
        "Listen address of /metrics and /healthz (plain HTTP, loopback by default); empty: off.",
        kinds.OPTIONAL_LISTENER,
    )


@dataclasses.dataclass(frozen=True)
class TracingConfig:
    otlp_endpoint: str = setting(
        "",
        "OTLP/gRPC collector that spans are sent to, http://HOST:4317 or https://; empty: tracing is off.",
        kinds.OPTIONAL_ORIGIN,
    )
    sample_ratio: float = setting(1.0, "Fraction of the traces started here that are sampled, 0 to 1.", kinds.SHARE)
    spans_per_s: int = setting(
        20, "Spans per second above which this process starts no new traces, to limit overhead; 0: no limit."
    )


@dataclasses.dataclass(frozen=True)
class CtlConfig:
    """Settings of `cloudlessctl` that have no flag."""

    tracing: TracingConfig = TracingConfig()
