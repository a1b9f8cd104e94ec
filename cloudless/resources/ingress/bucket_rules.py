"""Validates the rules whose backend is a bucket."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.storage.bucket_access import validate_bucket_name
from cloudless.core.violations import Violation
from cloudless.resources.ingress.buckets import ALL, S3, SITE, IngressBucket
from cloudless.resources.ingress.model import IngressRule, IngressSpec


def validate_bucket(bucket: IngressBucket, at: str) -> Iterator[Violation]:
    if bucket.mode not in ("", S3, SITE):
        yield Violation(f"{at}.mode", f"{bucket.mode[:40]!r} is not a mode", f"use {S3} or {SITE}")
    if bucket.name != ALL or bucket.mode == SITE:
        yield from validate_bucket_name(bucket.name, f"{at}.name")


def validate_bucket_rule(spec: IngressSpec, rule: IngressRule, at: str) -> Iterator[Violation]:
    assert rule.bucket is not None
    yield from validate_bucket(rule.bucket, f"{at}.bucket")
    if rule.service or rule.port or rule.protocol:
        yield Violation(at, "a rule with a bucket has no service, port or protocol", "remove them, or the bucket")
    if rule.bucket.mode == SITE:
        return
    if rule.strip_prefix or rule.path.strip("/") not in ("", rule.bucket.name):
        remedy = f"use the path / or /BUCKET without stripPrefix, or `mode: {SITE}` to serve files"
        yield Violation(at, "S3 clients sign the path, which starts with the bucket's name", remedy)
    if spec.basic_auth is not None:
        remedy = f"remove basicAuth, or use `mode: {SITE}`"
        yield Violation(at, "S3 and basic authentication both need the header Authorization", remedy)
