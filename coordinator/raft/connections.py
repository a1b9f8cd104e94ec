"""Decides which members this member keeps connections to."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.raft.core.model import State
from cloudless.coordinator.raft.link import ChangeRequest, Transport

STRANGERS_MAX: Final = 16
INTRODUCTION: Final = "introduce"  # the kind of ChangeRequest that announces the sender's address; it has no response


class Connections:
    """Keeps connections to three groups of members.

    - The members of the current configuration.
    - During an uncommitted change, the previous members too, so that a removed member learns of its removal.
    - Unknown members (`_strangers`), which the local log does not list because it is behind or empty.

    Without responses, an unknown member can neither help this member catch up nor win its vote. A member therefore
    introduces itself when its requests go unanswered. It also does so after its address changed, until the
    configuration has the new address: if several members moved at once, there is no leader to update it.
    """

    def __init__(self, transport: Transport, *, member: str, address: str) -> None:
        self._transport = transport
        self._member = member
        self.address = address  # this member's current one
        self._strangers: dict[str, str] = {}  # oldest introduction first
        self._moved: dict[str, tuple[str, str]] = {}  # member -> (configured address, announced address)
        self._connected: dict[str, str] = {}
        self._refused: frozenset[str] = frozenset()
        self._heard: set[str] = set()

    def update(self, state: State) -> None:
        """Tells the transport which members to connect to and which to refuse, if that has changed."""
        committed = state.configuration_at(max(state.commit_index, state.log.base_index))
        wanted = _addresses(state)
        self._moved = {peer: (there, here) for peer, (there, here) in self._moved.items() if wanted.get(peer) == there}
        wanted |= {peer: here for peer, (_, here) in self._moved.items()}
        refused = frozenset(committed.removed)
        self._strangers = {
            peer: at for peer, at in self._strangers.items() if peer not in wanted and peer not in refused
        }
        wanted |= self._strangers
        wanted.pop(self._member, None)
        if wanted != self._connected:
            self._connected = wanted
            self._transport.connect(wanted)
        if refused != self._refused:
            self._refused = refused
            self._transport.refuse(refused)

    def heard_from(self, sender: str) -> None:
        self._heard.add(sender)

    def introduce(self, members: Iterable[str]) -> None:
        """Sends an introduction to each of `members` that has been silent since the last call."""
        for member in members:
            if member not in self._heard and member != self._member:
                self._transport.send(member, ChangeRequest(0, INTRODUCTION, self._member, self.address))
        self._heard.clear()

    def introduced(self, sender: str, address: str, state: State) -> None:
        """Records the address that `sender` announced. Its certificate proves its identity."""
        known = _addresses(state).get(sender)
        if known is not None:
            self._moved[sender] = (known, address)
            self.update(state)
            return
        self._strangers.pop(sender, None)
        if len(self._strangers) >= STRANGERS_MAX:
            del self._strangers[next(iter(self._strangers))]
        self._strangers[sender] = address
        self.update(state)


def _addresses(state: State) -> dict[str, str]:
    """Returns the addresses of the current members, and of the previous ones while a change is uncommitted."""
    committed = state.configuration_at(max(state.commit_index, state.log.base_index))
    return {member.id: member.address for member in (*committed.members, *state.configuration.members)}
