"""Names the ports that a fabric opens on this computer, and the firewall that keeps other devices from them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.ctl.commands.doctor.from_outside import is_for_others
from cloudless.ctl.commands.machine.preflight import Plan
from cloudless.ctl.commands.machine.settings_file import SettingsFile
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.findings import WARNING, Diagnosis


@dataclass(frozen=True, slots=True)
class OpenPort:
    number: int
    protocol: str
    use: str
    is_needed: bool = True  # by the other devices of a fabric with one coordinator

    @property
    def rule(self) -> str:
        return f"{self.number}/{self.protocol}"


# The setting, its default port, the protocols, what the port is for, and whether other devices need it.
_Listener = tuple[str, int, tuple[str, ...], str, bool]
_OF_COORDINATOR: Final[Sequence[_Listener]] = (
    ("listen.http", 0, ("tcp",), "the console", False),
    ("listen.enroll", 8442, ("tcp",), "enrolment", True),
    ("listen.api", 8443, ("tcp", "udp"), "the API and the relay", True),
    ("listen.member", 8444, ("tcp",), "other coordinators", False),
)
_OF_NODE: Final[Sequence[_Listener]] = (
    ("mesh.listen", 8445, ("tcp", "udp"), "other nodes", False),
    ("storage.listen", 8446, ("tcp",), "objects", False),
)
_OF_GATEWAY: Final[Sequence[_Listener]] = (("storage.s3_listen", 8447, ("tcp",), "buckets", False),)
_OF_INGRESS: Final[Sequence[_Listener]] = (
    ("ingress.listen", 80, ("tcp",), "sites", False),
    ("ingress.https_listen", 443, ("tcp",), "sites", False),
)
_MDNS: Final = OpenPort(5353, "udp", "mDNS, by which nodes find a new address")
# An ordinary user cannot read the packet filter. Each line is a firewall and a rule that it may lack.
# Under firewalld's server policy, a query asks for an administrator's password. pkcheck finds that out without asking.
_SUSPECTS: Final = """
exec 2>/dev/null
if grep -qx ENABLED=yes /etc/ufw/ufw.conf && ! grep -q '^DEFAULT_INPUT_POLICY="*ACCEPT' /etc/default/ufw; then
  printf 'ufw %s\\n' "$@"
elif systemctl is-active -q firewalld; then
  if timeout 5 pkcheck --action-id org.fedoraproject.FirewallD1.config.info --process $$ >&2; then
    for rule; do [ "$(timeout 5 firewall-cmd --query-port="$rule")" = yes ] || echo "firewalld $rule"; done
  else
    printf 'firewalld %s unread\\n' "$@"
  fi
elif systemctl is-active -q nftables && grep -qE 'policy drop|reject' /etc/nftables.conf; then
  printf 'nftables %s\\n' "$@"
elif systemctl is-active -q netfilter-persistent || systemctl is-active -q iptables; then
  printf 'iptables %s\\n' "$@"
fi
"""
_READ_RULES: Final = 'python=$1; shift; exec "$python" -I -m cloudless.agent.cli.firewall "$@"'


def open_ports(plan: Plan, *, is_ingress: bool, is_gateway: bool) -> list[OpenPort]:
    """Returns the ports that the settings open beyond loopback."""
    of_node = [*_OF_NODE, *(_OF_GATEWAY if is_gateway else ()), *(_OF_INGRESS if is_ingress else ())]
    return [*_listening(plan.coordinator, _OF_COORDINATOR), *_listening(plan.agent, of_node), _MDNS]


def _listening(file: SettingsFile, listeners: Sequence[_Listener]) -> Iterator[OpenPort]:
    """Yields the ports that the settings file opens to other devices, one per protocol."""
    for key, default, protocols, use, is_needed in listeners:
        host = str(file.get(key) or "").rpartition(":")[0]
        if (number := file.port(key, default)) and (not host or is_for_others(host)):
            yield from (OpenPort(number, protocol, use, is_needed) for protocol in protocols)


def described(ports: Sequence[OpenPort]) -> str:
    """Returns a line for each use, with its ports."""
    rules: dict[str, list[str]] = {}
    for port in ports:
        rules.setdefault(port.use, []).append(port.rule)
    return "\n".join(f"  {', '.join(group):<20}{use}" for use, group in rules.items())


def firewalls(computer: Remote, machine: Survey, ports: Sequence[OpenPort]) -> Iterator[Diagnosis]:
    """Yields a warning for each firewall that may block the needed ports.

    Root reads the rules of the packet filter. An ordinary user only learns which firewall is on.
    """
    rules = [port.rule for port in ports if port.is_needed]
    if not machine.layout.for_user:
        status, output = computer.attempt(_READ_RULES, f"{machine.layout.programs}/current/bin/python", *rules)
        if status == 0:
            for name, blocked, command in (line.split("\t") for line in output.splitlines()):
                text = f"the firewall ({name}) keeps other devices from {blocked}"
                yield Diagnosis(WARNING, "firewall", text, f"to let them in, run as root: {command}")
            return
    suspects = [line.split() for line in computer.attempt(_SUSPECTS, *rules)[1].splitlines()]
    if suspects:
        name, closed = suspects[0][0], [rule for _, rule, *_ in suspects]
        if suspects[0][-1] == "unread":
            text = f"the firewall ({name}) is on, and only an administrator can see which ports it allows"
            yield Diagnosis(WARNING, "firewall", text, f"if other devices cannot join, run: {_opening(name, closed)}")
            return
        text = f"the firewall ({name}) is on. Unless it allows {', '.join(closed)}, other devices cannot join"
        yield Diagnosis(WARNING, "firewall", text, f"to let them in, run: {_opening(name, closed)}")


def _opening(firewall: str, rules: Sequence[str]) -> str:
    """Returns the shell command that opens these ports in the named firewall."""
    if firewall == "ufw":
        return " && ".join(f"sudo ufw allow {rule}" for rule in rules)
    if firewall == "firewalld":
        added = " ".join(f"--add-port={rule}" for rule in rules)
        return f"sudo firewall-cmd --permanent {added} && sudo firewall-cmd --reload"
    if firewall == "nftables":
        command = "sudo nft insert rule inet filter input {1} dport {0} accept"
    else:
        command = "sudo iptables -I INPUT -p {1} --dport {0} -j ACCEPT"
    commands = " && ".join(command.format(*rule.split("/")) for rule in rules)
    return f"{commands}  # until the next boot, unless you also save these rules"
