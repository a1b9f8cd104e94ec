"""The agent's settings for sending replica output to the log archive, to Loki or to an OTLP collector."""

from __future__ import annotations

import dataclasses

from cloudless.config import kinds
from cloudless.config.fields import setting


@dataclasses.dataclass(frozen=True)
class LogShippingConfig:
    rate_bytes: int = setting(
        64 * 2**10,
        "Output that is shipped per second and container, with bursts of 64 times as much (at most 16Mi). Beyond it, "
        "the newest lines are shipped and a notice replaces the others.",
        kinds.SIZE,
    )
    buffer_bytes: int = setting(
        64 * 2**20,
        "Disk space for compressed output while a destination is unreachable, per destination; beyond it, the oldest "
        "lines are dropped.",
        kinds.SIZE,
    )
