"""Runs the guest of a Mac: a Lima instance in plain mode, without mounts, port forwarding or guest agent."""

import json
import os
import shutil
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import psutil

from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.host_program.guest import AGAIN, RUNNING, STOPPED, Guest, refuse_openings
from cloudless.host_program.programs import agrees, output_of, run_visibly, version_in

VERSION_MIN: Final = (2, 2, 0)  # the first with `limactl autostart`
# Homebrew on Apple silicon, Homebrew on Intel, and MacPorts. The PATH of a login item has none of them.
DIRECTORIES: Final = ("/opt/homebrew/bin", "/usr/local/bin", "/opt/local/bin")
_START_TIMEOUT_S: Final = 900
_STOP_TIMEOUT_S: Final = 300

# Lima maps this address to the Mac's loopback interface, where programs listen that trust every local client.
_SEAL: Final = """nft -f - <<'END'
table inet host_loopback
delete table inet host_loopback
table inet host_loopback {
  chain to_host {
    ct direction reply accept
    udp dport { 53, 67 } accept
    tcp dport 53 accept
    reject
  }
  chain output { type filter hook output priority 0; ip daddr 192.168.5.2 jump to_host; }
  chain forward { type filter hook forward priority 0; ip daddr 192.168.5.2 jump to_host; }
}
END
"""


def template(*, cores: int, memory_bytes: int) -> dict[str, object]:
    """Returns the instance's configuration for a Mac of this size. The owner's terms divide what the guest has."""
    return {
        "base": ["template:_images/debian-13"],  # `template:debian-13` would add the home directory
        "plain": True,
        "cpus": cores,
        "memory": f"{max(memory_bytes // 2, 2**31) // 2**20}MiB",
        "mounts": [],
        "ssh": {"forwardAgent": False, "forwardX11": False, "loadDotSSHPubKeys": False},
        "propagateProxyEnv": False,  # a proxy's address may hold a password
    }


def openings_in(config: Mapping[str, Any]) -> list[str]:
    """Describes what an instance's effective configuration shares. Lima merges the user's defaults into it."""
    ssh = config.get("ssh", {})
    settings = {key: config.get(key) for key in ("mounts", "portForwards", "copyToHost", "additionalDisks", "networks")}
    settings |= {f"ssh.{key}": ssh.get(key) for key in ("forwardAgent", "forwardX11")}
    openings = [f"Lima's setting {key} is in use" for key, value in settings.items() if value]
    if not config.get("plain"):
        openings.append("Lima's setting plain is off")
    return openings


def find(program: str) -> str | None:
    """Returns the program's path from PATH or else from the usual install directories, or None."""
    return shutil.which(program) or shutil.which(program, path=os.pathsep.join(DIRECTORIES))


class Lima(Guest):
    seal = _SEAL
    follows_host_clock = False  # that is a task of Lima's guest agent

    def require_tool(self) -> None:
        """Installs or upgrades Lima with Homebrew if needed and the user agrees, or raises an error."""
        program = find("limactl")
        if program and version_in(output_of([program, "--version"])) >= VERSION_MIN:
            return
        problem = "Lima is older than version 2.2" if program else "Lima, which runs the guest, is not installed"
        action = "upgrade" if program else "install"
        if not (brew := find("brew")):
            raise FailedPrecondition(problem, remedy=f"{action} it as https://lima-vm.io describes, then {AGAIN}")
        if not agrees(f"{problem}. Run `brew {action} lima`?"):
            raise FailedPrecondition(problem, remedy=f"run `brew {action} lima`, then {AGAIN}")
        run_visibly([brew, action, "lima"], failure=f"Homebrew cannot {action} Lima", remedy=AGAIN)

    def names(self) -> list[str]:
        return output_of(self._limactl("list", "--quiet")).split()

    def state(self) -> str:
        return str(self._instance()["status"]).lower()  # the machine of a broken instance may still run

    def create(self) -> None:
        """Creates the Lima instance, sized from the Mac's cores and memory, without starting it."""
        config = template(cores=psutil.cpu_count() or 1, memory_bytes=psutil.virtual_memory().total)
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "guest.yaml")
            path.write_text(json.dumps(config, indent=1))
            command = self._limactl("create", f"--name={self.name}", str(path))
            run_visibly(command, failure="Lima cannot create the guest", remedy=AGAIN)

    def configure(self) -> None:
        """Does nothing, because the template has all settings."""

    def start(self) -> None:
        """Checks the instance's isolation, and unless it runs, enables its autostart and starts it."""
        instance = self._instance()
        remedy = f"remove that from ~/.lima/_config/*.yaml, or with `limactl edit {self.name}`"
        refuse_openings(self.name, openings_in(instance.get("config", {})), remedy=remedy)
        if instance["status"] == "Running":
            return
        if instance["status"] == "Broken":  # as after a crash of Lima's host agent
            output_of(self._limactl("stop", "--force", self.name))
        # A registered instance is started by launchd as a background job, which yields to the owner's programs.
        output_of(self._limactl("autostart", "enable", "--condition=login", self.name))
        output_of(self._limactl("start", self.name), timeout_s=_START_TIMEOUT_S)

    def stop(self) -> None:
        """Stops the instance, by force if necessary, and disables its autostart."""
        try:
            if self.state() == RUNNING:
                with suppress(CloudlessError):  # a guest that ignores the request is forced next
                    output_of(self._limactl("stop", self.name), timeout_s=_STOP_TIMEOUT_S)
            if self.state() != STOPPED:
                output_of(self._limactl("stop", "--force", self.name))
        finally:
            output_of(self._limactl("autostart", "disable", self.name))

    def delete(self) -> None:
        output_of(self._limactl("delete", "--force", self.name))  # also its login item

    def command(self, *words: str) -> list[str]:
        return self._limactl("shell", "--workdir=/", self.name, "sudo", *words)

    def openings(self) -> list[str]:
        """Returns a description of each gap in the guest's isolation from the Mac."""
        openings = openings_in(self._instance().get("config", {}))
        if "host_loopback" not in self.output_of("nft list tables"):
            openings.append("it reaches the Mac's loopback interface")
        return openings

    def warnings(self) -> list[str]:
        return ["On a Mac, the node does not notice a metered link, such as a phone's hotspot. Pause it there."]

    def _instance(self) -> dict[str, Any]:
        return dict(json.loads(output_of(self._limactl("list", "--json", self.name))))

    def _limactl(self, *words: str) -> list[str]:
        """Returns the limactl command line for these words. Raises FailedPrecondition if Lima is not installed."""
        if not (program := find("limactl")):
            raise FailedPrecondition("Lima is no longer installed", remedy="run `brew install lima`")
        return [program, "--tty=false", *words]
