"""Draws a usage history as sparklines."""

import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.ctl.app import App
from cloudless.ctl.output import table, times

if TYPE_CHECKING:
    from cloudless.api.v1 import usage_pb2

_BLOCKS: Final = "▁▂▃▄▅▆▇█"
_ASCII: Final = "_.-=+*%#"


class Metric(NamedTuple):
    title: str
    mean_field: str
    peak_field: str  # of a metric without stored peaks: `mean_field`
    write: Callable[[float], str]


def mean(series: usage_pb2.UsageSeries, field: str) -> float | None:
    """Returns the mean of a field over the minutes in which it was measured, or None if there are none."""
    points = [point for point in series.points if _field_or_none(point, field) is not None]
    minutes = sum(point.minutes for point in points)
    return sum(getattr(point, field) * point.minutes for point in points) / minutes if minutes else None


def show_columns(
    app: App,
    history: usage_pb2.UsageHistory,
    rows: Sequence[tuple[str, usage_pb2.UsageSeries]],
    metrics: Sequence[Metric],
    *,
    show_header: bool,
) -> None:
    """Prints a row for each named series, with the metrics side by side."""
    header = ["NAME", *(cell for metric in metrics for cell in (metric.title.upper(), "MEAN", "PEAK"))]
    cells = [[name, *(cell for metric in metrics for cell in _cells(history, series, metric))] for name, series in rows]
    table.show(app, header, cells, show_header=show_header)


def show_rows(
    app: App,
    history: usage_pb2.UsageHistory,
    rows: Sequence[tuple[str, usage_pb2.UsageSeries]],
    metrics: Sequence[Metric],
    *,
    show_header: bool,
) -> None:
    """Prints a row for each metric that a named series has."""
    cells = [
        [name, metric.title, *_cells(history, series, metric)]
        for name, series in rows
        for metric in metrics
        if mean(series, metric.mean_field) or metric.peak_field != metric.mean_field
    ]
    table.show(app, ["NAME", "METRIC", "HISTORY", "MEAN", "PEAK"], cells, show_header=show_header)


def legend(history: usage_pb2.UsageHistory) -> str:
    period = f"{times.instant(history.start_ms)} to {times.instant(history.end_ms)}"
    return f"{period}; each bar is the peak of {times.span(history.step_ms)}, and a blank was not measured"


def _cells(history: usage_pb2.UsageHistory, series: usage_pb2.UsageSeries, metric: Metric) -> list[str]:
    """Returns three cells: a sparkline scaled from zero to the series' own peak, the mean, and the peak."""
    peaks = {
        point.time_ms: value
        for point in series.points
        if (value := _field_or_none(point, metric.peak_field)) is not None
    }
    average = mean(series, metric.mean_field)
    if average is None:
        return ["", "-", "-"]
    highest = max(peaks.values())
    bars = _BLOCKS if "utf" in (sys.stdout.encoding or "").lower() else _ASCII
    line = "".join(
        bars[round(peaks[at_ms] / (highest or 1) * (len(bars) - 1))] if at_ms in peaks else " "
        for at_ms in range(history.start_ms, history.end_ms, history.step_ms)
    )
    return [line, metric.write(average), metric.write(highest)]


def _field_or_none(point: usage_pb2.UsagePoint, field: str) -> float | None:
    absent = point.DESCRIPTOR.fields_by_name[field].has_presence and not point.HasField(field)
    return None if absent else getattr(point, field)
