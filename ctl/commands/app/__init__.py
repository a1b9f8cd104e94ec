"""`app`: the revisions, updates and sources of apps."""

from __future__ import annotations

from cloudless.ctl.cli.tree import group
from cloudless.ctl.commands import describe, get
from cloudless.ctl.commands.app import apply, export, revisions
from cloudless.ctl.commands.app.grant import grant, revoke

app = group("app", "Manage apps: their revisions, updates and sources.")

app.add(get.lister("apps"), describe.describer("app", "Show the status, resources and revisions of apps.", "shop"))
app.add(apply.apply, apply.delete, revisions.history, revisions.diff, revisions.rollback, export.export)
app.add(grant, revoke)
