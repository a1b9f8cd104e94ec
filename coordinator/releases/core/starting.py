"""Starts, resumes and cancels the upgrade for a user."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.releases.core.catalog import Release, listed
from cloudless.coordinator.releases.core.draft import Draft
from cloudless.coordinator.releases.core.machines import Facts, Stage
from cloudless.coordinator.releases.core.turns import SILENT
from cloudless.coordinator.releases.core.upgrade import Upgrade, UpgradePhase, upgrade_of
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound

SKIPPED_MAX: Final = 200


def start(facts: Facts, release: Release, skip: Iterable[str] = ()) -> Draft:
    """Returns a draft that starts or resumes the upgrade to `release`, or adds `skip` to the one in progress. Raises
    NotFound (NodeUnknown), InvalidArgument, and FailedPrecondition: UpgradeInProgress, ReleaseOlder, or the reason for
    which a coordinator cannot install the release."""
    last, skipped = upgrade_of(facts.state) or Upgrade(), _checked(facts, skip)
    if last.in_progress and last.release != release.id:
        raise FailedPrecondition(
            f"the upgrade to {last.release} is in progress",
            reason="UpgradeInProgress",
            remedy="wait for it, or end it: cloudlessctl upgrade --cancel",
        )
    if last.in_progress:
        draft = Draft(facts, last, release)
        draft.change(skipped=tuple(sorted({*last.skipped, *skipped}))[:SKIPPED_MAX])
        return draft
    # Installations that are under way keep their turn, except a silent one: the user chooses to go on without it.
    silent = last.stop.machine if last.stop is not None and last.stop.reason == SILENT else ""
    turns = tuple(turn for turn in last.turns if turn.installing and turn.machine != silent)
    upgrade = Upgrade(revision=last.revision, release=release.id, started_at_ms=facts.now_ms, skipped=skipped)
    draft = Draft(facts, upgrade, release)
    needs_backup = _check_coordinators(draft)
    draft.change(phase=UpgradePhase.BACKING_UP if needs_backup else UpgradePhase.RUNNING, turns=turns)
    if last.release == release.id:
        draft.change(backup=last.backup, proven=last.proven)
        draft.emit("resumed", f"the upgrade to {release.id} was resumed")
    else:
        draft.emit("started", f"the upgrade to {release.id} has started")
    return draft


def _checked(facts: Facts, skip: Iterable[str]) -> tuple[str, ...]:
    """Returns the sorted ids of the nodes to skip. Raises if one is unknown or there are too many."""
    skipped = tuple(sorted(set(skip)))
    if len(skipped) > SKIPPED_MAX:
        raise InvalidArgument(f"at most {SKIPPED_MAX} nodes can be skipped", reason="TooManySkipped")
    for name in skipped:
        if name not in facts.state.nodes:
            raise NotFound(f"node {name[:100]!r} does not exist", reason="NodeUnknown", remedy="see `get nodes`")
    return skipped


def _check_coordinators(draft: Draft) -> bool:
    """Returns whether any coordinator needs the release. Raises FailedPrecondition if one cannot install it, because no
    node may get ahead of them."""
    found = [(machine, draft.standing(machine)) for machine in draft.machines.values() if not machine.is_node]
    later_downgrades = {
        release.id
        for release in listed(draft.facts.state)
        if release.downgrade and release.serial > draft.release.serial
    }
    for machine, standing in found:
        own = f"{machine.status.version}-{machine.status.serial}" if machine.status.version else machine.build
        if own in later_downgrades:
            raise FailedPrecondition(
                f"release {draft.release.id} was signed before the downgrade to {own}, which {machine.name} runs",
                reason="ReleaseOlder",
                remedy="build a new release, or sign this one again: "
                "python -m cloudless.release sign-downgrade DIRECTORY",
            )
        if standing.reason == "Newer":
            raise FailedPrecondition(
                f"release {draft.release.id} is older than {own}, which {machine.name} runs",
                reason="ReleaseOlder",
                remedy="a downgrade must be signed as one; see docs/upgrades.md",
            )
    for machine, standing in found:
        if standing.stage is Stage.EXCLUDED:
            raise FailedPrecondition(f"{machine.name} cannot be upgraded; {standing.message}", reason=standing.reason)
    return any(standing.stage is not Stage.DONE for _, standing in found)


def cancel(facts: Facts, *, actor: str) -> Draft:
    """Returns a draft that cancels the upgrade. Raises NotFound (NoUpgrade)."""
    if (upgrade := upgrade_of(facts.state)) is None:
        raise NotFound("this fabric has no upgrade to cancel", reason="NoUpgrade")
    draft = Draft(facts, upgrade)
    if upgrade.phase is not UpgradePhase.CANCELLED:
        draft.cancel(f"{actor} cancelled the upgrade to {upgrade.release}")
    return draft
