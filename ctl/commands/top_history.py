"""Implements `top --since`, which fetches a usage history and shows it."""

from collections.abc import Sequence
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import usage_pb2 as pb
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output import formats, usage_history
from cloudless.ctl.output.usage_history import Metric
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu

_INCOMPLETE: Final = 1
_SINCE_MS_MAX: Final = 30 * 86_400_000
_BARS_SIDE_BY_SIDE: Final = 24
_BARS: Final = 60
_POINTS_MAX: Final = 1000


def _bytes(value: float) -> str:
    return rough_bytes(round(value))


def _format_request_rate(per_s: float) -> str:
    return f"{per_s * 60:.2g}/min" if per_s < 1 else f"{per_s:.1f}/s"


_METRICS: Final = (
    Metric(
        "cpu", "cpu_millis", "cpu_peak_millis", lambda millis: "<1m" if 0 < millis < 1 else rough_cpu(round(millis))
    ),
    Metric("memory", "memory_bytes", "memory_peak_bytes", _bytes),
    Metric("disk", "disk_bytes", "disk_bytes", _bytes),
    Metric("received", "received_bytes_per_s", "received_bytes_per_s", lambda value: f"{_bytes(value)}/s"),
    Metric("sent", "sent_bytes_per_s", "sent_bytes_per_s", lambda value: f"{_bytes(value)}/s"),
    Metric("requests", "requests_per_s", "requests_per_s", _format_request_rate),
    Metric("errors", "errors_per_s", "errors_per_s", _format_request_rate),
)


def show(
    app: App,
    kind: str,
    names: Sequence[str],
    /,
    *,
    since: str,
    format: str,
    no_headers: bool,
    sort_by: str,
    all_namespaces: bool = False,
    **filters: str,
) -> int:
    """Fetches and prints the usage history, and returns the exit code. `filters` are fields of the request."""
    since_ms = _period_ms(since)
    drawn, detailed = format in ("table", "wide"), format == "wide" or len(names) == 1
    points = _POINTS_MAX if not drawn else _BARS if detailed else _BARS_SIDE_BY_SIDE
    fields: dict[str, Any] = {"names": names, "since_ms": since_ms, "points": points}
    if kind == "node":
        history = rpc.GetNodeUsageHistory(app.client, pb.GetNodeUsageHistoryRequest(**fields)).history
    else:
        fields |= {"kind": kind, "namespace": app.namespace, "all_namespaces": all_namespaces, **filters}
        history = rpc.GetUsageHistory(app.client, pb.GetUsageHistoryRequest(**fields)).history
    found = list(history.series)
    if field := {metric.title: metric.mean_field for metric in _METRICS}.get(sort_by):
        found.sort(key=lambda series: -(usage_history.mean(series, field) or 0))
    if not drawn:
        period = {"startMs": history.start_ms, "endMs": history.end_ms, "stepMs": history.step_ms}
        formats.show_data(
            app,
            format,
            found,
            single=False,
            data=lambda series: formats.plain(series) | period,
            name=lambda series: series.name,
        )
    elif found:
        rows = [(f"{series.namespace}/{series.name}" if all_namespaces else series.name, series) for series in found]
        if detailed:
            usage_history.show_rows(app, history, rows, _METRICS, show_header=not no_headers)
        else:
            usage_history.show_columns(app, history, rows, _METRICS[:2], show_header=not no_headers)
        if not no_headers:
            app.note(usage_history.legend(history))
    return _missing(app, history, kind, names, since=since, filters=filters)


def _period_ms(since: str) -> int:
    """Parses `--since` into milliseconds, which must be positive and at most 30 days."""
    try:
        since_ms = quantity.parse_age(since)
    except quantity.QuantityError as error:
        raise usage(f"--since: {error}") from None
    if not 0 < since_ms <= _SINCE_MS_MAX:
        raise usage(f"--since {since} is outside the history", "give at most 30d, and more than 0")
    return since_ms


def _missing(
    app: App, history: pb.UsageHistory, kind: str, names: Sequence[str], *, since: str, filters: dict[str, str]
) -> int:
    """Reports the names that have no history and the omitted series, and returns the exit status."""
    found = {series.name for series in history.series}
    absent = [f"{kind}/{name}" for name in names if name not in found]
    absent += [f"{key}/{name}" for key, name in filters.items() if name and not found]
    for name in absent:
        app.note(f"error: {name} has no usage in the last {since}")
    if absent:
        app.note("hint: check the name; only what runs for a full minute is measured, so a crash loop may not be")
    if not found and not absent:
        app.note(f"no {kind} was measured in the last {since}; usage is measured once a minute")
    if history.omitted:
        app.note(f"error: {history.omitted} more are not shown: name some, or choose a shorter period")
    return _INCOMPLETE if absent or history.omitted else 0
