"""Keeps a fabric from skipping the release that it must pass through."""

from pathlib import Path

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.oldest_release import is_after_oldest, refuse_outdated_coordinators
from cloudless.ctl.app import App
from cloudless.release import metadata


def refuse_skipped_release(app: App, directory: Path | None) -> None:
    """Raises FailedPrecondition (ReleaseSkipped) if the fabric is too old for the release in `directory`; None stands
    for this program's own. Raises ReleaseRefused or OSError for a directory that has no release."""
    if directory is None or is_after_oldest(metadata.load(directory).version):
        members = rpc.ListCoordinators(app.client, control_pb2.ListCoordinatorsRequest()).coordinators
        refuse_outdated_coordinators(members)
