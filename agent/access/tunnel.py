"""Writes a gateway's link, peers and rules to the kernel, in an order that never admits a device without its rules."""

import time
from collections.abc import Sequence
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final

from cloudless.agent.access import rules, wireguard
from cloudless.agent.access.devices import Devices
from cloudless.agent.network import survey
from cloudless.agent.network.addresses import access_link, gateway
from cloudless.agent.network.firewall import host_firewall
from cloudless.agent.network.kernel import netfilter, nft
from cloudless.agent.network.kernel.netlink import Netlink, Network
from cloudless.agent.network.kernel.tables import Table, script
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.resources.access import keys

_POLL_INTERVAL_S_MIN: Final = 1.0  # a rollout must not start a process with each of its changes
_CHECK_INTERVAL_S: Final = 10.0  # the node may move to another network


class Tunnel:
    """Configures the WireGuard link, from one thread at a time. Its methods block, and raise CloudlessError or
    OSError."""

    def __init__(self, bridge: str, key_file: Path, port: int) -> None:
        self.public_key = self.implementation = ""
        self._bridge, self._link, self._key_file, self._port = bridge, access_link(bridge), key_file, port
        self._tables: dict[str, Table] = {}
        self._compiled: tuple[Devices, rules.Fabric] | None = None
        self._admitted: Devices | None = None  # None: the link's state is unknown
        self._handshakes_ms: dict[str, int] = {}
        self._polled_s = self._checked_s = 0.0

    def sync(self, devices: Devices, fabric: rules.Fabric) -> dict[str, int]:
        """Writes the rules and peers to the kernel, and returns recent handshakes. After a failure the link is gone,
        because it might admit a revoked device."""
        try:
            is_new = self._admitted is None or self._admitted.network != devices.network
            if is_new or time.monotonic() - self._checked_s >= _CHECK_INTERVAL_S:
                self._check_unused(devices.network, fabric.inside)
            self._write_rules(devices, fabric)
            if devices != self._admitted or time.monotonic() - self._polled_s >= _POLL_INTERVAL_S_MIN:
                host_firewall.allow_devices(self._bridge, self._port, replace=self._admitted is None)
                if devices != self._admitted:
                    self._admit(devices)
                self._handshakes_ms, self._polled_s = wireguard.handshakes_ms(self._link), time.monotonic()
            return self._handshakes_ms
        except CloudlessError, OSError:
            self.shut()
            raise

    def shut(self) -> None:
        """Deletes the WireGuard link, and forgets the rules and peers that were written."""
        self._tables, self._compiled, self._admitted = {}, None, None
        wireguard.remove_link(self._link)

    def has_lost_rules(self) -> bool:
        """Returns whether another program has removed a table, as `nft flush ruleset` does. Safe in any thread."""
        return not self._tables.keys() <= netfilter.tables()

    def _check_unused(self, network: IPv4Network, inside: Sequence[str]) -> None:
        """Raises FailedPrecondition if the node already uses addresses of the devices' network. The rules drop packets
        from that network on every other link, which would cut the node off such a LAN."""
        self._checked_s = time.monotonic()
        used: list[Network] = list(survey.survey(self._bridge, survey.name_servers()).spared(network))
        with Netlink() as kernel:
            others = {link.index for link in kernel.links() if link.name != self._link and not link.master}
            used += [
                address.network for link, address in kernel.all_addresses() if link in others and address.version == 4
            ]
        if any(network.overlaps(other) for other in (*used, *map(IPv4Network, inside))):
            raise FailedPrecondition(
                f"the node already uses addresses of {network}", remedy="change network.devices of the coordinators"
            )

    def _write_rules(self, devices: Devices, fabric: rules.Fabric) -> None:
        """Applies the changes to the nftables tables, or all of them if they were lost, in one script."""
        known = {} if self.has_lost_rules() else self._tables
        if known and (devices, fabric) == self._compiled:
            return
        wanted = rules.tables(self._bridge, devices, fabric)
        if text := "".join(script(known.get(table.name), table) for table in wanted):
            nft.run(text)
        self._tables, self._compiled = {table.name: table for table in wanted}, (devices, fabric)

    def _admit(self, devices: Devices) -> None:
        """Ensures that the WireGuard link exists, and sets its peers to these devices."""
        key = wireguard.private_key(self._key_file)
        self.public_key = keys.public_of(key)
        self.implementation = wireguard.ensure_link(self._link, gateway(devices.network), port=self._port)
        peers = {device.public_key: address for address, device in devices.by_address.items()}
        wireguard.set_peers(self._link, peers, key=key, port=self._port)
        self._admitted = devices


def remove(bridge: str) -> None:
    """Removes the link, then the rules. Idempotent. Blocks."""
    wireguard.remove_link(access_link(bridge))
    if found := netfilter.tables() & set(rules.table_names(bridge).values()):
        nft.run("".join(f"delete table {name}\n" for name in found))
    host_firewall.remove_device_rules(bridge)
