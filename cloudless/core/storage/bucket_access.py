"""Defines the names by which buckets are reached, and validates a workload's `spec.bucket`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.spec import WorkloadSpec, all_containers
from cloudless.core.violations import Violation

GATEWAY_LABEL: Final = "storage.cloudless.io/gateway"
LOG_ARCHIVE: Final = ("cloudless-system", "cloudless-logs")  # the namespace and the name of its bucket
REGION: Final = "us-east-1"  # gateways accept any region; every client knows this one
REPLICA_KEY_PREFIX: Final = "CLR-"  # followed by the replica's id
STEP_KEY_PREFIX: Final = "CLS-"  # followed by the replica's id; for storing a workflow step's logs and files
SNAPSHOT_KEY_PREFIX: Final = "CLB-"  # followed by the name of the bucket that a node takes a snapshot of
CLI_KEY_NAME: Final = "cloudlessctl"  # of the stored key with which that program reads, writes and restores objects
# Gateways name these for requests without a signature. They have no secret.
ANONYMOUS_KEY: Final = "(anonymous)"
SITE_KEY: Final = "(site)"  # through an ingress that serves the bucket as a site
UNSIGNED_KEYS: Final = (ANONYMOUS_KEY, SITE_KEY)

_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*")
_ADDRESS: Final = re.compile(r"[0-9]+(\.[0-9]+){3}")
_INTERNAL: Final = re.compile(r"volume-[0-9a-f]{32}")
# SDKs take names with these parts for access points and other kinds of bucket.
_RESERVED_PREFIXES: Final = ("xn--", "sthree-")
_RESERVED_SUFFIXES: Final = ("-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3")


def is_internal(name: str) -> bool:
    """Returns whether the name is reserved for a bucket that holds the snapshots of a volume."""
    return _INTERNAL.fullmatch(name) is not None


def validate_bucket_name(name: str, path: str) -> Iterator[Violation]:
    """Checks a bucket name against the rules of Amazon S3, and against the names reserved for volume snapshots."""
    if not 3 <= len(name) <= 63 or not _NAME.fullmatch(name) or _ADDRESS.fullmatch(name):
        yield Violation(
            path,
            f"{name[:80]!r} is not a valid bucket name" if name else "a name is required",
            "use 3 to 63 lower-case letters, digits, hyphens and dots, with a letter or digit at each end and beside "
            "each dot; not an IP address",
        )
    elif name.startswith(_RESERVED_PREFIXES) or name.endswith(_RESERVED_SUFFIXES):
        parts = f"start with {', '.join(_RESERVED_PREFIXES)} or end in {', '.join(_RESERVED_SUFFIXES)}"
        yield Violation(path, f"the name {name!r} is reserved", f"a name must not {parts}")
    elif is_internal(name):
        yield Violation(path, f"the name {name!r} is reserved for volume snapshots")


def bucket_use_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    if spec.bucket is not None:
        yield from validate_bucket_name(spec.bucket.name, "spec.bucket.name")
        if any(container.module for container in all_containers(spec)):
            yield Violation("spec.bucket", "a Wasm module cannot open connections to a bucket", "remove it")
