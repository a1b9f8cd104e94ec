"""Manages users' invitations, passwords, second factors and removal. It is above the subsystems whose records a removal
ends or names."""

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Returns this package's only background loop, the recorder of last use."""
    from cloudless.coordinator.people.accounts.last_use import UseRecorder

    return [UseRecorder(backend)]


SUBSYSTEM: Final = Subsystem(state=("accounts", "second_factors"), api=("accounts",), loops=_loops)
