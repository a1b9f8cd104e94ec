"""Defines the replica annotations of a workload translated from Kubernetes, and the digest of its configuration.

The digest covers the values that the workload takes from ConfigMaps applied together with it. It is part of the
template, so a changed value replaces the replicas.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from typing import Final

KUBERNETES_KIND: Final = "cloudless.dev/kubernetes-kind"
CONFIG_DIGEST: Final = "cloudless.dev/config-digest"
VARIABLE: Final = "variable"  # keys a value as (VARIABLE, container, name)
FILE: Final = "file"  # keys a value as (FILE, volume, path)


def config_digest(values: Mapping[tuple[str, str, str], str]) -> str:
    """Returns the digest of the values; empty without any. Stored workloads hold digests, so the encoding must not
    change."""
    return hashlib.sha256(json.dumps(sorted(values.items())).encode()).hexdigest()[:32] if values else ""
