"""Stores releases of Cloudless itself, and upgrades the fabric to one.

stored    the RPCs that upload and download releases, and the loop that copies them between coordinators
upgrades  the RPCs and the leader's loop of an upgrade, and each coordinator's own turn in it
files     the releases in this coordinator's data directory; `rpc` serves them to new devices
core      pure: the list of releases, the state of the upgrade, and its planner

The log only lists a release, and backups do not contain its files. The coordinators hold no signing key: each device
verifies a release against the key that it pinned.
"""

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Creates the loops that replicate releases, upgrade this machine, and lead the fabric's upgrade."""
    from cloudless.coordinator.releases.stored.replication import Replication
    from cloudless.coordinator.releases.upgrades.api import observer_of
    from cloudless.coordinator.releases.upgrades.controller import UpgradeLoop
    from cloudless.coordinator.releases.upgrades.delivery import NodeDelivery
    from cloudless.coordinator.releases.upgrades.own_machine import OwnMachine

    copies, observer = Replication(backend.store, backend.releases, backend.peers), observer_of(backend)
    return [
        copies,
        OwnMachine(observer, backend.staging, copies, ready=backend.ready),
        UpgradeLoop(observer, deliver=NodeDelivery(backend.hub, backend.releases), take_backup=backend.take_backup),
    ]


SUBSYSTEM: Final = Subsystem(state=("stored", "upgrades"), api=("stored", "upgrades"), loops=_loops)
