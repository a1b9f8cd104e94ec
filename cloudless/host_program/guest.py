"""Defines what the Linux guests of Lima and WSL have in common, and the scripts that run in them as root."""

import re
import shlex
from abc import ABC, abstractmethod
from typing import ClassVar, Final

from cloudless.errors import FailedPrecondition
from cloudless.host_program.programs import output_of, run_visibly

REPORT_DIRECTORY: Final = "/run/cloudless-host"
AGENT: Final = "/opt/cloudless/current/bin/cloudless-agent"
SETTINGS: Final = "/etc/cloudless/agent.yaml"
SEAL: Final = "/etc/cloudless-seal"
RUNNING: Final = "running"
STOPPED: Final = "stopped"
NOT_ISOLATED: Final = "GuestNotIsolated"
AGAIN: Final = "run the join command again, or a new one if it has expired"

# The seal closes the paths to the host that the hypervisor has no setting for. The agent cannot start without it.
_SEAL_UNIT: Final = f"""[Unit]
Description=Closes the guest's paths to its host
Before=cloudless-agent.service containerd.service
After=nftables.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -e {SEAL}

[Install]
WantedBy=multi-user.target
RequiredBy=cloudless-agent.service
"""
_INSTALL_PACKAGES: Final = """
if ! { command -v curl && command -v nft && command -v systemctl; } >/dev/null; then
  export DEBIAN_FRONTEND=noninteractive
  apt-get -q update
  apt-get -q -y -o DPkg::Lock::Timeout=600 install curl ca-certificates nftables systemd systemd-sysv dbus
fi
"""
_NAME_REPORT_FILE: Final = f"""
mkdir -p /etc/cloudless
grep -qs '^host_report_file:' {SETTINGS} || printf '\\nhost_report_file: {REPORT_DIRECTORY}/report.json\\n' >>{SETTINGS}
"""
# systemd may still be starting, and then refuses the first calls.
_START_SEAL: Final = """
tries=0
until systemctl -q enable --now cloudless-seal.service; do
  [ $((tries += 1)) -lt 30 ] || exit 1
  sleep 1
done
"""
_SHARED_FILE_SYSTEMS: Final = ("9p", "drvfs", "virtiofs", "fuse.sshfs")
_OF_WSL_ITSELF: Final = re.compile(r"/init|/usr/lib/wsl/(drivers|lib)")  # its own programs, which are read-only


class Guest(ABC):
    """Manages the guest of this name, which need not exist. Methods raise CloudlessError and OSError."""

    seal: ClassVar[str]  # the script that runs at each boot, before the agent
    follows_host_clock: ClassVar[bool]  # also across the host's sleep

    def __init__(self, name: str) -> None:
        self.name = name

    @abstractmethod
    def require_tool(self) -> None:
        """Checks that Lima or WSL is there and recent enough, and offers to install it otherwise."""

    @abstractmethod
    def names(self) -> list[str]:
        """Returns the names of all guests of the user, also those that others have created."""

    @abstractmethod
    def state(self) -> str:
        """Returns RUNNING, STOPPED, or the tool's word for a state in which the guest may or may not run."""

    @abstractmethod
    def create(self) -> None: ...

    @abstractmethod
    def configure(self) -> None:
        """Makes the settings that keep the guest from the host, and leaves it running. It can be repeated."""

    @abstractmethod
    def start(self) -> None:
        """Starts the guest unless it runs, or makes sure that the next command will."""

    @abstractmethod
    def stop(self) -> None:
        """Stops the guest, which then no longer starts by itself."""

    @abstractmethod
    def delete(self) -> None: ...

    @abstractmethod
    def command(self, *words: str) -> list[str]:
        """Returns the host's command that runs these words in the guest as root."""

    @abstractmethod
    def openings(self) -> list[str]:
        """Describes each path from the running guest to the host's files or programs, other than a mount."""

    @abstractmethod
    def warnings(self) -> list[str]:
        """Describes the protections that this program cannot give on this system."""

    def output_of(self, script: str) -> str:
        """Runs a shell script in the guest as root, and returns its output."""
        return output_of(self.command("sh", "-ec", script))

    def prepare(self) -> None:
        """Makes the guest ready for the join command. It can be repeated."""
        script = _INSTALL_PACKAGES + _NAME_REPORT_FILE + writing(SEAL, self.seal)
        script += writing("/etc/systemd/system/cloudless-seal.service", _SEAL_UNIT)
        self.start()
        run_visibly(self.command("sh", "-ec", script), failure="cannot prepare the guest", remedy=AGAIN)
        self.configure()
        self.output_of(_START_SEAL)

    def check_isolation(self) -> None:
        """Raises FailedPrecondition (GuestNotIsolated) if the guest can reach the host's files or programs."""
        mounted = [f"it has a directory of this computer at {path}" for path in self._host_mounts()]
        refuse_openings(self.name, mounted + self.openings())

    def _host_mounts(self) -> list[str]:
        # Just after a boot, the seal may not have removed its mounts yet. If it fails, the mounts matter all the more.
        return host_mounts(self.output_of(f"({_START_SEAL}) 2>/dev/null || :; cat /proc/mounts"))


def refuse_openings(
    name: str, openings: list[str], *, remedy: str = "`cloudless-host start` repairs the guest's own settings"
) -> None:
    """Raises FailedPrecondition if there is any gap in the guest's isolation from the host."""
    if openings:
        what = f"the guest {name} is not isolated from this computer: {'; '.join(openings)}"
        raise FailedPrecondition(what, reason=NOT_ISOLATED, remedy=remedy)


def host_mounts(table: str) -> list[str]:
    """Returns the mount points in a guest's /proc/mounts at which the host shares its files."""
    mounts = [fields for line in table.splitlines() if len(fields := line.split()) >= 4]
    return [
        path
        for _, path, kind, options, *_ in mounts
        if kind in _SHARED_FILE_SYSTEMS and not (_OF_WSL_ITSELF.fullmatch(path) and "ro" in options.split(","))
    ]


def writing(path: str, content: str) -> str:
    """Returns the line of a script that writes a file."""
    return f"printf %s {shlex.quote(content)} >{shlex.quote(path)}\n"
