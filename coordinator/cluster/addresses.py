"""Lists the current addresses of the fabric's coordinators, from the log and from this process's own listeners.

Agents, users and join tokens get their addresses from here, at the time of each request.
"""

from collections.abc import Callable
from typing import Any

from cloudless.coordinator.core.state import State
from cloudless.core.model import Coordinator


class Directory:
    """Reads the newest state on each call, and caches the results while the coordinators are unchanged. An unchanged
    result is the same object. Event loop only.

    To detect changes, watch the store, call again after each change of kind "coordinator", and compare with `is`.
    """

    def __init__(self, coordinator_id: str, state: Callable[[], State]) -> None:
        self.coordinator_id = coordinator_id
        self.own_api: tuple[str, ...] = ()
        self.own_enroll: tuple[str, ...] = ()
        self.own_member = ""  # empty: no member listener
        self.own_http = ""  # as it is bound; empty: no HTTP listener
        self.own_key_sha256 = ""  # of the TLS key, which lasts as long as this process
        self._state = state
        self._seen: Any = None  # the coordinator map from which the cached results below were computed
        self._others: tuple[Coordinator, ...] = ()
        self._api: tuple[str, ...] = ()
        self._enroll: tuple[str, ...] = ()

    def listening(self, *, api: tuple[str, ...], enroll: tuple[str, ...], member: str = "") -> None:
        """Sets this coordinator's own addresses (host:port), once its listeners are bound."""
        self.own_api, self.own_enroll, self.own_member = api, enroll, member
        self._seen = None

    def api_addresses(self) -> tuple[str, ...]:
        """Returns the host:port of each coordinator's mTLS listener: this one first, then the others by id."""
        self._refresh_cache()
        return self._api

    def enroll_addresses(self) -> tuple[str, ...]:
        """Returns the host:port of each coordinator's enrolment listener: this one first, then the others by id."""
        self._refresh_cache()
        return self._enroll

    def others(self) -> tuple[Coordinator, ...]:
        """Returns the other coordinators that are not removed, by id. Each has no addresses until it announces
        itself."""
        self._refresh_cache()
        return self._others

    def others_enroll(self) -> tuple[str, ...]:
        """Returns the host:port of the other coordinators' enrolment listeners, by id."""
        return _unique(*(other.enroll_addresses for other in self.others()))

    def _refresh_cache(self) -> None:
        """Recomputes the other coordinators and the address lists, if the coordinators' records changed."""
        known = self._state().coordinators
        if known is self._seen:
            return
        self._seen = known
        self._others = tuple(
            known[name] for name in sorted(known) if name != self.coordinator_id and not known[name].removed
        )
        api = _unique(self.own_api, *(other.api_addresses for other in self._others))
        enroll = _unique(self.own_enroll, *(other.enroll_addresses for other in self._others))
        # Keep the same objects if they are equal, so that a coordinator's new version does not notify every agent.
        self._api = self._api if api == self._api else api
        self._enroll = self._enroll if enroll == self._enroll else enroll


def _unique(*groups: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(address for group in groups for address in group))
