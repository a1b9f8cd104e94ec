"""Runs the guest of a Windows PC: a WSL 2 distribution without Windows' drives and programs."""

import shutil
from pathlib import Path
from typing import Final

from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.host_program.guest import AGAIN, RUNNING, STOPPED, Guest, writing
from cloudless.host_program.programs import agrees, output_of, run_visibly, say, version_in

VERSION_MIN: Final = (2, 4, 4)  # the first with `--install --name`
_CONFIG: Final = """[boot]
systemd=true
[automount]
enabled=false
mountFsTab=false
[interop]
enabled=false
appendWindowsPath=false
[gpu]
enabled=false
[general]
guiApplications=false
"""
# No setting of one distribution removes these: the desktop's display and microphone, and what other distributions
# share, as Docker Desktop does its socket. They become private first, so that the other distributions keep them.
_SEAL: Final = """for shared in /mnt/wsl /mnt/wslg /tmp/.X11-unix; do
  if mountpoint -q $shared; then mount --make-rprivate $shared; fi
done
for path in $(cut -d ' ' -f 2 /proc/mounts | grep -E '^(/mnt/wsl/|/mnt/wslg$|/tmp/.X11-unix$)' | sort); do
  path=$(printf %b "$(printf %s "$path" | sed 's/\\\\/\\\\0/g')")
  if mountpoint -q "$path"; then umount --lazy "$path"; fi
done
"""
_ROOT_WARNING: Final = (
    "WSL cannot keep root in the guest from mounting your drives, and the fabric's upgrades run as root there. "
    "To forbid them: cloudless-host owner set --allow-upgrades false"
)
_NETWORK_WARNING: Final = (
    "All WSL distributions share one network, so the guest reaches the ports of your other ones. Its own ports "
    "appear on this computer's localhost."
)
_MIRRORED_WARNING: Final = (
    "With networkingMode=mirrored in your .wslconfig, the guest shares this computer's addresses, and reaches "
    "programs that listen on 127.0.0.1."
)


class Wsl(Guest):
    """Manages a WSL distribution. `disk` is the directory for its virtual disk."""

    seal = _SEAL
    follows_host_clock = True

    def __init__(self, name: str, disk: Path) -> None:
        super().__init__(name)
        self._disk = disk

    def require_tool(self) -> None:
        """Installs or updates WSL if needed and the user agrees; raises an error if it is not usable yet."""
        try:
            version = version_in(output_of(_wsl_command("--version")))
        except CloudlessError:  # without WSL, Windows has a wsl.exe that can only install it
            version = ()
        if version >= VERSION_MIN:
            return
        problem = "WSL is older than version 2.4.4" if version else "WSL, which runs the guest, is not installed"
        words = ("--update",) if version else ("--install", "--no-distribution")
        typed = f"`wsl {' '.join(words)}`"
        if not agrees(f"{problem}. Run {typed}? It needs an administrator, and stops running distributions."):
            raise FailedPrecondition(problem, remedy=f"run {typed}, restart Windows, then {AGAIN}")
        run_visibly(_wsl_command(*words), failure=f"{typed} failed", remedy=f"run it as an administrator, then {AGAIN}")
        if not version:
            raise FailedPrecondition(
                "WSL is now installed, and needs a restart", remedy=f"restart Windows, then {AGAIN}"
            )

    def names(self) -> list[str]:
        return output_of(_wsl_command("--list", "--all", "--quiet")).split()

    def state(self) -> str:
        return RUNNING if self.name in output_of(_wsl_command("--list", "--running", "--quiet")).split() else STOPPED

    def create(self) -> None:
        """Installs Debian as a WSL 2 distribution without launching it; raises if a restart is needed."""
        if not self.names():
            say("WSL makes its first distribution the default. After adding your own, run `wsl --set-default NAME`.")
        place = ("--name", self.name, "--location", str(self._disk))
        run_visibly(
            _wsl_command("--install", "Debian", *place, "--version", "2", "--no-launch"),
            failure="WSL cannot create the guest",
            remedy=f"WSL 2 needs virtualisation to be on in the PC's firmware; then {AGAIN}",
        )
        if self.name not in self.names():  # wsl.exe has only turned on a feature of Windows, and reports success
            raise FailedPrecondition("WSL needs a restart", remedy=f"restart Windows, then {AGAIN}")

    def configure(self) -> None:
        """Writes /etc/wsl.conf, masks WSLg and stops the guest, unless it is already configured and isolated."""
        if self.output_of("cat /etc/wsl.conf 2>/dev/null || :") == _CONFIG.strip() and not self.openings():
            return
        self.output_of(writing("/etc/wsl.conf", _CONFIG) + "ln -sf /dev/null /etc/systemd/system/wslg.service; sync")
        self.stop()  # WSL reads the file when the distribution starts

    def start(self) -> None:
        """Does nothing: each command starts the distribution, and it runs until 15 s after the last has ended."""

    def stop(self) -> None:
        output_of(_wsl_command("--terminate", self.name))

    def delete(self) -> None:
        output_of(_wsl_command("--unregister", self.name))

    def command(self, *words: str) -> list[str]:
        return _wsl_command("--distribution", self.name, "--user", "root", "--cd", "/", "--exec", *words)

    def openings(self) -> list[str]:
        """Returns a description of each gap in the guest's isolation from Windows."""
        # The entry in binfmt_misc proves nothing, because all distributions share it.
        if self.output_of('echo "${WSL_INTEROP:-}"'):
            return ["it can start Windows programs"]
        return []

    def warnings(self) -> list[str]:
        """Returns the warnings about root and the network, and a third if networking is mirrored."""
        if self.state() == RUNNING and self.output_of("wslinfo --networking-mode 2>/dev/null || :") == "mirrored":
            return [_ROOT_WARNING, _NETWORK_WARNING, _MIRRORED_WARNING]
        return [_ROOT_WARNING, _NETWORK_WARNING]


def _wsl_command(*words: str) -> list[str]:
    """Returns the wsl.exe command line for the words; raises FailedPrecondition without wsl.exe."""
    if not (program := shutil.which("wsl.exe")):
        raise FailedPrecondition("this Windows has no wsl.exe", remedy="update to Windows 11")
    return [program, *words]
