"""Defines the agent's settings for sending replica output to the log archive, Loki or an OTLP collector."""

import dataclasses
from pathlib import Path

from cloudless.config import kinds
from cloudless.config.fields import setting


@dataclasses.dataclass(frozen=True)
class LogShippingConfig:
    loki_url: str = setting(
        "",
        "Loki that gets the output of this node's replicas, such as http://HOST:3100; without a path, "
        "/loki/api/v1/push is used. Empty: off.",
        kinds.OPTIONAL_PUSH_URL,
    )
    loki_headers_file: Path = setting(
        Path(), "File with one `Name: value` per line for Loki, such as Authorization or X-Scope-OrgID.", kinds.FILE
    )
    otlp_url: str = setting(
        "",
        "OTLP/HTTP collector that gets the output of this node's replicas, such as http://HOST:4318; without a path, "
        "/v1/logs is used. Empty: off.",
        kinds.OPTIONAL_PUSH_URL,
    )
    otlp_headers_file: Path = setting(Path(), "File with one `Name: value` per line for the collector.", kinds.FILE)
    ca_file: Path = setting(Path(), "Additional CA certificates (PEM) for those two addresses.", kinds.FILE)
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
