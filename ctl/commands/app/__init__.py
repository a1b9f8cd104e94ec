"""`app`: the revisions, updates and sources of apps."""

from __future__ import annotations

from cloudless.ctl.cli.tree import group
from cloudless.ctl.commands import describe, get

app = group("app", "Manage apps: their revisions, updates and sources.")

app.add(get.lister("apps"), describe.describer("app", "Show the status, resources and revisions of apps.", "shop"))
