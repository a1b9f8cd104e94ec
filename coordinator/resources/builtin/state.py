"""The built-in worker has no state of its own: it is a workload, and its tasks are in their runs."""

from __future__ import annotations

from typing import Any, Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.table import Table

COMMANDS: Final[tuple[CommandType[Any], ...]] = ()
TABLES: Final[tuple[Table[Any], ...]] = ()
