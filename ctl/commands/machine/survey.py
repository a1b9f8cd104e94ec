"""Reads what a machine is, and what is installed on it. Changes nothing, and transfers no key."""

import base64
import dataclasses
import ipaddress
import re
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.commands.doctor.from_outside import is_for_others
from cloudless.ctl.commands.machine.layout import SYSTEM, Layout
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.errors import FailedPrecondition
from cloudless.machine import machine_id_of

if TYPE_CHECKING:
    from cloudless.contexts import Context

# Each line of its output is a field of `Survey`. The route lookup sends no packet.
_SCRIPT: Final = r"""
PATH=$PATH:/usr/sbin:/sbin LC_ALL=C
exec 2>/dev/null
programs=$1 settings=$2 state=$3 scope=$4
field() { printf '%s=%s\n' "$1" "$2"; }
flag() { key=$1; shift; if "$@" >/dev/null; then field "$key" yes; fi; }
setting() { sed -n "s/^$2:[ \"']*\([^\"' #]*\).*/\1/p" "$settings/$1.yaml"; }
agent=$(setting agent data_dir) coordinator=$(setting coordinator data_dir)
identity=${agent:-$state/agent}/identity coordinator=${coordinator:-$state/coordinator}
field system "$(uname -s)"
field processor "$(uname -m)"
field bits "$(getconf LONG_BIT)"
field host_name "$(uname -n)"
field outbound_address "$(ip route get 192.0.2.1 | sed -n 's/.* src \([^ ]*\).*/\1/p')"
flag systemd test -d /run/systemd/system
flag signed test -e "$programs/good/targets.json" -a "$programs/good" -ef "$programs/current"
flag firewalld systemctl is-active firewalld
flag battery sh -c 'for each in /sys/class/power_supply/*; do
  grep -qx Battery "$each/type" && ! grep -qx Device "$each/scope" && exit; done; exit 1'
flag ufw grep -x ENABLED=yes /etc/ufw/ufw.conf
field node "$(sed -n 's|^ *"spiffe_id": ".*/\(.*\)",$|\1|p' "$identity/credentials.json")"
field node_roots "$(sed -n 's|^ *"trust_bundle": "\(.*\)",$|\1|p' "$identity/credentials.json")"
field node_setting "$(setting agent node_name)"
flag node_key test -e "$identity/node.key"
field coordinator_directory "$coordinator"
field coordinator_setting "$(setting coordinator id)"
field coordinator_roots "$(sed 's/$/\\n/' "$coordinator/ca/root.pem" | tr -d '\n')"
flag joining grep ^join_token_file: "$settings/coordinator.yaml"
field node_certificate "$(sed -n 's|^ *"certificate_chain": "\(.*\)",$|\1|p' "$identity/credentials.json")"
field coordinator_id "$(cat "$coordinator/member/id")"
field boot_id "$(cat /proc/sys/kernel/random/boot_id)"
flag installed test -e "$programs" -o -e "$settings" -o -e "$state" -o -e /var/lib/private/cloudless
flag synchronised test "$(timedatectl show -p NTPSynchronized --value)" = yes
free() { for place; do [ ! -e "$place" ] || { df -Pk "$place" | awk 'NR == 2 { print $4 }'; return; }; done; }
field programs_free_kib "$(free "$programs" "${programs%/*}" ${scope:+"$HOME"} /)"
field state_free_kib "$(free "${agent:-$state/agent}" "$state" "${state%/*}" ${scope:+"$HOME"})"
field listening "$(ss -Hltnp | sed 's/$/\\n/' | tr -d '\n')"
field own_processes "$(systemctl $scope show -p MainPID --value cloudless-agent cloudless-coordinator | tr '\n' ' ')"
field routes "$(ip -4 route show table all | sed 's/$/\\n/' | tr -d '\n')"
field addresses "$(ip -o address | awk '{ sub("/.*", "", $4); printf "%s ", $4 }')"
field name_servers "$(sed -n 's/^nameserver *//p' /etc/resolv.conf /run/systemd/resolve/resolv.conf | tr '\n' ' ')"
field agent_file "$(base64 -w 0 "$settings/agent.yaml")"
field coordinator_file "$(base64 -w 0 "$settings/coordinator.yaml")"
field clock_s "$(date +%s)"
flag own_addresses grep -E '^[^#]*advertise(_enroll|_member)?:|^listen: *[^ #]' "$settings/coordinator.yaml"
"""


@dataclasses.dataclass(frozen=True)
class Survey:
    """Holds the facts read from a machine. A flag is "yes" or empty."""

    layout: Layout = SYSTEM  # of the installation that was looked at
    system: str = ""
    processor: str = ""
    bits: str = ""
    host_name: str = ""
    outbound_address: str = ""  # which a coordinator advertises by default
    systemd: str = ""
    signed: str = ""  # a release is installed, and has started
    firewalld: str = ""
    ufw: str = ""
    battery: str = ""  # it has one of its own, as a laptop does
    node: str = ""  # the name under which it is enrolled
    node_roots: str = ""  # PEM
    node_setting: str = ""
    node_key: str = ""  # it has tried to enrol
    coordinator_directory: str = ""
    coordinator_setting: str = ""
    coordinator_roots: str = ""  # PEM; empty until its coordinator belongs to a fabric
    joining: str = ""  # its coordinator was given a join token
    own_addresses: str = ""  # its settings decide what the coordinator advertises
    node_certificate: str = ""  # PEM
    coordinator_id: str = ""  # under which a fabric has admitted its coordinator
    boot_id: str = ""
    installed: str = ""  # it has programs, settings or state of Cloudless
    synchronised: str = ""  # its clock, by NTP
    clock_s: str = ""
    programs_free_kib: str = ""
    state_free_kib: str = ""
    listening: str = ""  # as `ss` lists TCP sockets
    own_processes: str = ""  # the ids of its agent and its coordinator
    routes: str = ""  # as `ip` lists those of IPv4
    addresses: str = ""
    name_servers: str = ""
    agent_file: str = ""  # base64
    coordinator_file: str = ""

    @property
    def agent_yaml(self) -> str:
        return base64.b64decode(self.agent_file).decode(errors="replace")

    @property
    def coordinator_yaml(self) -> str:
        return base64.b64decode(self.coordinator_file).decode(errors="replace")

    @property
    def machine_id(self) -> str:
        return machine_id_of(self.boot_id)

    def node_key_sha256(self) -> str:
        """Returns the SHA-256 of the node certificate's public key, or "" without a valid certificate."""
        from cryptography import x509

        from cloudless.identity.keys import public_key_sha256

        try:
            key: Any = x509.load_pem_x509_certificate(self.node_certificate.encode()).public_key()
        except ValueError:
            return ""
        return public_key_sha256(key)

    def listener(self, port: int, *, everywhere: bool = False) -> str:
        """Returns the other program that listens on this TCP port, or "". With `everywhere`, only one on all
        addresses."""
        own = [f"pid={pid}," for pid in self.own_processes.split()]
        for fields in (line.split() for line in self.listening.splitlines() if not any(pid in line for pid in own)):
            host, _, own_port = "".join(fields[3:4]).rpartition(":")
            if own_port == str(port) and (not everywhere or host in ("*", "0.0.0.0")):  # noqa: S104
                named = re.search(r'"([\w.+-]+)', " ".join(fields[5:]))
                return named[1] if named else "another program"
        return ""

    def networks(self) -> list[ipaddress.IPv4Network]:
        """Returns the networks that the machine routes, with its routers and name servers, but not an agent's
        routes."""
        own = (line for line in self.routes.splitlines() if " dev cloudless" not in line)
        texts = re.findall(r"\b\d+\.\d+\.\d+\.\d+(?:/\d+)?", " ".join((*own, self.name_servers)))
        return sorted({ipaddress.IPv4Network(text, strict=False) for text in texts})

    @property
    def architecture(self) -> str:
        from cloudless.release.metadata import architecture_of

        return architecture_of(self.processor)

    def node_name(self) -> str:
        """Returns the name that the machine's agent has, or would choose."""
        from_host = re.sub(r"[^a-z0-9-]+", "-", self.host_name.split(".")[0].lower()).strip("-")
        return self.node or self.node_setting or from_host

    def is_foreign_to(self, context: Context) -> bool:
        """Returns whether the machine's node or coordinator belongs to another fabric than the context's."""
        bundles = filter(None, (self.node_roots, self.coordinator_roots))
        return not all(context.is_replaced_by(dataclasses.replace(context, bundle=pem)) for pem in bundles)

    def advertised(self, *, dialled: str, resolved: Collection[str], accepted_at: str) -> list[str]:
        """Returns the addresses for a new coordinator, or none if the default serves, which also follows an address
        change.

        They are the one that the user dialled, and the machine's end of that connection, for nodes that cannot resolve
        the first.
        """
        if self.own_addresses or self.coordinator_roots or not is_for_others(dialled):
            return []
        own = self.outbound_address
        if dialled == own or (own in resolved and ipaddress.ip_address(own).is_private):  # a name on its LAN
            return []
        return [host for host in dict.fromkeys((dialled, accepted_at)) if is_for_others(host)]


def survey(remote: Remote, layout: Layout = SYSTEM) -> Survey:
    """Runs the survey script on the machine and returns its facts. Raises FailedPrecondition if no release runs
    there."""
    known = {field.name for field in dataclasses.fields(Survey)} - {"layout"}
    output = remote.run(_SCRIPT, layout.programs, layout.settings, layout.state, "--user" if layout.for_user else "")
    lines = (line.partition("=") for line in output.splitlines())
    found = Survey(layout, **{key: value.replace("\\n", "\n") for key, _, value in lines if key in known})
    if found.system != "Linux" or not (found.systemd or layout.for_user):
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
    """Returns the host in brackets if it is an IPv6 address without them, and otherwise unchanged."""
    return f"[{host}]" if ":" in host and not host.startswith("[") else host
