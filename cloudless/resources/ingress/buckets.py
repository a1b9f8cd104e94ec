"""Defines a bucket as the backend of an ingress rule."""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen

S3: Final = "s3"
SITE: Final = "site"
ALL: Final = "*"


@quick_frozen
class IngressBucket:
    """Names a bucket of the ingress's namespace that answers in place of a service."""

    name: str = ""
    mode: str = ""
