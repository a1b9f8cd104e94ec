"""Finds the releases whose files are gone. A backup or recovery copy lists the releases, without their files."""

from collections.abc import Callable

from cloudless.coordinator.core.state import State
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.upgrade import report_of


def lost_releases(state: State, own_id: str, lacks_files: Callable[[catalog.Release], object]) -> list[str]:
    """Returns the ids of the releases that this coordinator lacks, and that no other one has reported as stored."""
    others = (name for name, record in state.coordinators.items() if name != own_id and not record.removed)
    elsewhere = {stored for name in others if (report := report_of(state, name)) for stored in report.stored}
    return [release.id for release in catalog.listed(state) if release.id not in elsewhere and lacks_files(release)]
