"""Tracks this member's role, and notifies listeners when it gains or loses leadership."""

from collections.abc import Callable

from cloudless.coordinator.raft.core.model import Role, State


def role_name(state: State) -> str:
    """Returns the member's role, named as in `engine.interface.EngineStatus`."""
    if state.role is Role.LEADER:
        return "leader"
    if state.id in state.configuration.removed:
        return "removed"
    if state.id not in state.voters:
        return "learner"
    return "follower" if state.role is Role.FOLLOWER else "candidate"


class LeadershipNotifier:
    """Notifies listeners of changes only, so the values they see alternate."""

    def __init__(self) -> None:
        self.leading = False
        self._listeners: list[Callable[[bool], None]] = []

    def add(self, listener: Callable[[bool], None]) -> None:
        """Registers a listener, and calls it at once with the current leadership state."""
        self._listeners.append(listener)
        listener(self.leading)

    def set(self, leading: bool) -> None:
        """Records whether this member leads, and calls the listeners if that has changed."""
        if leading != self.leading:
            self.leading = leading
            for listener in tuple(self._listeners):
                listener(leading)
