"""Commands and tables."""

from cloudless.coordinator.resources.object import tables

COMMANDS = ()
TABLES = ()
DISK_TABLES = tables.ALL
