"""Defines `backup`, which protects data, inspects its copies and restores it. Each subcommand has a module."""

from cloudless.ctl.cli.tree import group
from cloudless.ctl.commands.backup import (
    defaults,
    extract,
    files,
    key,
    listing,
    now,
    recover,
    restore,
    schedule,
    status,
    target,
    verify,
)

backup = group(
    "backup",
    "Protect data, inspect its copies, and restore it.",
    headings={
        "Protect": ("now", "target", "key", "defaults", "schedule", "save-fabric"),
        "Inspect": ("status", "list", "files", "verify"),
        "Restore apps and data": ("restore-data", "restore-volume", "restore-files"),
        "Restore the coordinators": ("restore-fabric", "restore-quorum", "fetch-fabric"),
    },
)
backup.add(now.now, status.status, defaults.defaults, schedule.schedule)
backup.add(listing.list_snapshots, verify.verify, files.files, extract.extract, restore.restore)
backup.add(target.target, key.key, recover.recover)
backup.add_lazy("save-fabric", "cluster_backup:backup")
backup.add_lazy("restore-volume", "volume.transfers:restore")
backup.add_lazy("restore-quorum", "cluster_backup:recover")
backup.add_lazy("fetch-fabric", "fetch_backup:fetch_backup")
