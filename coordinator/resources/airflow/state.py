"""Airflow's routes store nothing of their own."""

from __future__ import annotations

from typing import Final

COMMANDS: Final = ()
TABLES: Final = ()
