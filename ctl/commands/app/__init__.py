"""Implements `app`, which manages the revisions, updates and sources of apps."""

from cloudless.ctl.cli.tree import group
from cloudless.ctl.commands import describe, get
from cloudless.ctl.commands.app import apply, export, follow, restore, revisions, sync
from cloudless.ctl.commands.app.grant import grant, revoke
from cloudless.ctl.commands.app.update import update, update_policy

app = group("app", "Manage apps: their revisions, updates and sources.")

app.add(get.lister("apps"), describe.describer("app", "Show the status, resources and revisions of apps.", "shop"))
app.add(apply.apply, apply.delete, revisions.history, revisions.diff, revisions.rollback, export.export)
app.add(follow.follow, sync.sync, sync.approve, follow.unfollow)
app.add(update, update_policy, restore.restore_points, restore.restore)
app.add(grant, revoke)
