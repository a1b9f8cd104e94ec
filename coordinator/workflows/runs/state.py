"""Registers the commands and tables of workflow runs."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.workflows.core import records
from cloudless.coordinator.workflows.runs import apply, commands, tables

COMMANDS: Final = (CommandType(commands.ChangeRuns, apply.change_runs, since=records.SCHEMA),)
TABLES: Final = (records.VERSIONS, records.RUNS, records.RECORDS)
DISK_TABLES: Final = tables.ALL
