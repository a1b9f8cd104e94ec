"""People: invitations, passwords and removal. It is above the subsystems whose records a removal ends or names."""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(state=("accounts",), api=("accounts",), loops=lambda backend: [])
