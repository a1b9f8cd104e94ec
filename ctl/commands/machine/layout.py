"""Defines the directories that the installer uses: those of the system, or those of one user."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final


@dataclass(frozen=True, slots=True)
class Layout:
    programs: str
    settings: str
    state: str
    for_user: bool = False

    @classmethod
    def of_user(cls, home: Path) -> Layout:
        programs, settings, state = (
            f"{home}/{base}/cloudless-agent" for base in (".local/lib", ".config", ".local/state")
        )
        return cls(programs, settings, state, for_user=True)

    def has(self, role: str) -> bool:
        """Returns whether the installer was run for the role on this computer."""
        return Path(self.settings, f"{role}.yaml").exists()


SYSTEM: Final = Layout("/opt/cloudless", "/etc/cloudless", "/var/lib/cloudless")
