"""Commands and tables."""

COMMANDS = ()
TABLES = ()
DISK_TABLES = ()
