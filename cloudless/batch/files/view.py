"""Sets up the view of one batch or cluster, and hides what items must not see."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from cloudless.batch import world
from cloudless.batch.core.facts import Layout
from cloudless.batch.files import layout, paths, trees
from cloudless.batch.files.access import Access
from cloudless.batch.files.contents import Catalogue
from cloudless.batch.files.named import Named
from cloudless.batch.files.project import Project
from cloudless.batch.state import STATE
from cloudless.core.replacing import replace
from cloudless.core.spec import BatchCommand


class Visibility:
    """Says whether items see a path of this machine. They see no `excluded` one, no token for models, no results of
    batches, and no compiled modules of Python but installed ones. Nor do they see what `is_hidden_output`."""

    def __init__(self, excluded: Iterable[str | Path]) -> None:
        tops = [
            form(str(path))
            for path in (*excluded, *layout.model_tokens())
            for form in (os.path.abspath, paths.resolved)
        ]
        # A file system may ignore the case of letters.
        self._excluded = tuple({os.path.join(top, "").casefold() for top in tops})
        self.is_hidden_output: Callable[[str], bool] = lambda _: False

    def __call__(self, path: str) -> bool:
        directory, _, name = path.rpartition(os.sep)
        if (
            (directory.endswith("__pycache__") and "/lib/python" not in directory)
            or name.startswith(STATE)
            or f"{path}{os.sep}".casefold().startswith(self._excluded)
        ):
            return False
        return not (
            self.is_hidden_output(path) or (name.startswith("map-") and os.path.isdir(os.path.join(path, STATE)))
        )


def opened(
    named: Sequence[Named],
    is_visible: Callable[[str], bool],
    catalogue: Catalogue,
    *,
    has_image: bool = False,
    digest_of: Callable[[str], str] = trees.digest_of,
) -> tuple[Project, Access]:
    """Returns the project of a command that names these files, and what lent nodes may have of it."""
    outside = {os.path.dirname(path) for each in named for path in each.inputs if paths.is_outside(path)}
    project = Project(layout.layout_of(outside, has_image=has_image), catalogue, is_visible, digest_of)
    access = Access(project.layout)
    for each in named:
        access.grant(each)
    return project, access


def command_in(where: Layout, each: BatchCommand, *, has_image: bool) -> BatchCommand:
    """Returns the command with its directory and home. An image keeps its own home, where it may have settings."""
    directory = where.directory.encode(errors="replace").decode()  # nodes take the exact name from the layout
    if has_image:
        return replace(each, directory=directory, home="")
    return replace(each, directory=directory, home=where.home, env={**world.account(), **each.env})
