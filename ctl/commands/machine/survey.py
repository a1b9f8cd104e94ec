"""Reads what a machine is, and what is installed on it. Changes nothing, and transfers no key."""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.contexts import Context

# Each line of its output is a field of `Survey`. The route lookup sends no packet.
_SCRIPT: Final = r"""
PATH=$PATH:/usr/sbin:/sbin LC_ALL=C
exec 2>/dev/null
field() { printf '%s=%s\n' "$1" "$2"; }
flag() { key=$1; shift; if "$@" >/dev/null; then field "$key" yes; fi; }
setting() { sed -n "s/^$2:[ \"']*\([^\"' #]*\).*/\1/p" "/etc/cloudless/$1.yaml"; }
agent=$(setting agent data_dir) coordinator=$(setting coordinator data_dir)
identity=${agent:-/var/lib/cloudless/agent}/identity coordinator=${coordinator:-/var/lib/cloudless/coordinator}
field system "$(uname -s)"
field processor "$(uname -m)"
field bits "$(getconf LONG_BIT)"
field host_name "$(uname -n)"
field outbound_address "$(ip route get 192.0.2.1 | sed -n 's/.* src \([^ ]*\).*/\1/p')"
flag systemd test -d /run/systemd/system
flag signed test -e /opt/cloudless/good/targets.json -a /opt/cloudless/good -ef /opt/cloudless/current
flag firewalld systemctl is-active firewalld
flag ufw grep -x ENABLED=yes /etc/ufw/ufw.conf
field node "$(sed -n 's|^ *"spiffe_id": ".*/\(.*\)",$|\1|p' "$identity/credentials.json")"
field node_roots "$(sed -n 's|^ *"trust_bundle": "\(.*\)",$|\1|p' "$identity/credentials.json")"
field node_setting "$(setting agent node_name)"
flag node_key test -e "$identity/node.key"
field coordinator_directory "$coordinator"
field coordinator_setting "$(setting coordinator id)"
field coordinator_roots "$(sed 's/$/\\n/' "$coordinator/ca/root.pem" | tr -d '\n')"
flag joining grep ^join_token_file: /etc/cloudless/coordinator.yaml
flag own_addresses grep -E '^[^#]*advertise(_enroll|_member)?:|^listen: *[^ #]' /etc/cloudless/coordinator.yaml
"""


@dataclasses.dataclass(frozen=True)
class Survey:
    """A flag is "yes" or empty."""

    system: str = ""
    processor: str = ""
    bits: str = ""
    host_name: str = ""
    outbound_address: str = ""  # which a coordinator advertises by default
    systemd: str = ""
    signed: str = ""  # a release is installed, and has started
    firewalld: str = ""
    ufw: str = ""
    node: str = ""  # the name under which it is enrolled
    node_roots: str = ""  # PEM
    node_setting: str = ""
    node_key: str = ""  # it has tried to enrol
    coordinator_directory: str = ""
    coordinator_setting: str = ""
    coordinator_roots: str = ""  # PEM; empty until its coordinator belongs to a fabric
    joining: str = ""  # its coordinator was given a join token
    own_addresses: str = ""  # its settings decide what the coordinator advertises

    @property
    def architecture(self) -> str:
        from cloudless.release.metadata import architecture_of

        return architecture_of(self.processor)

    def node_name(self) -> str:
        """The name that its agent has, or would choose."""
        from_host = re.sub(r"[^a-z0-9-]+", "-", self.host_name.split(".")[0].lower()).strip("-")
        return self.node or self.node_setting or from_host

    def is_foreign_to(self, context: Context) -> bool:
        """Whether its node or coordinator belongs to another fabric."""
        bundles = filter(None, (self.node_roots, self.coordinator_roots))
        return not all(context.is_replaced_by(dataclasses.replace(context, bundle=each)) for each in bundles)

    def advertised(self, *, dialled: str, resolved: Collection[str], accepted_at: str) -> list[str]:
        """The addresses for a new coordinator: the one that the user dialled, and the machine's end of that connection,
        for nodes that cannot resolve the first. Empty if the default serves, which also follows an address change."""
        if self.own_addresses or self.coordinator_roots or not _is_for_others(dialled):
            return []
        own = self.outbound_address
        if dialled == own or (own in resolved and ipaddress.ip_address(own).is_private):  # a name on its LAN
            return []
        return [each for each in dict.fromkeys((dialled, accepted_at)) if _is_for_others(each)]


def survey(remote: Remote) -> Survey:
    """Raises FailedPrecondition if no release can run on the machine."""
    known = {field.name for field in dataclasses.fields(Survey)}
    lines = (line.partition("=") for line in remote.run(_SCRIPT).splitlines())
    found = Survey(**{key: value.replace("\\n", "\n") for key, _, value in lines if key in known})
    if found.system != "Linux" or not found.systemd:
        raise FailedPrecondition(
            f"{remote.name} does not run Linux with systemd",
            reason="MachineUnsupported",
            remedy="docs/install.md describes other systems",
        )
    if found.architecture not in ("amd64", "arm64") or found.bits != "64":
        raise FailedPrecondition(
            f"{remote.name} runs {found.bits}-bit programs on {found.processor}; releases are for 64-bit x86 and ARM",
            reason="MachineUnsupported",
            remedy="install a 64-bit operating system",
        )
    return found


def bracketed(host: str) -> str:
    return f"[{host}]" if ":" in host and not host.startswith("[") else host


def _is_for_others(host: str) -> bool:
    """False for the near end of a tunnel, for example."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host not in ("", "localhost")
    return not (address.is_loopback or address.is_link_local)
