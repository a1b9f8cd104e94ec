"""Defines the metrics of the S3 gateway. No label names a bucket or a key."""

from prometheus_client import Gauge, Histogram

from cloudless.observe.counters import LoopCounter

REQUESTS = LoopCounter("cloudless_s3_requests_total", "S3 requests, by operation and status.", ["operation", "status"])
REQUEST_SECONDS = Histogram(
    "cloudless_s3_request_duration_seconds",
    "Duration of S3 requests, including their bodies.",
    ["operation"],
    buckets=(0.002, 0.01, 0.05, 0.25, 1, 5, 30, 120),
)
BYTES = LoopCounter(
    "cloudless_s3_bytes_total", "Bytes of S3 request and response bodies.", ["direction"], zeros=("received", "sent")
)
CONNECTIONS = Gauge("cloudless_s3_connections", "Open connections of S3 clients.")
