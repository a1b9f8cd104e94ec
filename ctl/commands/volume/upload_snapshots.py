"""Takes the snapshots from which a user can undo what an upload deletes or replaces in a volume."""

from contextlib import suppress

from cloudless.core.syntax.labels import BEFORE_UPLOAD, UPLOAD_SNAPSHOTS_KEPT
from cloudless.ctl.commands.volume import snapshots
from cloudless.ctl.commands.volume.target import Target
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volumesnapshot.resource import STUB, snapshots_of
from cloudless.errors import CloudlessError


def take(target: Target, *, deletes: bool) -> str:
    """Takes a snapshot, deletes the oldest ones of its kind, and returns its name once it is ready.

    Raises CloudlessError, and then leaves none.
    """
    app, value = target.app, "deletion" if deletes else "replacement"
    earlier = snapshots_of(app, Query(target.namespace, selector=f"{BEFORE_UPLOAD}={value}"), target.name)
    name = snapshots.take(app, target.name, {BEFORE_UPLOAD: value}, target.timeout_ms)
    for old in earlier[: 1 - UPLOAD_SNAPSHOTS_KEPT]:
        with suppress(CloudlessError):  # such as one that a restore is reading; the next upload tries again
            STUB.delete(app, target.namespace, old.metadata.name)
    return name


def undo_hint(target: Target, snapshot: str) -> str:
    """Returns a hint with the command that restores the volume from the snapshot."""
    return (
        f"hint: to undo that: cloudlessctl -n {target.namespace} volume restore {target.name} {snapshot}; "
        "for single files, use `volume clone` and `cp`"
    )


def redeploy_hint(target: Target, snapshot: str) -> str:
    """Returns a hint to deploy the earlier files again, with the command that fetches one."""
    return (
        "hint: to undo that, deploy the earlier files again; to fetch one: "
        f"cloudlessctl -n {target.namespace} cp snapshot/{snapshot}:/PATH ."
    )
