"""Manages a WireGuard link with wg(8), which configures the kernel and wireguard-go alike.

Every function blocks, and raises FailedPrecondition or OSError.
"""

import errno
import shutil
import socket
import subprocess
from collections.abc import Mapping
from ipaddress import IPv4Interface
from pathlib import Path
from typing import Final

from cloudless.agent.network import forwarding
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.rootless import host as host_network
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_private
from cloudless.resources.access import keys
from cloudless.resources.access.model import MTU, is_key

_TIMEOUT_S: Final = 30


def private_key(path: Path) -> str:
    """Returns the private key, creating it on first use. A damaged key raises, and is not replaced, because every
    device's configuration depends on it."""
    if not path.exists():
        write_private(path, f"{keys.generate()}\n".encode())
    key = path.read_text(errors="replace").strip()
    if not is_key(key):
        raise FailedPrecondition(
            f"{path} is not a WireGuard key", remedy="restore it, or delete it and give each device the new public key"
        )
    return key


def ensure_link(name: str, address: IPv4Interface, *, port: int) -> str:
    """Creates or adopts the link. Returns the name of its implementation."""
    with Netlink() as kernel:
        if kernel.link(name) is None:
            _wg("--version")
            _check_port(port)
            _create(kernel, name)
        if (link := kernel.link(name)) is None:
            raise FailedPrecondition("wireguard-go did not create its link", remedy="check that /dev/net/tun exists")
        for old in set(kernel.addresses(link.index)) - {address}:
            kernel.delete_address(link.index, old)
        kernel.set_mtu(link.index, MTU)
        kernel.add_address(link.index, address)
        kernel.set_up(link.index)
    forwarding.enable()
    # The ingress proxy may listen on loopback. `rules` drops the packets that a device itself addresses there.
    Path("/proc/sys/net/ipv4/conf", name, "route_localnet").write_text("1")
    return "kernel" if link.kind == "wireguard" else "wireguard-go"


def _check_port(port: int) -> None:
    """Raises FailedPrecondition if the node is rootless or cannot bind the UDP port."""
    if host_network.is_rootless():
        raise FailedPrecondition("a rootless node cannot be a gateway", remedy="label a node that runs as root")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind(("", port))
        except OSError as error:
            raise FailedPrecondition(
                f"cannot listen on UDP port {port}: {error.strerror}", remedy="set access.port of the agent"
            ) from None


def _create(kernel: Netlink, name: str) -> None:
    """Creates the WireGuard link in the kernel, or starts wireguard-go if the kernel lacks support."""
    try:
        kernel.add_link(name, kind="wireguard")
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        _start_userspace(name)


def _start_userspace(name: str) -> None:
    """Starts wireguard-go, which becomes a daemon and exits when its link is deleted."""
    program = shutil.which("wireguard-go")
    if program is None:
        raise FailedPrecondition(
            "the kernel has no WireGuard, and wireguard-go is not installed", remedy="apt-get install wireguard-go"
        )
    null = subprocess.DEVNULL
    try:
        subprocess.run(
            [program, name], stdin=null, stdout=null, stderr=null, env={}, cwd="/", start_new_session=True,
            timeout=_TIMEOUT_S, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        raise FailedPrecondition(f"wireguard-go did not start within {_TIMEOUT_S} s") from None


def set_peers(name: str, peers: Mapping[str, str], *, key: str, port: int) -> None:
    """Sets the link's key, port and `peers`, which are addresses by public key. The sessions of unchanged peers
    continue."""
    sections = (f"[Peer]\nPublicKey = {public}\nAllowedIPs = {address}/32\n" for public, address in peers.items())
    text = f"[Interface]\nPrivateKey = {key}\nListenPort = {port}\n{''.join(sections)}"
    _wg("syncconf", name, "/dev/stdin", stdin=text)


def handshakes_ms(name: str) -> dict[str, int]:
    """Returns the time of each peer's last handshake, by public key."""
    rows = (line.split() for line in _wg("show", name, "latest-handshakes").splitlines())
    return {key: int(at_s) * 1000 for key, at_s in rows if int(at_s)}


def remove_link(name: str) -> None:
    """Deletes the link if it exists."""
    with Netlink() as kernel:
        if (link := kernel.link(name)) is not None:
            kernel.delete_link(link.index)


def _wg(*words: str, stdin: str = "") -> str:
    """Runs `wg` and returns its output, or raises FailedPrecondition if it is missing, fails or hangs."""
    if (program := shutil.which("wg")) is None:
        raise FailedPrecondition("wg is not installed", remedy="apt-get install wireguard-tools")
    try:
        done = subprocess.run(
            [program, *words], input=stdin, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        raise FailedPrecondition(f"wg {words[0]} did not finish within {_TIMEOUT_S} s") from None
    if done.returncode:
        raise FailedPrecondition(f"wg {words[0]} failed: {done.stderr.strip()}")
    return done.stdout
