"""Checks the syntax of names and labels: DNS labels (RFC 1123), label keys with an optional DNS prefix, and values."""

from __future__ import annotations

import re
from typing import Final

NAME_LENGTH_MAX: Final = 63
DNS_NAME_LENGTH_MAX: Final = 253
RESTRICTED: Final = ("restricted/", "cloudless.dev/")  # prefixes of node labels that a device may not set itself
APP: Final = "cloudless.dev/app"  # label: the app that owns a resource
# Docker's own labels, set on resources translated from a Compose service.
COMPOSE_PROJECT: Final = "com.docker.compose.project"
COMPOSE_SERVICE: Final = "com.docker.compose.service"
COMPOSE_ONE_OFF: Final = "com.docker.compose.oneoff"  # `True` on the job of a `compose run`
COMPOSE_UNNAMED: Final = "compose.cloudless.dev/unnamed"  # annotation: the project has its directory's name
COMPOSE_DIRECTORY: Final = "com.docker.compose.project.working_dir"  # annotation: the project's directory
COMPOSE_RESTART_WITH: Final = "compose.cloudless.dev/restart-with"  # annotation: dependencies with `restart: true`
COMPOSE_ADDRESSES: Final = "compose.cloudless.dev/addresses"  # annotation: ADDRESS=SERVICE for each `ipv4_address`
COMPOSE_UPLOAD: Final = "compose.cloudless.dev/upload"  # label: config maps that are versions of one directory
COMPOSE_INCOMPLETE: Final = "compose.cloudless.dev/incomplete"  # annotation: git has not fetched a Volume's source
COMPOSE_CONTENT: Final = "compose.cloudless.dev/content"  # annotation: whether a Volume has data or settings
# Label of a snapshot: "deletion" or "replacement" of uploaded files.
SNAPSHOT_PURPOSE: Final = "cloudless.dev/update-snapshot"  # label: why a change has taken the snapshot
TAKEN_AHEAD: Final = "copy"  # a purpose: it runs beside the old version, so that the one after the stop is small
BEFORE_UPLOAD: Final = "compose.cloudless.dev/before-upload"
# Of each value of that label, so that everyday edits do not push out the copy of a deleted file.
UPLOAD_SNAPSHOTS_KEPT: Final = 10
RESTORED_FROM: Final = "cloudless.dev/restored-from"  # annotation of an app: `created_at_ms` of its original
AWAITS_IMPORT: Final = "cloudless.dev/awaits-import"  # annotation: replicas wait for an import into the new Volume
PROTECTION: Final = "cloudless.dev/protection"  # annotation of a Kubernetes claim: the volume's `protection`
WRITERS: Final = "cloudless.dev/writers"  # annotation of a volume: with `many`, replicas of one program may share it
DECLARED: Final = "cloudless.dev/declared-protection"  # annotation: the protective settings that the source states
RESTRICTED_BY: Final = "cloudless.dev/restricted-by"  # annotation: a way in was narrowed by an "edit" or the "console"
DOMAIN: Final = "cloudless.dev/domain"  # annotation: the host for which `domain add` created a resource of an app
REVISION_OF: Final = "cloudless.dev/revision-of"  # label: the app whose revision a secret holds
GIT_OF: Final = "cloudless.dev/git-of"  # label: the app for which `app follow` created a secret or an ingress
# The name prefixes of a workload's volumes for a local directory or file.
BIND_DIRECTORY: Final = "bind-directory-"
BIND_FILE: Final = "bind-file-"
PERSISTENT_VOLUME: Final = "kubernetes.cloudless.dev/persistent-volume"  # annotation: the one that a claim has bound

_DNS_LABEL: Final = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_DNS_NAME: Final = re.compile(rf"{_DNS_LABEL.pattern}(?:\.{_DNS_LABEL.pattern})*")
_SUBDOMAIN: Final = re.compile(r"[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*")
_PART: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?")

# Names and keys recur, so recently validated ones are cached. A lookup costs a tenth of a validation.
_KEPT: Final = 4096  # entries per cache
_names: Final[set[str]] = set()
_keys: Final[set[str]] = set()


def is_dns_label(text: str) -> bool:
    """Returns whether the text is at most 63 of a-z, 0-9 and `-`, with a letter or digit at both ends."""
    return text in _names or (_DNS_LABEL.fullmatch(text) is not None and _keep(text, _names))


def is_dns_name(text: str) -> bool:
    """Returns whether the text is at most 253 of a-z, 0-9, `-` and `.`, as Kubernetes names config maps and secrets."""
    return len(text) <= DNS_NAME_LENGTH_MAX and _SUBDOMAIN.fullmatch(text) is not None


def is_label_key(text: str) -> bool:
    """Returns whether the text is `[prefix/]name`: the prefix a DNS name, the name 1 to 63 of A-Z, a-z, 0-9, `-`, `_`,
    `.`."""
    if text in _keys:
        return True
    prefix, slash, name = text.rpartition("/")
    if slash and (len(prefix) > 253 or _DNS_NAME.fullmatch(prefix) is None):
        return False
    return _PART.fullmatch(name) is not None and _keep(text, _keys)


def is_label_value(text: str) -> bool:
    """Returns whether the text is empty, or 1 to 63 of A-Z, a-z, 0-9, `-`, `_`, `.` with a letter or digit at both
    ends."""
    if text.isalnum() and text.isascii() and len(text) <= NAME_LENGTH_MAX:  # fast path for the common case
        return True
    return text == "" or _PART.fullmatch(text) is not None


def _keep(text: str, known: set[str]) -> bool:
    """Adds the text to a bounded cache of valid texts, and returns True."""
    if len(known) >= _KEPT:
        known.clear()
    known.add(text)
    return True
