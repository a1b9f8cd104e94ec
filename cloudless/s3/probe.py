"""Tests whether a bucket can hold snapshots, and whether deleting them frees space."""

import contextlib
import secrets
from typing import Any, Final

from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.s3.endpoint import S3Directory

_RULE: Final = (
    "a lifecycle rule for the prefix {prefix!r} with NoncurrentVersionExpiration (NoncurrentDays: 30) and "
    "ExpiredObjectDeleteMarker (on Backblaze B2: daysFromHidingToDeleting)"
)


def try_directory(directory: S3Directory) -> str:
    """Writes, reads, lists and deletes an object. Returns `missing_rule`. Blocks. Raises the errors of S3Directory."""
    name, data = f"test-{secrets.token_hex(8)}", secrets.token_bytes(64)
    directory.put(name, data)
    try:
        if directory.get(name, bytes_max=32, offset=16) != data[16:48] or directory.sizes(name) != {name: len(data)}:
            raise FailedPrecondition(
                f"{directory.url} does not return or list an object that was just written",
                reason="NotS3",
                remedy="use the S3 API directly, without a cache or a CDN",
            )
    except CloudlessError:
        with contextlib.suppress(CloudlessError):
            directory.delete(name)
        raise
    directory.delete(name)
    return missing_rule(directory, directory.prefix)


def missing_rule_above(repository: S3Directory) -> str:
    """Returns `missing_rule` for the directory that has this repository and its siblings."""
    parent = repository.prefix.removesuffix("/").rpartition("/")[0]
    return missing_rule(repository, f"{parent}/" if repository.prefix.count("/") > 1 else parent)


def missing_rule(directory: S3Directory, prefix: str) -> str:
    """Returns why the deletions through `directory` free no space, and what to do; empty if they do. It advises a rule
    for `prefix`. The versions are not deleted here: they are what undoes an accident or an attack. Blocks."""
    if not directory.keeps_versions:
        return ""
    rule = _RULE.format(prefix=prefix)
    try:
        if any(_expires_versions(existing, directory.prefix) for existing in directory.lifecycle_rules()):
            return ""
    except CloudlessError as error:
        return (
            f"the bucket keeps deleted objects, and its lifecycle rules cannot be read ({error.reason}): allow the key "
            f"s3:GetLifecycleConfiguration, and make sure that there is {rule}"
        )
    return f"the bucket keeps deleted objects as versions, so deleting snapshots frees no space: add {rule}"


def _expires_versions(rule: dict[str, Any], prefix: str) -> bool:
    """Returns whether the lifecycle rule expires all noncurrent versions below the prefix."""
    selected = {**rule.get("Filter", {}), **rule.get("Filter", {}).get("And", {})}
    is_whole = not selected.keys() & {"Tag", "Tags", "ObjectSizeLessThan"}
    expiration = rule.get("NoncurrentVersionExpiration", {})
    # Each object has one version, which a rule that keeps the newest ones never expires.
    expires = bool(expiration.get("NoncurrentDays")) and not expiration.get("NewerNoncurrentVersions")
    return (
        rule.get("Status") == "Enabled"
        and expires
        and is_whole
        and prefix.startswith(selected.get("Prefix") or rule.get("Prefix", ""))
    )
