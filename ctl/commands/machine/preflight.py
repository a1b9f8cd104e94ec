"""Decides from a survey what a machine lacks for a role, and which settings suit it. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from typing import Final

from cloudless.core.overlay import ranges
from cloudless.ctl.commands.machine.settings_file import SettingsFile
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.findings import PROBLEM, WARNING, Diagnosis
from cloudless.wording import span

CONSOLE_PORT: Final = 8441
_EVERYWHERE: Final = "0.0.0.0"  # noqa: S104
_LISTENERS: Final = (
    ("listen.enroll", 8442, "enrolment"),
    ("listen.api", 8443, "the API"),
    ("listen.member", 8444, "replication"),
)
_SKEW_WARNED_S: Final = 30
_SKEW_REFUSED_S: Final = 300  # certificates are backdated by this much
_MIB: Final = 2**10  # in KiB
_PROGRAMS_KIB: Final = 1024 * _MIB  # the bundle, unpacked, and the distribution's packages
_STATE_KIB: Final = 512 * _MIB
_COMFORTABLE_KIB: Final = 4096 * _MIB
_DNS_REMEDY: Final = (
    "make it listen on the machine's own addresses only: for dnsmasq and Pi-hole, set `bind-dynamic` and "
    "`except-interface=cloudless0`; for a container, publish ADDRESS:53:53"
)
_INGRESS_CHOICES: Final = (
    "stop it, or put the ingress behind it with --http-port PORT --https-port PORT, or add --no-ingress"
)


@dataclass(frozen=True, slots=True)
class Port:
    """Describes a TCP port that others connect to. The fabric works without one that is not `needed`."""

    number: int
    use: str
    needed: bool = True


@dataclass
class Plan:
    """Collects a machine's settings, ports and findings for an installation. The findings are warnings and problems."""

    machine: Survey
    coordinator: SettingsFile
    agent: SettingsFile
    findings: list[Diagnosis] = field(default_factory=list)
    ports: list[Port] = field(default_factory=list)

    @classmethod
    def of(cls, machine: Survey, *, now_s: float) -> Plan:
        """Starts a plan, and checks the clock and disk. Raises FailedPrecondition for an unreadable settings file."""
        coordinator = SettingsFile("coordinator", machine.coordinator_yaml, machine.layout.settings)
        agent = SettingsFile("agent", machine.agent_yaml, machine.layout.settings)
        return cls(machine, coordinator, agent, findings=[*_clock(machine, now_s), *_check_disk(machine)])

    def add_coordinator(
        self, *, shared: Mapping[str, str], console: bool, is_first: bool, console_host: str = _EVERYWHERE
    ) -> None:
        """Plans a coordinator's settings and checks its ports. `shared` must be the same on all coordinators."""
        file = self.coordinator
        if console and self._is_free(CONSOLE_PORT, file, "listen.http", "there is no console", level=WARNING):
            file.propose({"listen.http": f"{console_host}:{CONSOLE_PORT}"})
        if self.machine.coordinator_roots:
            return
        file.propose(shared)
        for key, default, use in _LISTENERS:
            port = file.port(key, default)
            is_free = port and self._is_free(port, file, key, f"the coordinator needs it for {use}", level=PROBLEM)
            # The ports of a further coordinator may be open to the fabric's machines only.
            if is_free and not self.machine.own_addresses and not (is_first and key == "listen.member"):
                self.ports.append(Port(port, use, needed=is_first))
        if is_first and (port := file.port("listen.http", 0)):
            self.ports.append(Port(port, "the console", needed=False))
        self._move_metrics(file, 9090)

    def add_node(self) -> None:
        """Plans a new node: moves its metrics port if that is taken, and checks that port 53 is free."""
        if self.machine.node:
            return
        self._move_metrics(self.agent, 9092)
        # A node without root has its resolver in a network namespace.
        if not self.machine.layout.for_user and (program := self.machine.listener(53, everywhere=True)):
            text = f"{program} listens on port 53 of all addresses, so containers could not find services by name"
            self.findings.append(Diagnosis(PROBLEM, "ports", text, _DNS_REMEDY))

    def add_ingress(self, *, http_port: int = 0, https_port: int = 0, is_first: bool = True) -> None:
        """Plans the ingress's ports and checks that they are free. Port 0 keeps the machine's setting."""
        for key, given, default, use in (
            ("ingress.listen", http_port, 80, "HTTP"),
            ("ingress.https_listen", https_port, 443, "HTTPS"),
        ):
            is_own = self.machine.node and self.agent.port(key, default) == (given or self.agent.port(key, default))
            if given:
                self.agent.set(key, f"[::]:{given}")
            if not (port := self.agent.port(key, default)) or is_own:  # its proxy may have the port
                continue
            if program := self.machine.listener(port):
                text = f"{program} listens on port {port}, which the ingress needs for {use}"
                remedy = _INGRESS_CHOICES if is_first else f"stop it, or set {key} in {self.agent.path}"
                self.findings.append(Diagnosis(PROBLEM, "ports", text, remedy))
            elif str(self.agent.get(key) or "[::]").startswith(("[::]", "0.0.0.0", ":")):  # noqa: S104
                # A proxy on the machine may serve another port.
                self.ports.append(Port(port, use, needed=is_first and port == default))

    def add_gateway(self, *, hosts: Sequence[str]) -> None:
        """Plans a new node's S3 gateway, advertised at `hosts`, or at the machine's own addresses if that is empty."""
        if not self.machine.node:
            self.agent.propose({"storage.s3_advertise": list(hosts)} if hosts else {})
            if (port := self.agent.port("storage.s3_listen", 8447)) and not self.machine.listener(port):
                self.ports.append(Port(port, "buckets", needed=False))

    def _is_free(self, port: int, file: SettingsFile, key: str, consequence: str, *, level: str) -> bool:
        """Returns whether no program listens on the port, and records a finding otherwise."""
        if program := self.machine.listener(port):
            remedy = f"stop it, or set {key} to another port in {file.path}"
            self.findings.append(Diagnosis(level, "ports", f"{program} listens on port {port}; {consequence}", remedy))
        return not program

    def _move_metrics(self, file: SettingsFile, default: int) -> None:
        """Moves the metrics to a free port if the default is taken, as 9090 is by Cockpit and 9092 by Kafka."""
        if file.get("metrics.listen") is None and (program := self.machine.listener(default)):
            free = next(port for port in range(default + 10_000, 2**16, 10) if not self.machine.listener(port))
            file.set("metrics.listen", f"127.0.0.1:{free}")
            text = f"{program} listens on port {default}, so metrics are on port {free}"
            self.findings.append(Diagnosis(WARNING, "ports", text))


def ranges_for(machine: Survey) -> Mapping[str, str]:
    """Returns the settings that keep a new fabric off the machine's networks. Raises FailedPrecondition."""
    replicas = IPv4Network(ranges.DEFAULTS[ranges.REPLICAS])
    # Nodes get their subnets around a network that takes only a part of that range.
    return ranges.free_ranges(net for net in machine.networks() if net == replicas or not net.subnet_of(replicas))


def _clock(machine: Survey, now_s: float) -> Iterator[Diagnosis]:
    """Yields a finding if the machine's clock differs too much from this computer's."""
    skew_s = int(machine.clock_s) - now_s if machine.clock_s.isdecimal() else 0
    if abs(skew_s) > _SKEW_WARNED_S:
        text = f"its clock is {span(int(abs(skew_s) * 1000))} {'ahead of' if skew_s > 0 else 'behind'} this computer's"
        wrong = "this computer" if machine.synchronised else "the machine"
        remedy = f"certificates depend on it: run `sudo timedatectl set-ntp true` on {wrong}"
        yield Diagnosis(PROBLEM if abs(skew_s) > _SKEW_REFUSED_S else WARNING, "clock", text, remedy)


def _check_disk(machine: Survey) -> Iterator[Diagnosis]:
    """Yields one problem or warning if disk space is short, unless a signed release is installed."""
    if machine.signed:  # a full disk must not keep its owner from mending the installation
        return
    programs, state = (path.rpartition("/")[0] for path in (machine.layout.programs, machine.layout.state))
    for place, free, needed in (
        (programs, machine.programs_free_kib, _PROGRAMS_KIB),
        (state, machine.state_free_kib, _STATE_KIB),
    ):
        if free.isdecimal() and int(free) < needed:
            text = f"{place} has {int(free) // _MIB} MiB free, and needs {needed // _MIB} MiB"
            yield Diagnosis(PROBLEM, "disk", text, "free some space, for example with `sudo apt-get clean`")
            return
    if machine.state_free_kib.isdecimal() and int(machine.state_free_kib) < _COMFORTABLE_KIB:
        text = f"{state} has only {int(machine.state_free_kib) // _MIB} MiB free for images, volumes and logs"
        yield Diagnosis(WARNING, "disk", text)
