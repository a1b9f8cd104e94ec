"""The queries that many panels share."""

from __future__ import annotations

from typing import Final

RATE: Final = "[$__rate_interval]"


def quantiles(metric: str, *by: str, where: str = "", shares: tuple[float, ...] = (0.5, 0.99)) -> dict[str, str]:
    """Quantiles of a histogram by legend."""
    buckets = f"sum by ({', '.join((*by, 'le'))}) (rate({metric}_bucket{where}{RATE}))"
    return {f"{_legend(*by)} p{share * 100:g}".strip(): f"histogram_quantile({share}, {buckets})" for share in shares}


def rates(metric: str, *by: str, where: str = "") -> dict[str, str]:
    """Per-second rates of a counter, by legend."""
    return {_legend(*by): f"sum by ({', '.join(by)}) (rate({metric}{where}{RATE}))"}


def _legend(*labels: str) -> str:
    return " ".join(f"{{{{{label}}}}}" for label in labels)
