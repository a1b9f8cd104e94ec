"""Stand-ins for `limactl`, `launchctl` and `wsl.exe`. They refuse what the real programs do not define.

    python host_tools.py DIRECTORY TOOL ARGUMENT...

The rules are those of Lima 2.2 (`cmd/limactl`, `pkg/limatype/lima_yaml.go`) and of WSL 2.9 (`WslClient.cpp`,
`WslDistributionConfig.cpp`). DIRECTORY has `host.json`, which a test writes, and a file for each guest. All guests
are the one that `guest_shell` serves. Its program `share on|off` mounts or removes a directory of the host.
"""

from __future__ import annotations

import argparse
import configparser
import json
import os
import plistlib
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

if __package__:
    from cloudless.testing.fakes import guest_shell
else:
    import guest_shell  # type: ignore[no-redef]

LIMA_KEYS = """base minimumLimaVersion vmType vmOpts os arch images cpus memory disk additionalDisks mounts mountType
    ssh provision containerd probes portForwards copyToHost networks env param dns hostResolver propagateProxyEnv plain
    timezone user"""
SSH_KEYS = "localPort loadDotSSHPubKeys forwardAgent forwardX11 forwardX11Trusted overVsock"
WSL_KEYS = """automount.enabled automount.root automount.options automount.mountFsTab automount.ldconfig boot.command
    boot.systemd boot.protectBinfmt interop.enabled interop.appendWindowsPath network.generateHosts network.hostname
    network.generateResolvConf gpu.enabled gpu.appendLibPath general.guiApplications user.default"""
_BASES = {"template:_images/debian-13": [], "template:debian-13": [{"location": "~"}]}  # with their mounts


class Tools:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.host = json.loads((directory / "host.json").read_text())

    def names(self) -> list[str]:
        return sorted(path.stem for path in self.directory.glob("*.guest"))

    def guest(self, name: str) -> dict[str, Any]:
        if name not in self.names():
            _fail(f"there is no instance or distribution {name}")
        return dict(json.loads((self.directory / f"{name}.guest").read_text()))

    def save(self, name: str, guest: dict[str, Any]) -> None:
        (unfinished := self.directory / f"{os.getpid()}.new").write_text(json.dumps(guest))
        unfinished.replace(self.directory / f"{name}.guest")

    def delete(self, name: str) -> None:
        self.guest(name)
        (self.directory / f"{name}.guest").unlink()

    def share(self, is_shared: bool) -> None:
        assert guest_shell.call(self.host, ["share", "on" if is_shared else "off"])[0] == 0

    def limactl(self, words: list[str]) -> int:
        given = _limactl_parser(self.host.get("version", "2.2.0")).parse_args(words)
        if given.command == "list":
            for name in given.names or self.names():
                print(name if given.quiet else json.dumps(self._instance(name)))
            return 0
        if given.command == "create":
            self._create_instance(given.name, json.loads(Path(given.template).read_text()))
            return 0
        guest = self.guest(given.name)
        if given.command == "shell":
            if guest["status"] != "Running":
                _fail(f"instance `{given.name}` is stopped")
            if given.words[0] != "sudo":
                _fail("the stand-in has only root")
            return guest_shell.call(self.host, given.words[1:], attached=True)[0]
        if given.command == "delete":
            if guest["status"] != "Stopped" and not given.force:
                _fail("expected status Stopped (maybe use `limactl delete -f`?)")
            self.delete(given.name)
            return 0
        if given.command == "autostart":
            guest["autostart"] = given.action == "enable"
        elif given.command == "start":
            if guest["status"] == "Broken":
                _fail("errors inspecting instance")
            self.share(bool(self._instance(given.name)["config"]["mounts"]))
            guest["status"] = "Running"
        else:
            if guest["status"] != "Running" and not given.force:
                _fail("expected status Running (maybe use `limactl stop -f`?)")
            guest["status"] = "Stopped"
        self.save(given.name, guest)
        return 0

    def _create_instance(self, name: str, config: dict[str, Any]) -> None:
        unknown = {*config} - {*LIMA_KEYS.split()} | {*config.get("ssh", {})} - {*SSH_KEYS.split()}
        if unknown or name in self.names() or not re.fullmatch(r"[A-Za-z0-9]+([._-][A-Za-z0-9]+)*", name):
            _fail(f"cannot create {name}: it exists, or has a bad name or the unknown fields {unknown}")
        config["mounts"] = config.get("mounts", []) + [mount for base in config.pop("base") for mount in _BASES[base]]
        self.save(name, {"status": "Stopped", "config": config, "autostart": False})

    def _instance(self, name: str) -> dict[str, Any]:
        guest = self.guest(name)
        config = guest["config"] | self.host.get("override", {})  # ~/.lima/_config/override.yaml
        if config.get("plain"):
            config["mounts"] = []
        return {"name": name, "status": guest["status"], "config": config}

    def launchctl(self, words: list[str]) -> int:
        job = self.directory / "job"
        match words:
            case ["bootstrap", domain, path] if domain == f"gui/{os.getuid()}" and not job.exists():
                plist = plistlib.loads(Path(path).read_bytes())
                environment = {"HOME": os.environ["HOME"], "PATH": "/usr/bin:/bin", **plist["EnvironmentVariables"]}
                with (self.directory / "job.log").open("ab") as log:
                    streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
                    process = subprocess.Popen(plist["ProgramArguments"], env=environment, process_group=0, **streams)
                job.write_text(f"{domain}/{plist['Label']} {process.pid}")
            case ["bootout" | "print" as verb, target] if job.exists() and job.read_text().split()[0] == target:
                if verb == "bootout":
                    with suppress(ProcessLookupError):
                        os.killpg(int(job.read_text().split()[1]), signal.SIGKILL)
                    job.unlink()
            case _:
                _fail(f"launchctl refuses {words}")
        return 0

    def wsl(self, words: list[str]) -> int:
        version = self.host.get("version", "2.9.4.0")
        match words:
            case ["--install", "--no-distribution"] | ["--update"]:
                (self.directory / "host.json").write_text(json.dumps(self.host | {"version": "2.9.4.0"}))
            case _ if not version:
                _fail("The Windows Subsystem for Linux is not installed.", wide=True)
            case ["--version"]:
                _print_wide(f"WSL-Version: {version}\nKernelversion: 6.6.87.2-1")
            case ["--list", "--all" | "--running" as which, "--quiet"]:
                for name in self.names():
                    if which == "--all" or self.guest(name)["status"] == "Running":
                        _print_wide(name)
            case ["--install", "Debian", "--name", name, "--location", _, "--version", "2", "--no-launch"]:
                if name in self.names():
                    _fail("A distribution with the supplied name already exists.", wide=True)
                if not self.host.get("needs_restart"):
                    self.save(name, {"status": "Stopped"})
            case ["--terminate", name]:
                self.save(name, self.guest(name) | {"status": "Stopped"})
            case ["--unregister", name]:
                self.delete(name)
            case ["--distribution", name, "--user", "root", "--cd", "/", "--exec", *command]:
                variables = ["WSL_INTEROP=/run/WSL/8_interop"] if self._boot_distribution(name)["interop"] else []
                return guest_shell.call(self.host, [*variables, *command], attached=True)[0]
            case _:
                _fail(f"Invalid command line argument: {words}", wide=True)
        return 0

    def _boot_distribution(self, name: str) -> dict[str, Any]:
        """WSL reads /etc/wsl.conf only when the distribution starts."""
        if (guest := self.guest(name))["status"] == "Running":
            return guest
        config = configparser.ConfigParser()
        config.optionxform = str  # type: ignore[assignment,method-assign]
        config.read_string(guest_shell.call(self.host, ["sh", "-c", "cat /etc/wsl.conf 2>/dev/null"])[1])
        if unknown := {f"{section}.{key}" for section in config for key in config[section]} - {*WSL_KEYS.split()}:
            _fail(f"Unknown key in /etc/wsl.conf: {unknown}", wide=True)
        self.share(config.getboolean("automount", "enabled", fallback=True))
        guest = {"status": "Running", "interop": config.getboolean("interop", "enabled", fallback=True)}
        self.save(name, guest)
        return guest


def _limactl_parser(version: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("limactl", allow_abbrev=False)
    parser.add_argument("--version", action="version", version=f"limactl version {version}")
    parser.add_argument("--tty", choices=("true", "false"))
    commands = parser.add_subparsers(dest="command", required=True)
    names = ("list", "create", "start", "stop", "delete", "shell", "autostart")
    command = {name: commands.add_parser(name, allow_abbrev=False) for name in names}
    command["list"].add_argument("names", nargs="*")
    formats = command["list"].add_mutually_exclusive_group(required=True)
    formats.add_argument("--quiet", action="store_true")
    formats.add_argument("--json", action="store_true")
    command["create"].add_argument("--name", required=True)
    command["create"].add_argument("template")
    command["autostart"].add_argument("action", choices=("enable", "disable"))
    command["autostart"].add_argument("--condition", choices=("login", "boot"))
    command["shell"].add_argument("--workdir")
    for name in names[2:]:
        command[name].add_argument("name")
    command["shell"].add_argument("words", nargs=argparse.REMAINDER)
    for name in ("stop", "delete"):
        command[name].add_argument("--force", action="store_true")
    return parser


def _print_wide(text: str) -> None:
    sys.stdout.buffer.write(f"{text}\n".replace("\n", "\r\n").encode("utf-16-le"))


def _fail(text: str, *, wide: bool = False) -> NoReturn:
    if wide:
        _print_wide(text)
        sys.exit(255)
    sys.exit(text)


def main(directory: str, tool: str, *words: str) -> NoReturn:
    if sys.platform == "win32":
        import msvcrt

        for descriptor in (0, 1, 2):
            msvcrt.setmode(descriptor, os.O_BINARY)
    with Path(directory, "calls").open("a", encoding="utf-8") as calls:
        calls.write(json.dumps([tool, *words]) + "\n")
    status = getattr(Tools(Path(directory)), tool.removesuffix(".exe"))(list(words))
    sys.stdout.flush()
    os._exit(status)  # a thread may still read standard input


if __name__ == "__main__":
    main(*sys.argv[1:])
