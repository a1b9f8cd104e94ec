"""Enforces the owner's lists of host paths and devices or an admin's grant, after resolving symbolic links."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime_api import Sandbox
from cloudless.core.gpus import is_lent
from cloudless.core.host_access import is_device_listed, is_within, path_refusal, split_entry
from cloudless.core.model import CdiDevice, OwnerTerms
from cloudless.errors import FailedPrecondition

NOT_ALLOWED: Final = "HostAccessDenied"


class HostAccess:
    """Blocks: call it in a thread. `terms` returns the owner's current terms; until it is set, nothing is allowed.
    `protected` are the agent's own files and directories, which no entry can allow. `owners_only` are
    those that the owner can list, and no grant can."""

    def __init__(self, protected: Iterable[Path] = (), owners_only: Iterable[Path] = ()) -> None:
        self.terms: Callable[[], OwnerTerms] = OwnerTerms
        self.is_dedicated: Callable[[], bool] = bool
        self._protected = tuple(protected)
        self._owners_only = tuple(owners_only)
        self._others: tuple[str, ...] = ()  # the paths that other containers may have, besides those of `terms`
        self._is_grant = False

    def of(self, sandbox: Sandbox) -> HostAccess:
        """What this replica may use. On a dedicated device, its grant takes the place of the owner's lists."""
        if (grant := sandbox.host_grant) is None or not self.is_dedicated():
            return self
        granted = HostAccess((*self._protected, *self._owners_only))
        granted.terms = lambda: OwnerTerms(host_paths=_outermost(grant.host_paths), devices=grant.devices)
        granted._others, granted._is_grant = (*self.terms().host_paths, *sandbox.granted_paths), True
        return granted

    def path(self, path: str, *, writes: bool) -> str:
        """The path without symbolic links. The caller must not follow links when opening it, because a container may
        plant one at any moment. Raises FailedPrecondition (HostAccessDenied)."""
        entries = self.terms().host_paths
        if refusal := path_refusal(path, entries, writes=writes):
            raise self._denied(refusal, "--host-paths")
        real = os.path.realpath(path)
        if refusal := path_refusal(real, _resolved(entries, self._others), writes=writes):
            raise self._denied(
                refusal if real == path else f"{path} is a link to {real}, and {refusal}", "--host-paths"
            )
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
            raise self._denied(f"device {name} is not listed by the node's owner", "--devices")
        if not name.startswith("/"):
            return name
        real = os.path.realpath(name)
        if _may_be_planted(name, (*terms.host_paths, *self._others)) and not is_device_listed(real, terms.devices):
            raise self._denied(f"{name} is a link to {real}, which is not listed by the node's owner", "--devices")
        return real

    def gpu(self, device: CdiDevice) -> str:
        """The name of a device that the scheduler selected. Raises FailedPrecondition (HostAccessDenied)."""
        if not is_lent(device, self.terms().devices, dedicated=self.is_dedicated()):
            raise self._denied(f"device {device.name} is not listed by the node's owner", "--devices")
        return device.name

    def _denied(self, refusal: str, flag: str) -> FailedPrecondition:
        remedy = f"the owner can allow it with `cloudless-agent owner set {flag}`"
        if self._is_grant:
            refusal = refusal.replace("listed by the node's owner", "granted")
            remedy = "an admin can allow it with `cloudlessctl app grant`"
        return FailedPrecondition(refusal, reason=NOT_ALLOWED, remedy=remedy)


def _outermost(entries: tuple[str, ...]) -> tuple[str, ...]:
    """Without the read-only entries inside a writable one: those of a grant add up, and none restricts another."""
    writable = [root for root, read_only in map(split_entry, entries) if not read_only]
    return tuple(e for e in entries if e in writable or not any(is_within(split_entry(e)[0], w) for w in writable))


def _resolved(entries: tuple[str, ...], others: tuple[str, ...]) -> list[str]:
    """The entries with the owner's own links resolved, such as /etc/localtime."""
    found = []
    for entry in entries:
        path, _ = split_entry(entry)
        found.append(
            entry if _may_be_planted(path, (*entries, *others)) else os.path.realpath(path) + entry[len(path) :]
        )
    return found


def _may_be_planted(path: str, entries: Iterable[str]) -> bool:
    """Whether containers may write to any parent directory of this path."""
    writable = [os.path.realpath(root) for root, read_only in map(split_entry, entries) if not read_only]
    return any(is_within(os.path.realpath(parent), root) for parent in Path(path).parents for root in writable)
