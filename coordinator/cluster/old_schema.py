"""Handles a stored state in which a coordinator's log schema is before `OLDEST_SCHEMA`.

Apply behaves by the announced schemas, and no proposer of this release knows an older behaviour. So a coordinator that
is alone announces its schema before anything else is written, and one that has older peers does not run.
"""

from cloudless.build import version
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import AnnounceCoordinator, RemoveCoordinator
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Coordinator
from cloudless.core.oldest_release import refuse_outdated_coordinators


def refuse_skipped_release(state: State, own_id: str, *, on_trial: bool) -> None:
    """Raises FailedPrecondition (ReleaseSkipped) if another coordinator is outdated, or if the updater may still return
    this one to an outdated release. The state must be current."""
    members = versions.outdated_members(state)
    refuse_outdated_coordinators(member for member in members if member.id != own_id or on_trial)


async def take_over(store: Store[State], own_id: str, *, log_schema: int, is_restored: bool) -> None:
    """Raises the level of a state that only this coordinator runs. The other coordinators of a restored state are gone,
    and are removed. Raises as `Store.propose`."""
    state, actor = store.snapshot.state, f"coordinator/{own_id}"
    others = [member.id for member in versions.outdated_members(state) if member.id != own_id]
    if not versions.outdated_members(state) or (others and not is_restored):
        return
    own = state.coordinators.get(own_id) or Coordinator(id=own_id)
    announcement = AnnounceCoordinator(
        own_id, version(), log_schema, tuple(own.api_addresses), tuple(own.enroll_addresses), own.member_address
    )
    await store.propose(announcement, actor=actor)
    for other in others:
        await store.propose(RemoveCoordinator(other), actor=actor)
