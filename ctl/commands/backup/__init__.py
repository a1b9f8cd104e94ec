"""`backup`: shows which data has copies, and recovers from them. Each subcommand has a module."""

from __future__ import annotations

from cloudless.ctl.cli.tree import group
from cloudless.ctl.commands.backup import (
    defaults,
    extract,
    files,
    key,
    listing,
    recover,
    restore,
    schedule,
    status,
    target,
    verify,
)

backup = group("backup", "Show which data has copies, and recover from them.")
backup.add(status.status, defaults.defaults, schedule.schedule)
backup.add(listing.list_snapshots, verify.verify, files.files, extract.extract, restore.restore)
backup.add(target.target, key.key, recover.recover)
