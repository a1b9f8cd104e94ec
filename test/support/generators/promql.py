"""Builds the queries that many panels share."""

from typing import Final

RATE: Final = "[$__rate_interval]"
_EARLIER: Final = "offset $__rate_interval"


def per_second(series: str) -> str:
    """Returns a query like `rate` that also counts the first events of a series. A labelled series appears with the
    value 1, in which `rate` sees no increase. It counts as new only if its process was scraped before without it."""
    new = f"{series} unless last_over_time({series}{RATE} {_EARLIER})"
    seconds = f"timestamp(up) - timestamp(up {_EARLIER}) and up {_EARLIER} == 1"
    return f"({new}) / on (job, instance) group_left () ({seconds}) or rate({series}{RATE})"


def quantiles(metric: str, *by: str, where: str = "", shares: tuple[float, ...] = (0.5, 0.99)) -> dict[str, str]:
    """Returns the queries for a histogram's quantiles, by legend."""
    buckets = f"sum by ({', '.join((*by, 'le'))}) ({per_second(f'{metric}_bucket{where}')})"
    return {f"{_legend(*by)} p{share * 100:g}".strip(): f"histogram_quantile({share}, {buckets})" for share in shares}


def rates(metric: str, *by: str, where: str = "") -> dict[str, str]:
    """Returns the query for a counter's per-second rates, by legend."""
    return {_legend(*by): f"sum by ({', '.join(by)}) ({per_second(metric + where)})"}


def _legend(*labels: str) -> str:
    """Returns a Grafana legend format with a `{{label}}` placeholder for each label."""
    return " ".join(f"{{{{{label}}}}}" for label in labels)
