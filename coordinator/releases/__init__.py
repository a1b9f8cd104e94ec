"""Releases of Cloudless itself, and the upgrade of the fabric to one.

stored    the RPCs that upload and download releases, and the loop that copies them between coordinators
files     the releases in this coordinator's data directory; `rpc` serves them to new devices
core      pure: the list of releases

The log only lists a release, and backups do not contain its files. The coordinators hold no signing key: each device
verifies a release against the key that it pinned.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    from cloudless.coordinator.releases.stored.replication import Replication

    return [Replication(backend.store, backend.releases, backend.peers)]


SUBSYSTEM: Final = Subsystem(state=("stored",), api=("stored",), loops=_loops)
