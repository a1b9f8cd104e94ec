"""Decides the next step of the upgrade: coordinators one at a time, then one node, then several.

Until a node of an architecture has kept the release, only one node of that architecture gets it.
"""

from collections import Counter
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.releases.core import turns
from cloudless.coordinator.releases.core.draft import Draft
from cloudless.coordinator.releases.core.machines import Machine, Stage
from cloudless.coordinator.releases.core.turns import ATTEMPTS, Delivery
from cloudless.coordinator.releases.core.upgrade import UpgradePhase, UpgradeTurn, report_of
from cloudless.coordinator.storage.core.object_store import restored_since

BATCH_MAX: Final = 10
_BATCH_SHARE: Final = 4  # at most a quarter of the online nodes at a time
_RECONNECT_MS: Final = 90_000  # for a node whose session ended during the upgrade, as when its coordinator restarts
_NEEDS_TURN: Final = (Stage.PENDING, Stage.WAITING, Stage.FAILED)


def advance(
    draft: Draft, deliveries: Mapping[UpgradeTurn, Delivery], *, leading_ms: int, may_transfer: bool = True
) -> None:
    """Advances the draft by one step: follows the current turns, gives new ones, or completes the upgrade.
    `leading_ms`: how long the leader has led. Without `may_transfer`, it takes its own turn as the leader."""
    upgrade = draft.upgrade
    finished = upgrade.phase in (UpgradePhase.COMPLETE, UpgradePhase.CANCELLED)
    if not finished and restored_since(upgrade.revision, draft.facts.index):
        # The backup may have been restored to get away from this very release.
        draft.cancel(f"the upgrade to {upgrade.release} was cancelled, because a backup was restored")
    for turn in upgrade.turns:
        if draft.upgrade.turn(turn.machine) is not None:
            turns.follow(draft, turn, deliveries.get(turn), leading_ms=leading_ms)
    for setback in draft.upgrade.setbacks:
        machine = draft.machines.get(setback.machine)
        if machine is None or draft.standing(machine).stage in (Stage.DONE, Stage.EXCLUDED):
            draft.set_setback(setback.machine, None)
    if not draft.upgrade.active:
        return
    coordinators = [member for member in draft.machines.values() if not member.is_node]
    if behind := [member for member in coordinators if draft.standing(member).stage is not Stage.DONE]:
        _next_coordinator(draft, behind, coordinators, may_transfer=may_transfer)
        return
    nodes = [node for node in draft.machines.values() if node.is_node]
    waiting = [node for node in nodes if draft.standing(node).stage in _NEEDS_TURN]
    _next_nodes(draft, waiting, nodes)
    if draft.upgrade.phase is UpgradePhase.RUNNING and not draft.upgrade.turns and not draft.waiting_for:
        _complete(draft, waiting)


def _next_coordinator(draft: Draft, behind: list[Machine], everyone: list[Machine], *, may_transfer: bool) -> None:
    """Gives the next coordinator its turn, asks for a leadership transfer, or notes what the upgrade waits for. Every
    coordinator must be healthy, so that the others keep a quorum. One or two cannot, and pause briefly."""
    if draft.upgrade.turns:
        return
    facts = draft.facts
    machine = min(behind, key=lambda member: (draft.upgrade.setback(member.name) is None, member.id == facts.leader))
    standing, report = draft.standing(machine), report_of(facts.state, machine.id)
    if absent := [member.name for member in everyone if not member.online or member.status.installing]:
        draft.waiting_for = f"{absent[0]} to be healthy: start it, or remove it with `cloudlessctl cluster remove`"
    elif standing.stage is Stage.EXCLUDED or not turns.is_due(draft.upgrade.setback(machine.name), now_ms=facts.now_ms):
        draft.waiting_for = f"{machine.name}: {standing.message}"
    elif report is None or draft.release.id not in report.stored:
        draft.waiting_for = f"{machine.name} to copy the release" + (
            f": {report.problem}" if report and report.problem else ""
        )
    elif machine.id == facts.leader and len(everyone) > 1 and may_transfer:
        draft.transfer_leadership = True
    else:
        turns.install(draft, _turn(draft, machine))


def _next_nodes(draft: Draft, waiting: list[Machine], nodes: list[Machine]) -> None:
    """Gives turns to available waiting nodes, within the limits per batch, role and unproven architecture."""
    online = [node for node in nodes if node.online]
    batch, holders = (
        min(BATCH_MAX, max(1, len(online) // _BATCH_SHARE)),
        Counter(role for node in online for role in node.roles),
    )
    # A node that went back from an unproven release remains its only tester.
    suspects = [node for node in waiting if (s := draft.upgrade.setback(node.name)) is not None and s.rollbacks]
    # The first node is one that is unlikely to leave, and that few depend on.
    for machine in sorted(waiting, key=lambda node: (node.mobile, len(node.roles))):
        busy = [draft.machines[turn.machine] for turn in draft.upgrade.turns]
        if len(busy) >= batch:
            return
        if not _is_available(draft, machine):
            continue
        if any(sum(role in node.roles for node in busy) >= max(1, holders[role] // 2) for role in machine.roles):
            continue
        if machine.status.arch not in draft.upgrade.proven:
            alike = [
                node
                for node in (*busy, *suspects)
                if not draft.upgrade.proven or node.status.arch == machine.status.arch
            ]
            if any(node in busy for node in alike):
                continue
            if alike and machine not in alike:
                first = alike[0]
                draft.waiting_for = f"{first.name}, the first to try the release; --skip {first.id} goes on without it"
                continue
        draft.set_turn(machine.name, _turn(draft, machine))


def _is_available(draft: Draft, machine: Machine) -> bool:
    """Returns whether the machine is online, idle, not on battery or a metered link, and due."""
    ready = machine.online and not (machine.status.installing or machine.on_battery or machine.metered)
    return ready and turns.is_due(draft.upgrade.setback(machine.name), now_ms=draft.facts.now_ms)


def _turn(draft: Draft, machine: Machine) -> UpgradeTurn:
    """Builds a turn for the machine. Its id is unique: a machine gets at most one turn from the state of each index."""
    request_id = f"{machine.name[0]}{draft.facts.index}"
    return UpgradeTurn(machine.name, draft.release.id, request_id, since_ms=draft.facts.now_ms)


def _complete(draft: Draft, waiting: list[Machine]) -> None:
    """Completes the upgrade unless a waiting node is about to become available."""
    for machine in waiting:
        setback, now_ms = draft.upgrade.setback(machine.name), draft.facts.now_ms
        if not machine.online:
            soon = max(draft.upgrade.started_at_ms, now_ms - _RECONNECT_MS) <= machine.since_ms <= now_ms
        else:
            soon = bool(machine.status.installing) or (setback is not None and setback.failures < ATTEMPTS)
        if soon and not (machine.on_battery or machine.metered):
            standing = draft.standing(machine)
            draft.waiting_for = f"{machine.name}: {standing.message if machine.online else 'it may reconnect'}"
            return
    draft.change(phase=UpgradePhase.COMPLETE)
    draft.current = True
    later = f"; nodes that follow later: {len(waiting)}" if waiting else ""
    draft.emit("completed", f"the fabric runs {draft.release.id}{later}")
