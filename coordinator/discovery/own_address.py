"""Keeps the addresses that this coordinator advertises current while its machine's address changes."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Sequence
from typing import Final

import structlog

from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.rpc.connections import addresses
from cloudless.discovery import choice

_LOOK_INTERVAL_S: Final = 1.0
_NAME_INTERVAL_S: Final = 60.0

log = structlog.get_logger(__name__)


class OwnAddress:
    """Publishes this coordinator's addresses. Event loop only. `api`, `enroll` and `member` are the bound addresses;
    `member` is empty without that listener. `recorded` holds the API addresses that the log has for this coordinator.
    `member_moved` gets each new member address.

    `here` is the API listener's address on this machine, which differs from the advertised one behind NAT.
    """

    def __init__(
        self,
        config: CoordinatorConfig,
        directory: Directory,
        *,
        api: str,
        enroll: str,
        member: str,
        recorded: Sequence[str],
        member_moved: Callable[[str], None],
    ) -> None:
        """Determines this machine's address and host name, and publishes them to the directory."""
        self._listen, self._directory, self._member_moved = config.listen, directory, member_moved
        self.api, self._enroll, self._member = api, enroll, member
        self._names = choice.NAME in config.discovery.methods and addresses.is_wildcard(api)
        # The name stays once it has resolved: DNS lags behind a change, which is when nodes need it.
        former = (choice.host_of(address) for address in recorded[1:] if self._names)
        self._name = next((host for host in former if _is_host_name(host)), "")
        self._host = addresses.own_host()
        self.here = ""
        self._publish()

    async def run(self) -> None:
        """Publishes the addresses again whenever the machine's address or name changes, until cancelled."""
        async with asyncio.TaskGroup() as group:
            if self._names and not self._listen.advertise:
                group.create_task(self._follow_name())
            while True:
                await asyncio.sleep(_LOOK_INTERVAL_S)
                host = addresses.own_host()
                if choice.moves(
                    self._host, outbound=host, still_own=addresses.source_towards(self._host) == self._host
                ):
                    self._host = host
                    self._publish()

    async def _follow_name(self) -> None:
        """Looks up the host's name periodically, and publishes the addresses again when it changes."""
        while True:
            if (name := await asyncio.to_thread(name_of, self._host)) not in ("", self._name):
                self._name = name
                self._publish()
            await asyncio.sleep(_NAME_INTERVAL_S)

    def _publish(self) -> None:
        """Recomputes the advertised API, enrollment and member addresses, and stores them in the directory."""
        listen, directory = self._listen, self._directory

        def advertised(configured: tuple[str, ...], bound: str) -> tuple[str, ...]:
            """Returns the addresses to advertise for a listener, with the host name if none are configured."""
            named = self._name and not listen.advertise and not configured and addresses.is_wildcard(bound)
            by_name = [choice.at_host(bound, self._name)] if named else []
            return (*addresses.advertised(configured, bound, own=self._host), *by_name)

        before, (self.here,) = self.here, addresses.advertised((), self.api, own=self._host)
        if before and before != self.here:
            log.warning("coordinator.address_changed", was=before, now=self.here)
        given = (listen.advertise_member,) if listen.advertise_member else ()
        member = advertised(given, self._member)[0] if self._member else ""
        if member != directory.own_member:
            self._member_moved(member)
        directory.listening(
            api=advertised(listen.advertise, self.api),
            enroll=advertised(listen.advertise_enroll, self._enroll),
            member=member,
        )


def name_of(host: str) -> str:
    """Returns this machine's host name, in a form that resolves to this IP address; "" if there is none. Blocks.

    Debian resolves the plain name to 127.0.1.1, so the reverse lookup supplies the name that the router registered.
    """
    names = [socket.gethostname()]
    with contextlib.suppress(OSError):
        names.insert(0, socket.gethostbyaddr(host)[0])
    for name in filter(_is_host_name, names if host != addresses.NO_ROUTE else ()):
        with contextlib.suppress(OSError, UnicodeError):
            if any(found[4][0] == host for found in socket.getaddrinfo(name, None)):
                return name
    return ""


def _is_host_name(name: str) -> bool:
    """Returns whether the name's first label is this machine's host name. A provider's reverse name, such as
    host-203-0-113-7.example.net, does not move with the machine."""
    return name.isascii() and name.partition(".")[0].lower() == socket.gethostname().partition(".")[0].lower()
