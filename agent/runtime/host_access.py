"""Enforces the owner's lists of host paths and devices on this node, after resolving symbolic links."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from cloudless.core.host_access import is_device_listed, is_within, path_refusal, split_entry
from cloudless.core.model import OwnerTerms
from cloudless.errors import FailedPrecondition

NOT_ALLOWED: Final = "HostAccessDenied"


class HostAccess:
    """Blocks: call it in a thread. `terms` returns the owner's current terms; until it is set, nothing is allowed.
    `protected` are the agent's own files and directories, which no entry can allow."""

    def __init__(self, protected: Iterable[Path] = ()) -> None:
        self.terms: Callable[[], OwnerTerms] = OwnerTerms
        self._protected = tuple(protected)

    def path(self, path: str, *, writes: bool) -> str:
        """The path without symbolic links. The caller must not follow links when opening it, because a container may
        plant one at any moment. Raises FailedPrecondition (HostAccessDenied)."""
        entries = self.terms().host_paths
        if refusal := path_refusal(path, entries, writes=writes):
            raise _denied(refusal, "--host-paths")
        real = os.path.realpath(path)
        if refusal := path_refusal(real, _resolved(entries), writes=writes):
            raise _denied(refusal if real == path else f"{path} is a link to {real}, and {refusal}", "--host-paths")
        for own in map(os.path.realpath, self._protected):
            if is_within(real, own) or is_within(own, real):
                raise FailedPrecondition(
                    f"host path {path} would expose {own}, which belongs to the agent",
                    reason=NOT_ALLOWED,
                    remedy="mount a narrower path",
                )
        return real

    def device(self, name: str) -> str:
        """A CDI name, or a device's path without symbolic links. Raises FailedPrecondition (HostAccessDenied)."""
        terms = self.terms()
        if not is_device_listed(name, terms.devices):
            raise _denied(f"device {name} is not listed by the node's owner", "--devices")
        if not name.startswith("/"):
            return name
        real = os.path.realpath(name)
        if _may_be_planted(name, terms.host_paths) and not is_device_listed(real, terms.devices):
            raise _denied(f"{name} is a link to {real}, which is not listed by the node's owner", "--devices")
        return real


def _resolved(entries: tuple[str, ...]) -> list[str]:
    """The entries with the owner's own links resolved, such as /etc/localtime."""
    found = []
    for entry in entries:
        path, _ = split_entry(entry)
        found.append(entry if _may_be_planted(path, entries) else os.path.realpath(path) + entry[len(path) :])
    return found


def _may_be_planted(path: str, entries: Iterable[str]) -> bool:
    """Whether containers may write to any parent directory of this path."""
    writable = [os.path.realpath(root) for root, read_only in map(split_entry, entries) if not read_only]
    return any(is_within(os.path.realpath(parent), root) for parent in Path(path).parents for root in writable)


def _denied(refusal: str, flag: str) -> FailedPrecondition:
    remedy = f"the owner can allow it with `cloudless-agent owner set {flag}`"
    return FailedPrecondition(refusal, reason=NOT_ALLOWED, remedy=remedy)
