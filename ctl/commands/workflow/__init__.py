"""`workflow`: validates, tests and builds workflows, and operates on their runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.ctl.cli.tree import Group

# Name, location and one line of help. A command's module is imported on first use.
_COMMANDS: Final[Mapping[str, tuple[str, str]]] = {
    # "NAME": ("workflow.MODULE:FUNCTION", "Summary."),
}

workflow = Group(
    name="workflow",
    lazy=_COMMANDS,
    help="""Develop workflows and operate on their runs.

    \b
    cloudlessctl apply -f orders.yaml
    cloudlessctl run workflow/orders --wait
    cloudlessctl get runs
    cloudlessctl describe run/12
    """,
)
