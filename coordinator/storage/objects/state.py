"""Registers the commands and tables of object metadata."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.storage.core.object_store import LEDGER, USAGE
from cloudless.coordinator.storage.objects import apply, commands, tables

# A repeat of any of these is stale or harmless. Receipts, not the deduplication cache, answer retried requests.
COMMANDS: Final = (
    CommandType(commands.ChangeObjects, apply.change_objects, since=16, remembered=False),
    CommandType(commands.EmptyObjectTrash, apply.empty_trash, since=16, remembered=False),
    CommandType(commands.PurgeBucketRows, apply.purge_bucket_rows, since=16, remembered=False),
    CommandType(commands.SetExpiryTime, apply.set_expiry_time, since=16, remembered=False),
)
TABLES: Final = (LEDGER, USAGE)
DISK_TABLES: Final = tables.ALL
