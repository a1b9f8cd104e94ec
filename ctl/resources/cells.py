"""Formats labels and quantities for table cells."""

from typing import Any

from cloudless.core.syntax import quantity


def labels(pairs: Any) -> str:
    """Formats labels as in `tier=web,spot`: a label without a value is its key alone."""
    return ",".join(f"{key}={value}" if value else key for key, value in sorted(pairs.items()))


def rough_cpu(millis: int) -> str:
    """Formats CPUs to about three digits: `250m`, `1.24`, `16`."""
    return quantity.format_cpu(millis) if millis < 1000 else f"{millis / 1000:.2f}".rstrip("0").rstrip(".")


def rough_bytes(count: int) -> str:
    """Formats a size to about three digits: `1.5Gi`, `64Mi`."""
    value, unit = float(count), ""
    for unit in ("", "Ki", "Mi", "Gi", "Ti"):
        if value < 1024 or unit == "Ti":
            break
        value /= 1024
    return f"{value:.0f}{unit}" if value >= 100 or value == int(value) else f"{value:.1f}{unit}"
