"""Enforces the owner's lists of host paths and devices or an admin's grant, after resolving symbolic links."""

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime_api import Sandbox
from cloudless.core.model import CdiDevice, OwnerTerms
from cloudless.core.nodes.gpus import is_lent
from cloudless.core.nodes.host_access import (
    READ_ONLY_SUFFIX,
    is_device_listed,
    is_within,
    listing_command,
    path_refusal,
    split_entry,
)
from cloudless.core.storage.volume_locations import SHARE_CONSENT
from cloudless.errors import FailedPrecondition

NOT_ALLOWED: Final = "HostAccessDenied"


class HostAccess:
    """Checks access to host paths and devices. Blocks: call it in a thread. `terms` returns the owner's current terms;
    without them, nothing is allowed.

    `protected` are the agent's own files and directories, which no entry can allow. `owners_only` are those that the
    owner can list, and no grant can. `volume_directories` are those that containers write as volumes, and
    `volume_homes` hold the images of volumes on other disks. These two are never resolved, because their disk or server
    may not answer. With `of_others`, the terms are a grant, and these are the paths that other containers may have.
    """

    def __init__(
        self,
        protected: Iterable[Path] = (),
        owners_only: Iterable[Path] = (),
        *,
        terms: Callable[[], OwnerTerms] = OwnerTerms,
        is_dedicated: Callable[[], bool] = bool,
        allows_privileged: Callable[[], bool] = bool,
        volume_directories: Callable[[], Iterable[str]] = tuple,
        volume_homes: Callable[[], Iterable[str]] = tuple,
        of_others: tuple[str, ...] | None = None,
    ) -> None:
        self.terms, self.is_dedicated, self.allows_privileged = terms, is_dedicated, allows_privileged
        self.volume_directories, self.volume_homes = volume_directories, volume_homes
        self._protected = tuple(protected)
        self._owners_only = tuple(owners_only)
        self._others, self._is_grant = of_others or (), of_others is not None

    def of(self, sandbox: Sandbox) -> HostAccess:
        """Returns the access rules for this replica. On a dedicated node, its grant takes the place of the owner's
        lists."""
        if (grant := sandbox.host_grant) is None or not self.is_dedicated():
            return self
        return HostAccess(
            (*self._protected, *self._owners_only),
            terms=lambda: OwnerTerms(host_paths=_outermost(grant.host_paths), devices=grant.devices),
            volume_directories=self.volume_directories,
            volume_homes=self.volume_homes,
            of_others=(*self.terms().host_paths, *sandbox.granted_paths),
        )

    def path(self, path: str, *, writes: bool) -> str:
        """Checks that a host path is allowed, and returns it without symbolic links. The caller must not follow links
        when opening it, because a container may plant one at any moment. Raises FailedPrecondition
        (HostAccessDenied)."""
        real = self._listed(path, writes=writes)
        _refuse_exposure(path, real, (*map(os.path.realpath, self._protected), *self.volume_homes()))
        return real

    def volume_path(self, path: str, *, writes: bool, is_home: bool = False) -> str:
        """Works like `path`, for a volume that an admin has created. `is_home`: it is for the images of volumes."""
        protected = self._protected
        if not self.is_dedicated():
            if refusal := path_refusal(path, entries := self.terms().host_paths, writes=writes):
                command = listing_command(entries, path if writes else path + READ_ONLY_SUFFIX)
                raise FailedPrecondition(refusal, reason=NOT_ALLOWED, remedy=f"the owner can agree there: `{command}`")
            real = self._listed(path, writes=writes)
        elif (real := os.path.realpath(path)) != path:  # a container may have planted the link
            what = f"{path} is a link to {real}"
            raise FailedPrecondition(what, reason=NOT_ALLOWED, remedy="create the volume with that path")
        else:
            protected += self._owners_only
        _refuse_exposure(path, real, (*map(os.path.realpath, protected), *(() if is_home else self.volume_homes())))
        return real

    def share(self) -> None:
        """Raises FailedPrecondition (HostAccessDenied) unless this node may mount shares."""
        if not self.is_dedicated() and not self.allows_privileged():
            remedy = f"the owner can agree there: `{SHARE_CONSENT}`"
            raise FailedPrecondition("the node's owner does not allow shares", reason=NOT_ALLOWED, remedy=remedy)

    def _listed(self, path: str, *, writes: bool) -> str:
        """Returns the real path if the entries allow both it and the path as written. Raises FailedPrecondition
        otherwise."""
        entries = self.terms().host_paths
        if refusal := path_refusal(path, entries, writes=writes):
            raise self._denied(refusal, "--host-paths")
        real = os.path.realpath(path)
        if refusal := path_refusal(real, _resolved(entries, self._others, self.volume_directories()), writes=writes):
            raise self._denied(
                refusal if real == path else f"{path} is a link to {real}, and {refusal}", "--host-paths"
            )
        return real

    def device(self, name: str) -> str:
        """Checks that a device is allowed, and returns its CDI name or its path without symbolic links. Raises
        FailedPrecondition (HostAccessDenied)."""
        terms = self.terms()
        if not is_device_listed(name, terms.devices):
            raise self._denied(f"device {name} is not listed by the node's owner", "--devices")
        if not name.startswith("/"):
            return name
        real = os.path.realpath(name)
        is_planted = _may_be_planted(name, (*terms.host_paths, *self._others), self.volume_directories())
        if is_planted and not is_device_listed(real, terms.devices):
            raise self._denied(f"{name} is a link to {real}, which is not listed by the node's owner", "--devices")
        return real

    def gpu(self, device: CdiDevice) -> str:
        """Returns the name of a device that the scheduler selected. Raises FailedPrecondition (HostAccessDenied) unless
        it is lent."""
        if not is_lent(device, self.terms().devices, dedicated=self.is_dedicated()):
            raise self._denied(f"device {device.name} is not listed by the node's owner", "--devices")
        return device.name

    def _denied(self, refusal: str, flag: str) -> FailedPrecondition:
        """Returns the error for a refused path or device, which tells how an owner or admin allows it."""
        remedy = f"the owner can allow it with `cloudless-agent owner set {flag}`"
        if self._is_grant:
            refusal = refusal.replace("listed by the node's owner", "granted")
            remedy = "an admin can allow it with `cloudlessctl app grant`"
        return FailedPrecondition(refusal, reason=NOT_ALLOWED, remedy=remedy)


def _refuse_exposure(path: str, real: str, protected: Iterable[str]) -> None:
    """Raises FailedPrecondition if `real` lies within a protected path, or contains one."""
    for private in protected:
        if is_within(real, private) or is_within(private, real):
            raise FailedPrecondition(
                f"host path {path} would expose {private}, which belongs to the agent",
                reason=NOT_ALLOWED,
                remedy="mount a narrower path",
            )


def _outermost(entries: tuple[str, ...]) -> tuple[str, ...]:
    """Drops the read-only entries inside a writable one: those of a grant add up, and none restricts another."""
    writable = [root for root, read_only in map(split_entry, entries) if not read_only]
    return tuple(
        entry
        for entry in entries
        if entry in writable or not any(is_within(split_entry(entry)[0], root) for root in writable)
    )


def _resolved(entries: tuple[str, ...], others: tuple[str, ...], volumes: Iterable[str]) -> list[str]:
    """Returns the entries with the owner's own links resolved, such as /etc/localtime."""
    found = []
    for entry in entries:
        path, _ = split_entry(entry)
        found.append(
            entry
            if _may_be_planted(path, (*entries, *others), volumes)
            else os.path.realpath(path) + entry[len(path) :]
        )
    return found


def _may_be_planted(path: str, entries: Iterable[str], volumes: Iterable[str]) -> bool:
    """Returns whether containers may write to any parent directory of this path."""
    writable = [os.path.realpath(root) for root, read_only in map(split_entry, entries) if not read_only]
    writable += volumes
    return any(is_within(os.path.realpath(parent), root) for parent in Path(path).parents for root in writable)
