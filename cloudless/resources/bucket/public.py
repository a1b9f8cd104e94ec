"""Decides what a client without an access key may read. Pure."""

from __future__ import annotations

from cloudless.errors import PermissionDenied
from cloudless.resources.bucket import policy
from cloudless.resources.bucket.model import POLICY, READ, SITE, Bucket


def is_open(public_access: str, *, site: bool = False) -> bool:
    """Returns whether anything can be public. `site`: for a request to an ingress that serves the bucket as a site."""
    return public_access in (POLICY, READ) or (site and public_access == SITE)


def may_get(bucket: Bucket, key: str, *, by_version: bool, site: bool) -> bool:
    """Returns whether the bucket's settings let anyone read this key, regardless of the object's own ACL."""
    if not by_version and bucket.spec.public_access in ((READ, SITE) if site else (READ,)):
        return True
    return _policy_allows(bucket, policy.GET_VERSION if by_version else policy.GET, key)


def may_list(bucket: Bucket, prefix: str) -> bool:
    """Returns whether the ACL or the policy of an open bucket lets anyone list this prefix."""
    by_acl = is_open(bucket.spec.public_access) and bucket.permissions is not None and bucket.permissions.listable
    return by_acl or _policy_allows(bucket, policy.LIST, prefix)


def _policy_allows(bucket: Bucket, action: str, text: str) -> bool:
    if not (is_open(bucket.spec.public_access) and bucket.permissions and bucket.permissions.policy):
        return False
    return policy.allows(policy.parse(bucket.permissions.policy, bucket.metadata.name), action, text)


def blocked(name: str) -> PermissionDenied:
    """Returns the error for a client that tries to make something public."""
    remedy = f"set spec.publicAccess to {POLICY} with `cloudlessctl edit bucket {name}`"
    return PermissionDenied(f"bucket {name} allows no public policy or ACL", reason="AccessDenied", remedy=remedy)


def not_public() -> PermissionDenied:
    """Returns the AccessDenied error for an unsigned request that no public access covers."""
    remedy = "get a key with `cloudlessctl bucket credentials`, or see spec.publicAccess of the bucket"
    return PermissionDenied(
        "the request is not signed, and no public access covers it", reason="AccessDenied", remedy=remedy
    )
