"""Reads what the agent has last recorded about its subsystems."""

from pathlib import Path

import msgspec

from cloudless.agent.paths import SUBSYSTEMS_FILE


def reasons(data_dir: Path) -> dict[str, str]:
    """Returns the reason for each subsystem that is off, by the name of its feature."""
    try:
        return msgspec.json.decode((data_dir / SUBSYSTEMS_FILE).read_bytes(), type=dict[str, str])
    except OSError, msgspec.DecodeError:
        return {}
