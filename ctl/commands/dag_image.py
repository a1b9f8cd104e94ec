"""Lets a command that reads DAG files build their image, for a job that imports them."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cloudless.ctl.app import App
    from cloudless.manifest.built_images import PinnedImage
    from cloudless.manifest.local_work import DagImage


def dag_image(app: App, image: DagImage) -> PinnedImage:
    """Builds the DAG files' image if necessary, and returns its pinned reference."""
    from cloudless.ctl.commands.workflow.building.dags import provided  # few commands need it

    return provided(app, image)
