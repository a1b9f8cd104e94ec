"""Validates buckets. Tags and rules follow Amazon S3's documentation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.storage.bucket_access import validate_bucket_name as validate_bucket_name
from cloudless.core.violations import Violation
from cloudless.resources.bucket.model import (
    COLD,
    ENABLED,
    HOT,
    PUBLIC_ACCESS,
    SUSPENDED,
    BucketSpec,
    BucketTag,
    BucketWebsite,
    CorsRule,
    ExpiryRule,
)
from cloudless.resources.bucket.snapshots import snapshot_violations

REPLICATION_FACTOR_MAX: Final = 7
RULES_MAX: Final = 100  # of each sort
TAGS_MAX: Final = 50
RULE_TAGS_MAX: Final = 10  # as many as an object can have
RULES_BYTES_MAX: Final = 32 * 1024  # every coordinator holds all buckets in memory
AGE_MS_MAX: Final = 1000 * 365 * 86_400_000
METHODS: Final = ("GET", "PUT", "POST", "DELETE", "HEAD")

_HEADER: Final = re.compile(r"[0-9A-Za-z!#$%&'*+.^_`|~-]+")  # a token of RFC 9110
_ORIGIN: Final = re.compile(r"[!-~]+")


def validate_bucket(metadata: Metadata, spec: BucketSpec) -> Iterator[Violation]:
    yield from validate_bucket_name(metadata.name, "metadata.name")
    yield from validate_metadata(replace(metadata, name="checked"))
    yield from validate_bucket_spec(spec)


def validate_bucket_spec(spec: BucketSpec) -> Iterator[Violation]:
    if not 0 <= spec.replication_factor <= REPLICATION_FACTOR_MAX:
        message = f"{spec.replication_factor} is out of range"
        yield Violation("spec.replicationFactor", message, f"use 1 to {REPLICATION_FACTOR_MAX}")
    if spec.storage_class not in ("", HOT, COLD):
        yield Violation("spec.storageClass", f"{spec.storage_class[:40]!r} is unknown", f"use {HOT} or {COLD}")
    if spec.quota_bytes < 0:
        yield Violation("spec.quota", "must not be negative")
    if spec.versioning not in ("", ENABLED, SUSPENDED):
        yield Violation("spec.versioning", f"{spec.versioning[:40]!r} is unknown", f"use {ENABLED} or {SUSPENDED}")
    if spec.public_access not in ("", *PUBLIC_ACCESS):
        remedy = f"use one of {', '.join(PUBLIC_ACCESS)}"
        yield Violation("spec.publicAccess", f"{spec.public_access[:40]!r} is unknown", remedy)
    if spec.website is not None:
        yield from _website_violations(spec.website)
    if spec.snapshots is not None:
        yield from snapshot_violations(spec.snapshots)
    for field, rules in (("expiry", spec.expiry), ("cors", spec.cors)):
        if len(rules) > RULES_MAX:
            yield Violation(f"spec.{field}", f"{len(rules)} rules are too many", f"use at most {RULES_MAX}")
            return
    if (size := sum(len(text.encode(errors="replace")) + 8 for text in _texts(spec))) > RULES_BYTES_MAX:
        yield Violation("spec", f"the rules and tags take {size} bytes", f"use at most {RULES_BYTES_MAX}")
        return
    ids = [rule.id for rule in spec.expiry]
    for index, rule in enumerate(spec.expiry):
        yield from _expiry(rule, f"spec.expiry[{index}]")
        if rule.id and rule.id in ids[:index]:
            yield Violation(f"spec.expiry[{index}].id", f"{rule.id[:80]!r} is the id of an earlier rule")
    for index, cors in enumerate(spec.cors):
        yield from _cors(cors, f"spec.cors[{index}]")
    yield from _tags(spec.tags, "spec.tags", TAGS_MAX)


def _website_violations(website: BucketWebsite) -> Iterator[Violation]:
    yield from _length(website.index_page, "spec.website.indexPage", 255)
    yield from _length(website.error_page, "spec.website.errorPage", 255)
    if "/" in website.index_page:
        yield Violation("spec.website.indexPage", "must not contain /", "use a file name such as index.html")


def _texts(spec: BucketSpec) -> Iterator[str]:
    """Yields every text in the bucket's rules and tags, for their size limit."""
    for rule in spec.expiry:
        yield from (rule.id, rule.prefix, *(tag.key + tag.value for tag in rule.tags))
    for cors in spec.cors:
        yield from (cors.id, *cors.origins, *cors.methods, *cors.headers, *cors.expose_headers)
    yield from (tag.key + tag.value for tag in spec.tags)


def _expiry(rule: ExpiryRule, path: str) -> Iterator[Violation]:
    """Checks an expiry rule's id, prefix, tags and ages."""
    yield from _length(rule.id, f"{path}.id", 255)
    yield from _length(rule.prefix, f"{path}.prefix", 1024)
    yield from _tags(rule.tags, f"{path}.tags", RULE_TAGS_MAX)
    ages = {"after": rule.after_ms, "noncurrentAfter": rule.noncurrent_after_ms, "uploadsAfter": rule.uploads_after_ms}
    if not any(ages.values()):
        yield Violation(path, "the rule deletes nothing", "set after, noncurrentAfter or uploadsAfter")
    for key, age_ms in ages.items():
        if not 0 <= age_ms <= AGE_MS_MAX:
            yield Violation(f"{path}.{key}", "must be positive and at most 1,000 years")
    if rule.uploads_after_ms and rule.tags:
        yield Violation(f"{path}.uploadsAfter", "cannot be combined with tags", "give uploads a rule of their own")


def _cors(rule: CorsRule, path: str) -> Iterator[Violation]:
    """Checks a CORS rule's id, origins, methods, headers and maximum age."""
    yield from _length(rule.id, f"{path}.id", 255)
    if not rule.origins or not rule.methods:
        yield Violation(path, "needs at least one origin and one method")
    for method in rule.methods:
        if method not in METHODS:
            yield Violation(f"{path}.methods", f"{method[:40]!r} is not supported", f"use {', '.join(METHODS)}")
    for key, texts, pattern, wildcards in (
        ("origins", rule.origins, _ORIGIN, 1),
        ("headers", rule.headers, _HEADER, 1),
        ("exposeHeaders", rule.expose_headers, _HEADER, 0),
    ):
        for text in texts:
            if not pattern.fullmatch(text) or text.count("*") > wildcards:
                remedy = f"use ASCII without spaces, and {'at most one' if wildcards else 'no'} *"
                yield Violation(f"{path}.{key}", f"{text[:80]!r} is not valid", remedy)
    if rule.max_age_seconds < 0:
        yield Violation(f"{path}.maxAgeSeconds", "must not be negative")


def _tags(tags: Sequence[BucketTag], path: str, count_max: int) -> Iterator[Violation]:
    """Checks the number, keys and lengths of tags."""
    if len(tags) > count_max:
        yield Violation(path, f"{len(tags)} tags are too many", f"use at most {count_max}")
        return
    if len({tag.key for tag in tags}) < len(tags):
        yield Violation(path, "two tags have the same key")
    for index, tag in enumerate(tags):
        if not tag.key:
            yield Violation(f"{path}[{index}].key", "is required")
        yield from _length(tag.key, f"{path}[{index}].key", 128)
        yield from _length(tag.value, f"{path}[{index}].value", 256)


def _length(text: str, path: str, length_max: int) -> Iterator[Violation]:
    """Yields a violation if the text is longer than `length_max`."""
    if len(text) > length_max:
        yield Violation(path, f"has {len(text)} characters", f"use at most {length_max}")
