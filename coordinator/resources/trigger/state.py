"""Triggers have no commands of their own: they change engine records through `ChangeRuns`."""

from __future__ import annotations

from typing import Final

COMMANDS: Final = ()
TABLES: Final = ()
