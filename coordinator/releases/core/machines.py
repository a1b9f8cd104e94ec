"""Describes the coordinators and nodes as an upgrade sees them, and the stage of each.

A machine with both roles appears twice. It has one installation, so its node is done when its coordinator is.
"""

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.upgrade import CoordinatorRelease, Upgrade, UpgradePhase, report_of
from cloudless.core.model import DeviceClass, Node, NodeState, NodeUsage, ReleaseStatus
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.release.metadata import ARCHITECTURES, ReleaseRefused, version_order
from cloudless.resources.ingress.model import INGRESS_LABEL

_INSTALL: Final = "install a release with `cloudlessctl machine add`, or the command that `cloudlessctl join` prints"
_OLD_AGENT: Final = ReleaseStatus(unable_reason="NoUpdater", unable_message=f"its agent has no updater: {_INSTALL}")
_NO_REPORT: Final = ReleaseStatus(
    unable_reason="NoUpdater", unable_message="it has no updater: upgrade it manually, as docs/upgrades.md describes"
)


@dataclass(frozen=True, slots=True)
class Facts:
    """Holds the planner's input. `state` is that of log entry `index`. `healthy`: the coordinators that respond, know a
    leader and have caught up. `usages`: the last heartbeat of each connected node."""

    state: State
    index: int
    now_ms: int
    leader: str
    healthy: frozenset[str]
    usages: Mapping[str, NodeUsage] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Machine:
    name: str  # node/ID or coordinator/ID
    build: str  # the version that its daemon reports
    status: ReleaseStatus
    online: bool
    is_node: bool = False
    since_ms: int = 0  # of a node: when it came online or went offline
    on_battery: bool = False
    metered: bool = False
    mobile: bool = False  # it is expected to disappear at any time
    roles: tuple[str, ...] = ()  # labels of roles that must not all restart at once

    @property
    def id(self) -> str:
        return self.name.partition("/")[2]


class Stage(StrEnum):
    DONE = "Done"
    PENDING = "Pending"
    TRANSFERRING = "Transferring"
    INSTALLING = "Installing"
    WAITING = "Waiting"
    EXCLUDED = "Excluded"
    FAILED = "Failed"


@dataclass(frozen=True, slots=True)
class Standing:
    stage: Stage
    reason: str = ""
    message: str = ""


def coordinators(facts: Facts) -> list[Machine]:
    found = []
    for name, record in sorted(facts.state.coordinators.items()):
        if not record.removed:
            report = report_of(facts.state, name)
            status = report.status if report else _NO_REPORT
            found.append(Machine(f"coordinator/{name}", record.version, status, name in facts.healthy))
    return found


def machines(facts: Facts) -> list[Machine]:
    """Returns the coordinators, then the nodes. A node that has never connected has reported nothing and is left
    out."""
    nodes = (node for _, node in sorted(facts.state.nodes.items()) if node.state is not NodeState.ENROLLING)
    return [*coordinators(facts), *(_node(node, facts.usages.get(node.id)) for node in nodes)]


def architectures(state: State) -> list[str]:
    """Returns the architectures that the machines have, and for which bundles exist."""
    reports = (report.status for report in state.table(CoordinatorRelease).values())
    used = {status.arch for status in (*reports, *(node.device.release for node in state.nodes.values())) if status}
    return [arch for arch in ARCHITECTURES if arch in used]


def trusted_keys(state: State) -> dict[str, list[str]]:
    """Maps the id of each release key to the machines that pin it."""
    members = (name for name, record in state.coordinators.items() if not record.removed)
    reports = [(f"coordinator/{name}", each.status) for name in members if (each := report_of(state, name))]
    reports += [(f"node/{name}", node.device.release) for name, node in state.nodes.items() if node.device.release]
    found: dict[str, list[str]] = {}
    for name, status in sorted(reports, key=lambda report: report[0]):
        if status.root_id:
            found.setdefault(status.root_id, []).append(name)
    return found


def _node(node: Node, usage: NodeUsage | None) -> Machine:
    """Describes a node as a Machine, from its record and its last heartbeat."""
    device = node.device
    on_battery = (usage or device).power_source == "battery"
    return Machine(
        f"node/{node.id}",
        device.agent_version,
        device.release or _OLD_AGENT,
        online=node.state is NodeState.READY,
        is_node=True,
        since_ms=node.state_since_ms,
        on_battery=on_battery,
        metered=device.metered or (usage is not None and usage.metered),
        mobile=on_battery or device.device_class in (DeviceClass.LAPTOP, DeviceClass.PHONE, DeviceClass.DESKTOP),
        roles=tuple(label for label in (INGRESS_LABEL, GATEWAY_LABEL) if node.labels.get(label) == "true"),
    )


def standing(machine: Machine, release: Release, upgrade: Upgrade) -> Standing:
    """Returns the machine's stage in the upgrade, with the reason if it waits, has failed or is excluded."""
    turn = upgrade.turn(machine.name)
    if turn is not None and (upgrade.stop is None or upgrade.stop.machine != turn.machine):
        return Standing(Stage.INSTALLING if turn.installing else Stage.TRANSFERRING)
    if (settled := _settled(machine, release, upgrade)) is not None:
        return settled
    if upgrade.phase is UpgradePhase.STOPPED and (stop := upgrade.stop) is not None and stop.machine == machine.name:
        return Standing(Stage.FAILED, stop.reason, stop.message)
    if upgrade.phase is UpgradePhase.CANCELLED:
        return Standing(Stage.EXCLUDED, "Cancelled", "`cloudlessctl upgrade --retry` resumes the upgrade")
    if not machine.online:
        follows = "it follows when it returns" if machine.is_node else "the upgrade waits for it"
        return Standing(Stage.WAITING, "Offline", follows)
    if machine.status.installing:
        return Standing(Stage.WAITING, "Busy", "it is finishing an installation")
    if machine.on_battery:
        return Standing(Stage.WAITING, "OnBattery", "it follows on mains power")
    if machine.metered:
        return Standing(Stage.WAITING, "Metered", "it follows on an unmetered link")
    if (setback := upgrade.setback(machine.name)) is not None:
        return Standing(Stage.WAITING, setback.reason, f"{setback.message}; it is retried automatically")
    return Standing(Stage.PENDING)


def _settled(machine: Machine, release: Release, upgrade: Upgrade) -> Standing | None:
    """Returns the standing of a machine that gets no turn, or None if it needs one."""
    status = machine.status
    if (status.version, status.serial) == (release.version, release.serial):
        return Standing(Stage.DONE)
    if _is_newer(machine, release):
        return Standing(Stage.DONE, "Newer", "it runs a newer release")
    if status.unable_reason and not status.version and machine.build == release.build:  # upgraded manually
        return Standing(Stage.DONE)
    if machine.is_node and machine.id in upgrade.skipped:
        return Standing(Stage.EXCLUDED, "Skipped", "to include it, run `cloudlessctl upgrade` without --skip")
    if status.unable_reason:
        return Standing(Stage.EXCLUDED, status.unable_reason, status.unable_message)
    if status.root_id not in release.keys:
        what = f"it pins the key {status.root_id}, which did not sign this release"
        remedy = "sign with that key, or run `cloudlessctl machine trust HOST`, or the installer with --replace-key"
        return Standing(Stage.EXCLUDED, "ReleaseForeignKey", f"{what}: {remedy}")
    if status.arch not in release.architectures:
        what = f"the release has no bundle for {status.arch}: `make release` builds amd64 and arm64"
        return Standing(Stage.EXCLUDED, "ReleaseWrongArchitecture", what)
    return None


def _is_newer(machine: Machine, release: Release) -> bool:
    """Returns whether the machine runs something newer than the release, which is then not to replace it. It follows
    `metadata.Release.may_replace`, by which the machine itself decides."""
    status = machine.status
    if release.downgrade and release.serial > status.serial:
        return False
    own = _order(status.version or machine.build.partition("+")[0])
    return (own, status.serial) > (_order(release.version), release.serial)


@lru_cache(maxsize=64)
def _order(version: str) -> tuple[int, ...]:
    """Returns the sort key of a version; empty if it is invalid."""
    try:
        return version_order(version)
    except ReleaseRefused:
        return ()
