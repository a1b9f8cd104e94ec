"""Defines the command that lists a release whose files one coordinator has stored."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.upgrade import Upgrade, upgrade_of
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.errors import AlreadyExists

TABLE: Final = catalog.TABLE


@quick_frozen
class PutRelease(Command):
    release: Release = Release()
    current: bool = False
    drop: tuple[str, ...] = ()


def refuse_other(known: Release | None, release: Release) -> None:
    """Raises AlreadyExists if the known release of this name has other files."""
    if known is not None and known.files != release.files:
        raise AlreadyExists(
            f"the fabric has another release with the name {release.id}",
            reason="ReleaseExists",
            remedy="build the release again, which gives it a new serial",
        )


def put_release(t: Transition, command: PutRelease) -> ApplyResult:
    """Lists the release if it is new, may make it current, and drops the named unused releases."""
    before, release = t.state, command.release
    known = before.table(Release).get(TABLE.key(release))
    refuse_other(known, release)
    if known is None:
        known = replace(release, uploaded_at_ms=t.now_ms, current_index=0)
        t.put(TABLE, known)
        t.emit("release.uploaded", f"release/{release.id}", f"version {release.version} was uploaded")
    if command.current and catalog.current(t.state) != known:
        t.put(TABLE, replace(known, current_index=t.index))
    in_use = (release.id, (upgrade_of(t.state) or Upgrade()).release)
    for name in command.drop:
        if name not in in_use and ("", name) in t.state.table(Release):
            t.remove(TABLE, ("", name))
    return t.outcome(before, revision=known.revision)


COMMANDS: Final = (CommandType(PutRelease, put_release, since=catalog.SCHEMA),)
