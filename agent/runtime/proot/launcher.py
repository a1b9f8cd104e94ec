"""Finds proot, and builds the part of a launch record that runs it inside Landlock and seccomp."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.process import landlock, records, seccomp
from cloudless.agent.runtime.process.confine import Confinement, loader_rules
from cloudless.core.containers import loopback
from cloudless.errors import FailedPrecondition

OWN: Final = "/.cloudless"  # in the guest: the agent's interpreter, for `guest_init.py`
PYTHON: Final = (f"{OWN}/ld", f"{OWN}/python", "-S", "-B")
_SCRIPTS: Final = Path(records.__file__).resolve().parent
_TERMUX_BIN: Final = "/data/data/com.termux/files/usr/bin"
_DYNAMIC_LOADER: Final = re.compile(r"ld[-.].*so.*|linker(64)?")
_LINK_OPTION: Final = "--link2symlink"
_TIMEOUT_S: Final = 60.0
# proot 5.1 writes its loader to /tmp at each start, which Landlock forbids. So it is copied from a running guest once.
_SURVEY: Final = """
import sys
code = int(open("/proc/self/stat").read().rpartition(")")[2].split()[23])
for addresses, *_, path in (line.rstrip("\\n").split(maxsplit=5) for line in open("/proc/self/maps")):
    start, end = (int(each, 16) for each in addresses.split("-"))
    if start <= code < end:
        with open(path, "rb") as source, open(sys.argv[1], "wb") as copy:
            copy.write(source.read())
    elif path.startswith("/"):
        print(path)
"""


@dataclass(frozen=True, slots=True)
class Launcher:
    """Describes a working proot. `binds`: the machine's paths that `guest_init.py` needs, by their paths in the
    guest."""

    program: str
    version: str
    loader: Path
    binds: Mapping[str, Path]
    options: Sequence[str] = ()  # further arguments of proot

    @property
    def loses_heap(self) -> bool:
        """Returns whether proot forgets a process's heap when a child from clone(CLONE_VM) executes, which crashes the
        parent after system(3) or popen(3). glibc 2.34 and later avoid that through clone3, if it is allowed."""
        return self.version == "5.1.0"

    @property
    def python_variables(self) -> dict[str, str]:
        """Returns the variables that `PYTHON` needs in a guest."""
        libraries = ":".join(path for path in self.binds if path.startswith(f"{OWN}/lib"))
        return {"PYTHONHOME": f"{OWN}/home", "PYTHONUTF8": "1", "LD_LIBRARY_PATH": libraries}

    def fields(
        self, root: Path, binds: Mapping[str, Path], *, uid: int, gid: int, scratch: Path
    ) -> dict[str, str | int | list[str]]:
        """Returns the launch record's fields with proot's command and environment. `binds` includes the launcher's own.
        `scratch`: a directory for proot's temporary files."""
        return {
            "proot": [
                *(self.program, *self.options, f"--rootfs={root}", "--cwd=/", f"--change-id={uid}:{gid}"),
                *(f"--bind={source}:{target}" for target, source in sorted(binds.items())),
                *(*PYTHON, f"{OWN}/scripts/guest_init.py"),
            ],
            "proot_env": [
                f"PROOT_LOADER={self.loader}",
                f"PROOT_TMP_DIR={scratch}",
                *(f"{name}={value}" for name, value in self.python_variables.items()),
            ],
        }

    def confined(
        self, confinement: Confinement, *, writable: Sequence[Path], readable: Sequence[Path], address: str
    ) -> dict[str, str | int | list[str]]:
        """Returns the launch record's fields for the restrictions that this node can put around proot. `address`: the
        replica's."""
        fields: dict[str, str | int | list[str]] = {}
        if confinement.confines_reads and (abi := confinement.landlock_abi):
            needed = (self.program, self.loader, *self.binds.values(), *readable)
            fields["landlock"] = ":".join(map(str, landlock.handled(abi)))
            fields["landlock_rule"] = [
                *landlock.rules(abi, own=tuple(map(str, writable))),
                *landlock.to_read(abi, list(map(str, needed))),
                *loader_rules(confinement),
            ]
            if confinement.has("loader-by-exe"):
                fields["landlock_loader"] = landlock.RUN_FILE
        brokered = confinement.brokered
        code = seccomp.program(
            confinement.arch, unix_sockets=not brokered, unix_streams=True, proot=True, clone3=self.loses_heap
        )
        if confinement.filtered and code:
            fields["seccomp"] = code.hex()
        if brokered:
            fields |= seccomp.broker_fields(confinement.arch, ("bind", "listen", "connect"))
            fields["sockets"] = list(map(str, writable))
            fields["loopback"] = f"{address}:{loopback.PRIVILEGED_PORTS}:{loopback.PORT_OFFSET}"
        return fields


def find(directory: Path) -> Launcher:
    """Tries proot, and keeps its loader in `directory`. Blocks. Raises FailedPrecondition with the cause."""
    program = shutil.which("proot") or shutil.which("proot", path=_TERMUX_BIN)
    if program is None:
        raise _unusable_error(
            "proot is not installed; run `pkg install proot` in Termux, or `apt-get install proot`, and wait a minute"
        )
    if ":" in str(directory):
        raise _unusable_error(f"proot cannot use a directory with a colon in its name, as {directory} has")
    loader, python = directory / "loader", Path(sys.executable).resolve()
    fresh = loader.with_suffix(".new")
    try:
        version = re.search(r"\d+\.\d+[\w.-]*", _output([program, "--version"], directory))
        mapped = set(_output([program, str(python), "-I", "-S", "-c", _SURVEY, str(fresh)], directory).splitlines())
        fresh.chmod(0o700)
        options = () if _can_link(fresh) else _emulating_links(program, directory)
        fresh.rename(loader)
    except (OSError, subprocess.SubprocessError) as error:
        said = (getattr(error, "stderr", "") or str(error)).strip().splitlines()
        raise _unusable_error(f"proot does not work on this device: {said[0] if said else 'it failed'}") from None
    dynamic = next((path for path in sorted(mapped) if _DYNAMIC_LOADER.fullmatch(os.path.basename(path))), None)
    if dynamic is None:
        raise _unusable_error("the agent's Python is linked statically")
    stdlib = Path(sysconfig.get_path("stdlib")).resolve()
    libraries = sorted({Path(path).parent for path in mapped if ".so" in os.path.basename(path)})
    binds = {
        f"{OWN}/ld": Path(dynamic),
        f"{OWN}/python": python,
        f"{OWN}/scripts": _SCRIPTS,
        f"{OWN}/home/{sys.platlibdir}/{stdlib.name}": stdlib,
        **{f"{OWN}/lib{number}": library for number, library in enumerate(libraries)},
    }
    return Launcher(os.path.realpath(program), version[0] if version else "", loader, binds, options)


def _can_link(file: Path) -> bool:
    """Returns whether hard links are permitted, by creating and removing one beside the file."""
    link = file.with_suffix(".link")
    link.unlink(missing_ok=True)
    try:
        os.link(file, link)
    except PermissionError:
        return False
    link.unlink()
    return True


def _emulating_links(program: str, directory: Path) -> tuple[str, ...]:
    """Returns proot's option that emulates hard links, if it has one: Termux's does, Debian's does not. Android denies
    hard links, which dpkg, git and others need."""
    return (_LINK_OPTION,) if _LINK_OPTION in _output([program, "--help"], directory) else ()


def _output(command: Sequence[str], directory: Path) -> str:
    """Runs the command in the directory with only PROOT_TMP_DIR set, and returns its output or raises."""
    environment = {"PROOT_TMP_DIR": str(directory)}
    options = {"capture_output": True, "timeout": _TIMEOUT_S, "env": environment, "cwd": directory}
    return str(subprocess.run(command, check=True, text=True, **options).stdout)  # type: ignore[call-overload]


def _unusable_error(cause: str) -> FailedPrecondition:
    return FailedPrecondition(cause, reason="FeatureMissing")
