"""Starts `cloudless-agent`, or hands an owner's command to the agent that the installer has put on this device.

pipx and uv put this program on the PATH beside cloudlessctl, where it hides the installed one. It then lacks the
agent's packages, and does not know its directories.
"""

import importlib.util
import os
import sys
from collections.abc import Mapping, Sequence
from typing import Final

import cloudless.aio.interrupts  # noqa: F401 (imported for its side effect)

_OF_SYSTEM: Final = "/opt/cloudless/current/bin/cloudless-agent"
_IN_HOME: Final = "/.local/lib/cloudless-agent/agent"
_COMMANDS: Final = ("owner", "doctor", "new-identity", "--help", "-h")
_PLACE_FLAGS: Final = ("--config", "--data-dir", "--owner-file")
_PLACE_VARIABLES: Final = ("CLOUDLESS_CONFIG_FILE", "CLOUDLESS_DATA_DIR")
_HANDED_OVER: Final = "_CLOUDLESS_HANDED_OVER"  # keeps a damaged installation from calling itself forever


def installed_agent(arguments: Sequence[str], environment: Mapping[str, str], *, has_packages: bool) -> str:
    """Returns the program that should run the command in place of this one, or an empty string. Raises SystemExit
    under sudo, if the device's only agent is the user's own."""
    if not arguments or arguments[0] not in _COMMANDS or _HANDED_OVER in environment:
        return ""
    has_place = any(word.startswith(_PLACE_FLAGS) for word in arguments) or any(map(environment.get, _PLACE_VARIABLES))
    if has_place and has_packages:
        return ""
    if os.geteuid() != 0 and os.path.exists(own := environment.get("HOME", "") + _IN_HOME):
        return own
    if os.path.exists(_OF_SYSTEM):
        return "" if has_packages else _OF_SYSTEM  # its directories are the defaults
    if (user := environment.get("SUDO_USER")) and os.path.exists(os.path.expanduser(f"~{user}{_IN_HOME}")):
        raise SystemExit(f"cloudless-agent: the agent of this device belongs to {user}; run this command without sudo")
    return ""


def main() -> int:
    has_packages = all(map(importlib.util.find_spec, ("prometheus_client", "psutil", "pyseccomp")))
    if program := installed_agent(sys.argv[1:], os.environ, has_packages=has_packages):
        os.execve(program, [program, *sys.argv[1:]], {**os.environ, _HANDED_OVER: "1"})  # noqa: S606

    from cloudless.agent import main as agent

    return agent.main()
